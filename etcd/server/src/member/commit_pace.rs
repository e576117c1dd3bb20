//! How long changes may stay in memory before the database gets them. The log has them already.

use crate::config::ServiceConfig;
use raftwire_consensus::CommitWaits;
use std::time::Duration;

/// The limits at which the database is committed although the writes go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommitPace {
    /// The age of the oldest change. Even the smallest commit takes two flushes and several pages.
    pub(crate) interval: Duration,
    /// Replaces `interval` during a trickle of changes.
    pub(crate) trickle_interval: Duration,
    /// The number of changes. This and `bytes` limit the memory.
    pub(crate) changes: usize,
    /// The size of the changed keys and values.
    pub(crate) bytes: usize,
    /// The time that applying the entries has taken. The next start may have to spend it again.
    pub(crate) work: Duration,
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

/// Unsaved changes are a trickle if they are smaller than this in all.
/// A trickle waits longer, because each commit adds about 50 KiB of pages and of the file system's journal.
const TRICKLE_BYTES_MAX: usize = 48 << 10;

impl Default for CommitPace {
    fn default() -> Self {
        let (interval, work) = (Duration::from_secs(5), Duration::from_millis(500));
        Self { interval, trickle_interval: 2 * interval, changes: 10_000, bytes: 4 << 20, work }
    }
}

impl CommitPace {
    /// Takes the settings of the operator. As in etcd, 0 stands for the default.
    pub(crate) fn of(config: &ServiceConfig) -> Self {
        let pace = match config.upkeep.backend_batch_interval {
            Duration::ZERO => Self::default(),
            interval => Self { interval, trickle_interval: interval, ..Self::default() },
        };
        let changes = config.upkeep.backend_batch_limit.try_into().ok().filter(|it| *it > 0);
        let bytes = (config.quota_bytes / QUOTA_PARTS).try_into().unwrap_or(usize::MAX);
        Self { changes: changes.unwrap_or(pace.changes), bytes: pace.bytes.min(bytes), ..pace }
    }

    /// Returns the commit limits for the time in which many leases expire.
    ///
    /// The time spent on applying entries then triggers no commit. The number of changes triggers a
    /// commit only if the operator has set that limit.
    pub(super) fn in_storm(self) -> Self {
        let is_default = self.changes == Self::default().changes;
        let changes = if is_default { usize::MAX } else { self.changes };
        Self { changes, work: Duration::MAX, ..self }
    }

    /// Returns how long changes of this number and size may still wait. Applying them has taken `work`.
    pub(super) fn delay(
        self,
        waits: CommitWaits,
        (changes, bytes): (usize, usize),
        work: Duration,
    ) -> Duration {
        if changes >= self.changes || bytes > self.bytes || work >= self.work {
            return Duration::ZERO;
        }
        let interval =
            if bytes < TRICKLE_BYTES_MAX { self.trickle_interval } else { self.interval };
        interval.saturating_sub(waits.since_first).min(QUIET_TIME.saturating_sub(waits.since_last))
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
        // A write of `bytes` comes in each tenth of a second, up to `last`.
        let due_tenth = |bytes: usize, last: u32| {
            (0..1000).find(|&tenth| {
                let mut waits = CommitWaits::default();
                waits.since_first = tenth * Duration::from_millis(100);
                waits.since_last = tenth.saturating_sub(last) * Duration::from_millis(100);
                let size = (1, bytes * last.min(tenth) as usize);
                CommitPace::default().delay(waits, size, Duration::ZERO).is_zero()
            })
        };
        let due = [(250, 999), (250, 0), (250, 60), (1000, 999)];
        assert_eq!(due.map(|(bytes, last)| due_tenth(bytes, last)), [100, 3, 63, 50].map(Some));
    }

    #[test]
    fn the_flags_set_the_pace() {
        let (default, interval) = (CommitPace::default(), Duration::from_secs(1));
        for (flag, pace) in [
            (
                "--backend-batch-interval=1s",
                CommitPace { interval, trickle_interval: interval, ..default },
            ),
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
