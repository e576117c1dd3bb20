//! Limits the memory that the calls of one caller occupy on the callee.
//!
//! It only counts. `inbox.rs` allocates the bodies, and not from the pool of the streams.

use super::frame::{LANES, lane_of};
use crate::transport::lock;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// The unit of the windows. A call takes one unit more than its length, for the memory of its task.
const UNIT_BYTES: usize = 1 << 10;

/// A handler waits while so many bytes of its earlier answers are not written.
///
/// This bounds the memory for a caller that does not read. Four answers of the default limit fit.
const BACKLOG_BYTES_MAX: usize = 64 << 20;

/// An upper bound for the number of calls that fit into all windows.
pub(crate) const CALLS_MAX: usize = 32 << 10;

/// The memory for unanswered requests. Each lane has its own window, so large requests do not block small ones.
///
/// The caller and the callee count the room in the same way. The caller waits for room, so the callee never has to stop reading.
#[derive(Debug)]
pub(crate) struct Windows([Arc<Semaphore>; LANES]);

impl Windows {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let windows =
            [(16 << 20) / UNIT_BYTES, (32 << 20) / UNIT_BYTES, 4 * units(bytes_max) as usize];
        Self(windows.map(|units| Arc::new(Semaphore::new(units))))
    }

    /// Waits for room, in the order of arrival. Returns `None` once the windows are closed.
    pub(crate) async fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.0[lane_of(bytes)].clone().acquire_many_owned(units(bytes)).await.ok()
    }

    pub(crate) fn try_take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.0[lane_of(bytes)].clone().try_acquire_many_owned(units(bytes)).ok()
    }

    pub(crate) fn close(&self) {
        self.0.iter().for_each(|window| window.close());
    }
}

/// Merges the permits of finished calls, because releasing a permit takes a lock.
///
/// The permits are released on drop, or when a permit of another semaphore is added.
#[derive(Default)]
pub(crate) struct FreedRoom(Option<OwnedSemaphorePermit>);

impl FreedRoom {
    pub(crate) fn add(&mut self, room: OwnedSemaphorePermit) {
        match &mut self.0 {
            Some(all) if Arc::ptr_eq(all.semaphore(), room.semaphore()) => all.merge(room),
            other => *other = Some(room),
        }
    }
}

fn units(bytes: usize) -> u32 {
    u32::try_from(bytes.div_ceil(UNIT_BYTES) + 1).unwrap_or(u32::MAX)
}

/// The memory for the calls of one peer, or of all callers that are not peers.
#[derive(Debug)]
pub(crate) struct Room {
    pub(crate) windows: Windows,
    /// Only the names of handlers are here, so a caller cannot add any.
    backlogs: Mutex<HashMap<Arc<str>, Arc<Backlog>>>,
}

impl Room {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { windows: Windows::new(bytes_max), backlogs: Mutex::default() }
    }

    pub(crate) fn backlog(&self, name: Arc<str>) -> Arc<Backlog> {
        let mut backlogs = lock(&self.backlogs);
        backlogs.entry(name).or_default().clone()
    }
}

/// The answers of one handler that are not written.
///
/// No window can limit them, because the length of an answer is unknown until the handler has made it.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    bytes: AtomicUsize,
    /// Notified when the backlog is no longer full.
    pub(crate) drained: Notify,
}

impl Backlog {
    pub(crate) fn is_full(&self) -> bool {
        self.bytes.load(Ordering::SeqCst) >= BACKLOG_BYTES_MAX
    }

    /// Counts an answer until the result is dropped.
    pub(crate) fn add(self: Arc<Self>, bytes: usize) -> Unwritten {
        self.bytes.fetch_add(bytes, Ordering::SeqCst);
        Unwritten { backlog: self, bytes }
    }
}

#[derive(Debug)]
pub(crate) struct Unwritten {
    backlog: Arc<Backlog>,
    bytes: usize,
}

impl Drop for Unwritten {
    fn drop(&mut self) {
        let before = self.backlog.bytes.fetch_sub(self.bytes, Ordering::SeqCst);
        if before >= BACKLOG_BYTES_MAX && before - self.bytes < BACKLOG_BYTES_MAX {
            self.backlog.drained.notify_waiters();
        }
    }
}
