//! The health of this member. The tasks `sickness` and `damage` advance the state, and the services read it.
//!
//! ```text
//! sync_times   decides whether the syncs of the log are slow
//! disk_watch   records the disk operations and their durations
//! watched      a disk that reports its operations
//! condition    the state machine
//! ```

mod condition;
mod disk_watch;
mod sync_times;
mod watched;

pub(crate) use condition::{Condition, Limits, Measurements};
pub(crate) use disk_watch::DiskWatch;
pub(crate) use sync_times::SLOW_SYNC;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::watch;

/// What is wrong with a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sickness {
    SlowLog,
    HungLog,
    HungDatabase,
    FullDisk,
    Damaged,
}

impl Sickness {
    /// Returns the `cause` in the log and in the metric.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::SlowLog => "slow_log",
            Self::HungLog => "hung_log",
            Self::HungDatabase => "hung_database",
            Self::FullDisk => "full_disk",
            Self::Damaged => "damaged",
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Health {
    pub(crate) disk: Arc<DiskWatch>,
    /// Whether the directory has a database that the member has replaced.
    pub(crate) has_mended: AtomicBool,
    condition: watch::Sender<Condition>,
}

impl Health {
    pub(crate) fn new(disk: Arc<DiskWatch>) -> Self {
        Self { disk, ..Self::default() }
    }

    pub(crate) fn condition(&self) -> Condition {
        *self.condition.borrow()
    }

    /// Makes a step of the state machine.
    pub(crate) fn advance(&self, step: impl FnOnce(Condition) -> Condition) {
        self.condition.send_if_modified(|it| std::mem::replace(it, step(*it)) != *it);
    }

    /// Waits until the member has found damage.
    pub(crate) async fn damaged(&self) {
        // The sender lives as long as `self`, so there is no error.
        let _ = self.condition.subscribe().wait_for(|it| it.is_damaged()).await;
    }
}
