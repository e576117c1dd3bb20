//! Limits how many snapshots are sent to one peer, and how many wait for a place.
//!
//! `context/pacer.rs` limits their rate.

use crate::transport::SnapshotLimits;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The memory of a waiting snapshot without its message. Its task takes most of that.
const WAITING_BYTES: usize = 16 << 10;

/// Limits the snapshots to one peer: the number being sent, and the bytes of those that wait.
#[derive(Debug)]
pub(crate) struct SnapshotPlaces {
    sending: Arc<Semaphore>,
    waiting_bytes: Arc<Semaphore>,
}

/// The right to send a snapshot, or to wait for that right. Dropping it frees the place.
pub(crate) struct SnapshotPlace {
    _permit: OwnedSemaphorePermit,
    is_waiting: bool,
}

impl SnapshotPlaces {
    pub(crate) fn new(limits: &SnapshotLimits) -> Self {
        let semaphore = |count: usize| Arc::new(Semaphore::new(count.min(Semaphore::MAX_PERMITS)));
        let waiting_bytes = semaphore(limits.waiting_bytes_max as usize);
        Self { sending: semaphore(limits.sending_max), waiting_bytes }
    }

    /// Returns a place for a snapshot whose message has this length, if one is free.
    pub(crate) fn take(&self, message_bytes: usize) -> Option<SnapshotPlace> {
        if let Ok(_permit) = self.sending.clone().try_acquire_owned() {
            return Some(SnapshotPlace { _permit, is_waiting: false });
        }
        let bytes = u32::try_from(message_bytes.saturating_add(WAITING_BYTES)).ok()?;
        let _permit = self.waiting_bytes.clone().try_acquire_many_owned(bytes).ok()?;
        Some(SnapshotPlace { _permit, is_waiting: true })
    }

    /// Waits until the snapshot of `place` may be sent.
    pub(crate) async fn await_sending(&self, place: &mut Option<SnapshotPlace>) {
        if place.as_ref().is_some_and(|place| place.is_waiting) {
            // Nobody closes the semaphore.
            let permit = self.sending.clone().acquire_owned().await.ok();
            *place = permit.map(|_permit| SnapshotPlace { _permit, is_waiting: false });
        }
    }
}
