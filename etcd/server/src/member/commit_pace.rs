//! How long changes may stay in memory before the database gets them. The log has them already.

use crate::config::ServiceConfig;
use raftwire_consensus::CommitWaits;
use std::time::Duration;

/// The limits at which the database is committed although the writes go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommitPace {
    /// The age of the oldest change. Even the smallest commit takes two flushes and several pages.
    pub(crate) interval: Duration,
    /// The number of changes. This and `bytes` limit the memory.
    pub(crate) changes: usize,
    /// The size of the changed keys and values.
    pub(crate) bytes: usize,
}

/// The shortest time from one commit to the next, unless the operator has set a shorter interval. It is etcd's interval.
///
/// A compaction goes on after each commit, so this is its pace too.
pub(crate) const COMMIT_GAP: Duration = Duration::from_millis(100);

/// The space that changes take in the file is known only after a commit. So uncommitted changes may have at most the quota
/// divided by this number.
const QUOTA_PARTS: u64 = 64;

/// The changes are committed after this time without a new entry, because an operator may copy the file next.
const QUIET_TIME: Duration = Duration::from_millis(300);

/// The default interval. Operators copy the file of a running member, and that copy may lack one second of writes.
/// The other 300 ms allow for the commit itself, and for the write to reach a follower.
const INTERVAL: Duration = Duration::from_millis(700);

impl Default for CommitPace {
    fn default() -> Self {
        Self { interval: INTERVAL, changes: 10_000, bytes: 4 << 20 }
    }
}

impl CommitPace {
    /// Takes the settings of the operator. As in etcd, 0 stands for the default.
    pub(crate) fn of(config: &ServiceConfig) -> Self {
        let pace = match config.upkeep.backend_batch_interval {
            Duration::ZERO => Self::default(),
            interval => Self { interval, ..Self::default() },
        };
        let changes = config.upkeep.backend_batch_limit.try_into().ok().filter(|it| *it > 0);
        let bytes = (config.quota_bytes / QUOTA_PARTS).try_into().unwrap_or(usize::MAX);
        Self { changes: changes.unwrap_or(pace.changes), bytes: pace.bytes.min(bytes), ..pace }
    }

    /// Returns the commit limits for the time in which many leases expire.
    ///
    /// The number of changes then triggers a commit only if the operator has set that limit.
    pub(super) fn in_storm(self) -> Self {
        let is_default = self.changes == Self::default().changes;
        let changes = if is_default { usize::MAX } else { self.changes };
        Self { changes, ..self }
    }

    /// Returns how long changes of this number and size may still wait.
    pub(super) fn delay(self, waits: CommitWaits, (changes, bytes): (usize, usize)) -> Duration {
        if changes >= self.changes || bytes > self.bytes {
            return Duration::ZERO;
        }
        let until_quiet = QUIET_TIME.saturating_sub(waits.since_last);
        self.interval.saturating_sub(waits.since_first).min(until_quiet)
    }

    /// Returns how long even an urgent commit must still wait.
    pub(super) fn delay_min(self, waits: CommitWaits) -> Duration {
        COMMIT_GAP.min(self.interval).saturating_sub(waits.since_commit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Values;
    use clap::{Args, Command, FromArgMatches};

    #[test]
    fn only_steady_writes_defer_the_commit() {
        // A write comes in each tenth of a second, up to `last`.
        let due_tenth = |last: u32| {
            (0..1000).find(|&tenth| {
                let waits = CommitWaits {
                    since_first: tenth * Duration::from_millis(100),
                    since_last: tenth.saturating_sub(last) * Duration::from_millis(100),
                    ..CommitWaits::default()
                };
                CommitPace::default().delay(waits, (1, 250)).is_zero()
            })
        };
        assert_eq!([999, 0, 2].map(due_tenth), [7, 3, 5].map(Some));
    }

    #[test]
    fn the_flags_set_the_pace() {
        let (default, interval) = (CommitPace::default(), Duration::from_secs(1));
        for (flag, pace) in [
            ("--backend-batch-interval=1s", CommitPace { interval, ..default }),
            ("--backend-batch-interval=-1s", default),
            ("--backend-batch-limit=7", CommitPace { changes: 7, ..default }),
            ("--backend-batch-limit=-1", default),
            ("--quota-backend-bytes=6400", CommitPace { bytes: 100, ..default }),
        ] {
            let matches = Values::augment_args(Command::new("")).get_matches_from(["", flag]);
            let values = Values::from_arg_matches(&matches).unwrap();
            assert_eq!(CommitPace::of(&values.service), pace, "{flag}");
        }
    }
}
