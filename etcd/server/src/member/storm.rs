//! Notices that most entries revoke leases.
//!
//! Revocations are small and many. Commits and snapshots that count entries would then follow each other closely, write the
//! same pages of leases again and again, and delay the syncs of the log. So they wait for a moment. The limits in bytes stay.

use std::time::Duration;

/// A storm begins when the revocations outnumber the other entries by this many.
const SURPLUS_MIN: u64 = 1000;
/// How long a storm counts, and how long the commits and snapshots then have before the next one.
const TIME_MAX: Duration = Duration::from_secs(5);
const BREAK: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct Storm {
    surplus: u64,
    began: Option<Duration>,
}

impl Storm {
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
            let mut storm = Storm::default();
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
