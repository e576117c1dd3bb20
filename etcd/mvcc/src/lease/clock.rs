//! When leases expire. Only the leader knows.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

/// How many leases expire in a second at most after an election.
///
/// Otherwise all leases of a large cluster could expire together, and each needs an entry in the log.
const EXPIRIES_PER_SECOND: u32 = 750;

/// How long to wait for the revocation of an expired lease before it is reported again.
const RETRY_AFTER: Duration = Duration::from_secs(3);

/// The times at which leases expire, each as the time since a fixed moment.
#[derive(Debug, Default)]
pub(crate) struct LeaseClock {
    /// The term in which this member leads.
    pub(crate) term: u64,
    /// Until this time no other member can lead.
    confirmed_until: Duration,
    /// The time at which a quorum must be asked again.
    confirm_at: Duration,
    expiries: HashMap<i64, Expiry>,
    /// The leases in the order in which they must be looked at.
    queue: BTreeSet<(Duration, i64)>,
}

#[derive(Clone, Copy, Debug)]
struct Expiry {
    at: Duration,
    queued_at: Duration,
}

impl LeaseClock {
    /// Starts the time of all leases, each with its seconds to live.
    pub(crate) fn start(
        leases: impl Iterator<Item = (i64, u64)>,
        now: Duration,
        extension: Duration,
    ) -> Self {
        let mut expiries: Vec<_> = leases
            .map(|(id, seconds)| (now.saturating_add(Duration::from_secs(seconds)), id))
            .collect();
        expiries.sort_unstable();
        let mut clock = Self::default();
        let mut earliest = Duration::ZERO;
        for (at, id) in expiries {
            let at = at.saturating_add(extension).max(earliest);
            clock.set(id, at);
            earliest = at.saturating_add(Duration::from_secs(1) / EXPIRIES_PER_SECOND);
        }
        clock
    }

    /// Returns whether the caller must ask a quorum before it answers a client.
    ///
    /// One caller asks when half of a confirmation has passed, so that the others need not wait.
    pub(crate) fn must_confirm(&mut self, now: Duration) -> bool {
        let is_due = now >= self.confirm_at;
        if is_due {
            self.confirm_at = self.confirmed_until;
        }
        is_due
    }

    /// Records the confirmation of a quorum that was asked at the time `asked`.
    pub(crate) fn confirm(&mut self, asked: Duration, valid_for: Duration) {
        let until = asked.saturating_add(valid_for);
        if until > self.confirmed_until {
            (self.confirmed_until, self.confirm_at) = (until, until - valid_for / 2);
        }
    }

    /// Sets when a lease expires.
    pub(crate) fn set(&mut self, id: i64, at: Duration) {
        self.remove(id);
        self.expiries.insert(id, Expiry { at, queued_at: at });
        self.queue.insert((at, id));
    }

    pub(crate) fn remove(&mut self, id: i64) {
        if let Some(expiry) = self.expiries.remove(&id) {
            self.queue.remove(&(expiry.queued_at, id));
        }
    }

    /// Returns when a lease expires.
    pub(crate) fn expiry(&self, id: i64) -> Option<Duration> {
        self.expiries.get(&id).map(|expiry| expiry.at)
    }

    /// Returns up to `count_max` leases that have expired.
    pub(crate) fn expired(&mut self, now: Duration, count_max: usize) -> Vec<i64> {
        let due = self.queue.iter().take_while(|(at, _)| *at <= now);
        let due: Vec<_> = due.take(count_max).copied().collect();
        for (queued_at, id) in &due {
            self.queue.remove(&(*queued_at, *id));
            let again = now.saturating_add(RETRY_AFTER);
            self.queue.insert((again, *id));
            if let Some(expiry) = self.expiries.get_mut(id) {
                expiry.queued_at = again;
            }
        }
        due.into_iter().map(|(_, id)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const NONE: [i64; 0] = [];

    #[test]
    fn reports_an_expired_lease_until_it_is_removed() {
        let mut clock = LeaseClock::start([(7, 10), (8, 5)].into_iter(), SECOND, SECOND);
        assert_eq!((clock.expiry(7), clock.expiry(8)), (Some(12 * SECOND), Some(7 * SECOND)));
        assert_eq!(clock.expired(6 * SECOND, 9), NONE);
        assert_eq!(clock.expired(12 * SECOND, 1), [8]);
        assert_eq!(clock.expired(12 * SECOND, 9), [7]);
        assert_eq!(clock.expired(12 * SECOND, 9), NONE);
        clock.remove(7);
        assert_eq!(clock.expired(15 * SECOND, 9), [8]);
        clock.set(8, 100 * SECOND);
        assert_eq!(clock.expired(99 * SECOND, 9), NONE);
    }

    #[test]
    fn one_caller_extends_a_confirmation_before_it_ends() {
        let mut clock = LeaseClock::default();
        assert!(clock.must_confirm(Duration::ZERO) && clock.must_confirm(Duration::ZERO));
        clock.confirm(10 * SECOND, 4 * SECOND);
        clock.confirm(SECOND, 4 * SECOND);
        let asks = [11, 12, 13, 14, 14].map(|second| clock.must_confirm(second * SECOND));
        assert_eq!(asks, [false, true, false, true, true]);
    }

    #[test]
    fn spreads_leases_after_an_election() {
        let leases = (0..3000).map(|id| (id, 10));
        let mut clock = LeaseClock::start(leases, Duration::ZERO, SECOND);
        let expired = (11..14).map(|second| clock.expired(second * SECOND, 9999).len());
        assert_eq!(expired.collect::<Vec<_>>(), [1, 750, 750]);
    }
}
