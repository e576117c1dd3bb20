//! The simple tokens of those who have logged in.
//!
//! Each member learns them from the log, and keeps them only in memory. So a client must log in again after a
//! restart of its member.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a token lives after its last use, unless `--auth-token-ttl` is set.
const TTL: Duration = Duration::from_secs(300);
/// So many tokens take about 30 MiB. Beyond that, those go that were not used for the longest time.
const TOKENS_MAX: usize = 200_000;
/// etcd's random part has 16 letters. A member that signs its tokens writes none.
const RANDOM_BYTES: std::ops::RangeInclusive<usize> = 16..=32;

pub(crate) struct Tokens {
    pub(crate) ttl: Duration,
    /// The random part of each token, with its user and the time of its last use.
    all: HashMap<Box<[u8]>, (Arc<str>, Duration)>,
    /// The names of the users. All tokens of a user share one copy.
    names: HashMap<Box<[u8]>, Arc<str>>,
    /// With so many tokens, the expired ones are removed.
    sweep_at: usize,
}

impl Default for Tokens {
    fn default() -> Self {
        Self { ttl: TTL, all: HashMap::new(), names: HashMap::new(), sweep_at: 0 }
    }
}

impl Tokens {
    /// Returns the user of a token, and extends its life.
    ///
    /// The index after the dot does not count, because the releases of etcd put different ones there.
    pub(crate) fn user(&mut self, token: &[u8], now: Duration) -> Option<Arc<str>> {
        let (user, used) = self.all.get_mut(token.split(|byte| *byte == b'.').next()?)?;
        (now.saturating_sub(*used) <= self.ttl).then(|| {
            *used = now.max(*used);
            user.clone()
        })
    }

    pub(in crate::state) fn insert(&mut self, random: &[u8], user: &[u8], now: Duration) {
        // An entry of this member cannot name a user whose name is not UTF-8.
        let Ok(name) = str::from_utf8(user) else { return };
        if !RANDOM_BYTES.contains(&random.len()) {
            return;
        }
        if self.all.len() >= self.sweep_at {
            self.sweep(now);
        }
        let user = self.names.entry(user.into()).or_insert_with(|| name.into()).clone();
        self.all.insert(random.into(), (user, now));
    }

    pub(in crate::state) fn log_out(&mut self, name: &[u8]) {
        if self.names.remove(name).is_some() {
            self.all.retain(|_, (user, _)| user.as_bytes() != name);
        }
    }

    pub(in crate::state) fn log_out_all(&mut self) {
        *self = Self { ttl: self.ttl, ..Self::default() };
    }

    fn sweep(&mut self, now: Duration) {
        self.all.retain(|_, (_, used)| now.saturating_sub(*used) <= self.ttl);
        let kept = TOKENS_MAX / 4 * 3;
        if self.all.len() > kept {
            let mut times: Vec<_> = self.all.values().map(|(_, used)| *used).collect();
            let (_, &mut last_removed, _) = times.select_nth_unstable(self.all.len() - kept - 1);
            self.all.retain(|_, (_, used)| *used > last_removed);
        }
        self.sweep_at = (2 * self.all.len() + 1000).min(TOKENS_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANDOM: &[u8] = b"abcdefghijklmnop";

    #[test]
    fn a_token_lives_while_it_is_used() {
        let mut tokens = Tokens::default();
        tokens.insert(RANDOM, b"ann", Duration::ZERO);
        tokens.insert(b"", b"ann", Duration::ZERO);
        assert_eq!(tokens.user(b".8", Duration::ZERO), None);
        let users =
            [200, 400, 701].map(|at| tokens.user(b"abcdefghijklmnop.7", Duration::from_secs(at)));
        assert_eq!(users, [Some("ann".into()), Some("ann".into()), None]);
    }

    #[test]
    fn a_storm_of_logins_pushes_out_the_idle_tokens() {
        let mut tokens = Tokens::default();
        for index in 0..=TOKENS_MAX as u64 {
            let now = Duration::from_micros(index);
            tokens.insert(format!("{index:016}").as_bytes(), b"ann", now);
            if index % 10_000 == 0 {
                assert!(tokens.user(b"0000000000000000.0", now).is_some());
            }
        }
        assert!(tokens.all.len() < TOKENS_MAX);
        assert_eq!(tokens.user(b"0000000000000001.0", Duration::ZERO), None);
    }
}
