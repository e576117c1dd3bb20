//! How long changes may stay in memory before the database gets them. The log has them already.

use std::time::Duration;

/// The limits at which the database is committed. The member looks at them in each tick.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommitPace {
    /// The time since the last commit. Even the smallest commit takes two flushes and several pages.
    pub(crate) interval: Duration,
    /// The number of changes. This and `bytes` limit the memory, and the work of the next start.
    pub(crate) changes: usize,
    /// The size of the changed keys and values.
    pub(crate) bytes: usize,
}

/// Only a commit shows how many pages the changes take. So they may have at most this part of the quota.
const QUOTA_PARTS: u64 = 64;

impl Default for CommitPace {
    fn default() -> Self {
        Self { interval: Duration::from_secs(5), changes: 10_000, bytes: 4 << 20 }
    }
}

impl CommitPace {
    /// Takes the settings of the operator. As in etcd, 0 stands for the default.
    pub(crate) fn new(interval: Duration, changes: usize, quota_bytes: u64) -> Self {
        let default = Self::default();
        Self {
            interval: if interval.is_zero() { default.interval } else { interval },
            changes: if changes == 0 { default.changes } else { changes },
            bytes: default.bytes.min((quota_bytes / QUOTA_PARTS).try_into().unwrap_or(usize::MAX)),
        }
    }

    /// Returns whether changes of this number and size need a commit, if the last one began `waited` ago.
    pub(super) fn is_due(self, waited: Duration, (changes, bytes): (usize, usize)) -> bool {
        waited >= self.interval || changes >= self.changes || bytes > self.bytes
    }
}
