//! Detects a storm: a period in which most log entries revoke leases.
//!
//! The number of entries triggers database commits and snapshots. In a storm, both would run often,
//! rewrite the same pages, and delay the syncs of the log. So the member postpones both for up to
//! [`TIME_MAX`]. The byte limit and the interval of a commit still apply.

use std::time::Duration;

/// A storm begins when the revocations outnumber the other entries by this many.
const SURPLUS_MIN: u64 = 1000;
/// How long a storm postpones commits and snapshots.
const TIME_MAX: Duration = Duration::from_secs(5);
/// The shortest time between two storms. The postponed commits and snapshots run in this time.
const BREAK: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct RevocationStorm {
    surplus: u64,
    began: Option<Duration>,
}

impl RevocationStorm {
    /// Counts applied entries. `revocations` of them have revoked a lease.
    pub(super) fn add(&mut self, now: Duration, entries: u64, revocations: u64) {
        self.surplus = (self.surplus + 2 * revocations).saturating_sub(entries);
        if self.surplus >= SURPLUS_MIN {
            self.surplus = 0;
            self.began = self.began.filter(|began| now < *began + TIME_MAX + BREAK).or(Some(now));
        }
    }

    pub(super) fn is_on(&self, now: impl FnOnce() -> Duration) -> bool {
        self.began.is_some_and(|began| now() < began + TIME_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_revocations_counts_and_never_without_a_break() {
        let calm_seconds = |revocations| {
            let mut storm = RevocationStorm::default();
            let is_calm = |second: &u64| {
                let now = Duration::from_secs(*second);
                storm.add(now, 10_000, revocations);
                !storm.is_on(|| now)
            };
            (0..13).filter(is_calm).collect::<Vec<_>>()
        };
        assert_eq!((calm_seconds(5000).len(), calm_seconds(9000)), (13, vec![5, 11]));
    }
}
