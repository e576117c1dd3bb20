//! Records the disk operations in progress, and the durations of the log's syncs.
//!
//! The member measures only the disk. A long request also blocks the member, but that request would
//! block any other member too.

use super::sync_times::SyncTimes;
use crate::mutex::lock;
use std::io::ErrorKind;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// A healthy disk writes at least 16 MB in a second. So the size of a write alone does not make it slow.
const BYTES_PER_MICROSECOND: u64 = 16;

/// A disk operation that takes this long is a stall.
const STALL: Duration = Duration::from_secs(1);
/// How long the member remembers a stall. The time covers several commits of the database.
const STALL_MEMORY: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskWork {
    /// A durable write of this many bytes to the log.
    LogSync(usize),
    /// A read, write or sync of a database.
    Database,
    Other,
}

/// For how long the oldest operations in progress have been waiting.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Waits {
    pub(crate) any: Duration,
    pub(crate) database: Duration,
}

/// Records the operations on a [watched disk](Self::watch). All files on that disk share this value.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch(Mutex<Activity>);

#[derive(Debug, Default)]
struct Activity {
    /// The operations in progress, with their start times. Each thread has at most one operation.
    running: Vec<(DiskWork, Instant)>,
    syncs: SyncTimes,
    last_stall: Option<Instant>,
    database_error: Option<ErrorKind>,
}

impl DiskWork {
    const fn transfer_time(self) -> Duration {
        match self {
            Self::LogSync(bytes) => Duration::from_micros(bytes as u64 / BYTES_PER_MICROSECOND),
            Self::Database | Self::Other => Duration::ZERO,
        }
    }
}

impl DiskWatch {
    pub(super) fn run<T>(&self, operation: DiskWork, work: impl FnOnce() -> T) -> T {
        let begin = Instant::now();
        lock(&self.0).running.push((operation, begin));
        let result = work();
        let end = Instant::now();
        let Activity { running, syncs, last_stall, .. } = &mut *lock(&self.0);
        if let Some(position) = running.iter().position(|it| *it == (operation, begin)) {
            running.swap_remove(position);
        }
        if end - begin >= STALL + operation.transfer_time() {
            *last_stall = Some(end);
        }
        if let DiskWork::LogSync(_) = operation {
            syncs.add(begin, end, operation.transfer_time());
        }
        result
    }

    pub(super) fn set_database_error(&self, kind: ErrorKind) {
        lock(&self.0).database_error = Some(kind);
    }

    /// Returns the last I/O error of a database file. The store keeps only the text of that error.
    pub(crate) fn database_error(&self) -> Option<ErrorKind> {
        lock(&self.0).database_error
    }

    pub(crate) fn has_stalled_lately(&self) -> bool {
        self.waits().any >= STALL
            || lock(&self.0).last_stall.is_some_and(|end| end.elapsed() < STALL_MEMORY)
    }

    pub(crate) fn waits(&self) -> Waits {
        let (now, mut waits) = (Instant::now(), Waits::default());
        for &(operation, begin) in &lock(&self.0).running {
            let waited = (now - begin).saturating_sub(operation.transfer_time());
            waits.any = waits.any.max(waited);
            if operation == DiskWork::Database {
                waits.database = waits.database.max(waited);
            }
        }
        waits
    }

    /// Returns the durations of the log's recent syncs, or `None` if the log was idle.
    pub(crate) fn syncs(&self) -> Option<SyncTimes> {
        let now = Instant::now();
        lock(&self.0).syncs.at(now)
    }
}
