//! The health of this member. The task `sickness` sets the state, and the services read it.
//!
//! ```text
//! sync_times   decides whether the syncs of the log are slow
//! disk_watch   records the disk operations and their durations
//! watched      a disk that reports its operations
//! ```

mod disk_watch;
mod sync_times;
mod watched;

pub(crate) use disk_watch::{DiskWatch, Waits};
pub(crate) use sync_times::SLOW_SYNC;

use crate::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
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

/// What the state of the disk means for clients. The default is a healthy member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) sickness: Option<Sickness>,
    /// The member applies no entries, so calls would only wait.
    pub(crate) is_stuck: bool,
    /// The member refuses calls and ends its streams, because other members can serve them.
    pub(crate) sends_clients_away: bool,
    /// The member fails its liveness probe.
    pub(crate) needs_restart: bool,
}

impl Condition {
    /// Returns whether the member fails its readiness probe.
    pub(crate) const fn is_unready(self) -> bool {
        self.is_stuck || self.needs_restart
    }
}

#[derive(Debug, Default)]
pub(crate) struct Health {
    pub(crate) disk: Arc<DiskWatch>,
    /// Whether the directory has a database that the member has replaced.
    pub(crate) has_mended: AtomicBool,
    condition: watch::Sender<Condition>,
    /// A copy from `condition`, so that a call needs no lock.
    sends_clients_away: AtomicBool,
}

impl Health {
    pub(crate) fn new(disk: Arc<DiskWatch>) -> Self {
        Self { disk, ..Self::default() }
    }

    pub(crate) fn condition(&self) -> Condition {
        *self.condition.borrow()
    }

    pub(crate) fn set(&self, new: Condition) {
        self.sends_clients_away.store(new.sends_clients_away, Ordering::Relaxed);
        self.condition.send_if_modified(|old| std::mem::replace(old, new) != new);
    }

    /// Fails while clients should use another member.
    pub(crate) fn check_serving(&self) -> Result<(), Error> {
        if self.sends_clients_away.load(Ordering::Relaxed) { Err(Error::HungDisk) } else { Ok(()) }
    }

    pub(crate) async fn wait_for(&self, holds: impl FnMut(&Condition) -> bool) {
        // The sender lives as long as `self`, so there is no error.
        let _ = self.condition.subscribe().wait_for(holds).await;
    }
}
