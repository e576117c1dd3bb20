//! How long changes may stay in memory before the database gets them. The log has them already.

use crate::config::ServiceConfig;
use std::time::Duration;

/// The limits at which the database is committed. The member looks at them in each tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommitPace {
    /// The time since the last commit. Even the smallest commit takes two flushes and several pages.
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

/// The space that changes take in the file is known only after a commit. So uncommitted changes may have at most the quota
/// divided by this number.
const QUOTA_PARTS: u64 = 64;

/// Changes of at least this size are committed after `QUIET_TIME` without a new one. The fixed cost of a commit is then small,
/// and a user who has loaded data often checks the file or its size next.
const BURST_BYTES_MIN: usize = 128 << 10;
const QUIET_TIME: Duration = Duration::from_millis(300);

/// Unsaved changes are a trickle if they are smaller than this in all, and the last one came within `TRICKLE_PAUSE_MAX`.
/// A trickle waits longer, because each commit adds about 50 KiB of pages and of the file system's journal.
const TRICKLE_BYTES_MAX: usize = 48 << 10;
const TRICKLE_PAUSE_MAX: Duration = Duration::from_secs(1);

impl Default for CommitPace {
    fn default() -> Self {
        let (interval, work) = (Duration::from_secs(5), Duration::from_millis(500));
        Self { interval, trickle_interval: 2 * interval, changes: 10_000, bytes: 4 << 20, work }
    }
}

impl CommitPace {
    /// Returns the default limits with one interval for all changes. 0 keeps the default intervals.
    pub(super) fn every(interval: Duration) -> Self {
        match interval.is_zero() {
            true => Self::default(),
            false => Self { interval, trickle_interval: interval, ..Self::default() },
        }
    }

    /// Takes the settings of the operator. As in etcd, 0 stands for the default.
    pub(crate) fn of(config: &ServiceConfig) -> Self {
        let pace = Self::every(config.upkeep.backend_batch_interval);
        let changes = config.upkeep.backend_batch_limit.try_into().ok().filter(|it| *it > 0);
        let bytes = (config.quota_bytes / QUOTA_PARTS).try_into().unwrap_or(usize::MAX);
        Self { changes: changes.unwrap_or(pace.changes), bytes: pace.bytes.min(bytes), ..pace }
    }
}

/// The work and the changes that wait for the next commit of the database.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The time that applying has taken.
    pub(super) work: Duration,
    /// The size of the changes at the last check, and the time at which that size last changed.
    bytes: usize,
    since: Duration,
}

impl Backlog {
    /// Returns whether changes of this number and size need a commit, if the last one began `waited` ago.
    pub(super) fn is_due(
        &mut self,
        pace: CommitPace,
        waited: Duration,
        (changes, bytes): (usize, usize),
    ) -> bool {
        if std::mem::replace(&mut self.bytes, bytes) != bytes {
            self.since = waited;
        }
        let quiet = waited.saturating_sub(self.since);
        let has_burst_ended = bytes >= BURST_BYTES_MIN && quiet >= QUIET_TIME;
        let is_trickle = bytes < TRICKLE_BYTES_MAX && quiet < TRICKLE_PAUSE_MAX;
        has_burst_ended
            || waited >= if is_trickle { pace.trickle_interval } else { pace.interval }
            || changes >= pace.changes
            || bytes > pace.bytes
            || self.work >= pace.work
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Values;
    use clap::{Args, Command, FromArgMatches};

    #[test]
    fn only_a_trickle_that_goes_on_waits_longer() {
        let due_tick = |bytes_per_tick: usize, last_tick: u32| {
            let mut backlog = Backlog::default();
            (1..1000).find(|&tick| {
                let size = (1, bytes_per_tick * last_tick.min(tick) as usize);
                backlog.is_due(CommitPace::default(), tick * Duration::from_millis(100), size)
            })
        };
        let ticks = [due_tick(250, 999), due_tick(250, 1), due_tick(250, 60), due_tick(1000, 999)];
        assert_eq!(ticks, [100, 50, 70, 50].map(Some));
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
