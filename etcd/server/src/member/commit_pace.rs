//! How long changes may stay in memory before the database gets them. The log has them already.

use crate::config::ServiceConfig;
use std::time::Duration;

/// The limits at which the database is committed. The member looks at them in each tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommitPace {
    /// The time since the last commit. Even the smallest commit takes two flushes and several pages.
    pub(crate) interval: Duration,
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

impl Default for CommitPace {
    fn default() -> Self {
        let (interval, work) = (Duration::from_secs(5), Duration::from_millis(500));
        Self { interval, changes: 10_000, bytes: 4 << 20, work }
    }
}

impl CommitPace {
    /// Takes the settings of the operator. As in etcd, 0 stands for the default.
    pub(crate) fn of(config: &ServiceConfig) -> Self {
        let (interval, changes) =
            (config.upkeep.backend_batch_interval, config.upkeep.backend_batch_limit);
        let default = Self::default();
        Self {
            interval: if interval.is_zero() { default.interval } else { interval },
            changes: changes.try_into().ok().filter(|it| *it > 0).unwrap_or(default.changes),
            bytes: default
                .bytes
                .min((config.quota_bytes / QUOTA_PARTS).try_into().unwrap_or(usize::MAX)),
            ..default
        }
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
        let has_burst_ended =
            bytes >= BURST_BYTES_MIN && waited.saturating_sub(self.since) >= QUIET_TIME;
        has_burst_ended
            || waited >= pace.interval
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
    fn the_flags_set_the_pace() {
        let default = CommitPace::default();
        for (flag, pace) in [
            (
                "--backend-batch-interval=1s",
                CommitPace { interval: Duration::from_secs(1), ..default },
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
