//! The snapshots that arrive in parts. They outlive their connections, so all tasks share them.
//!
//! `snapshots/receive_parts.rs` answers the requests.

use crate::MemberId;
use crate::transport::lock;
use crate::transport::net::first::{First, first};
use crate::transport::protocol::response::HttpResponse;
use crate::transport::protocol::snapshot_part::{DAMAGED, PartHead, PartKind, WINDOW_PARTS};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::future::pending;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::sync::{mpsc, watch};

/// How many finished snapshots are remembered, for senders that have missed the response.
const FINISHED_MAX: usize = 64;

/// The sender, its number for the snapshot, and whether it has the address of a peer. So a stranger cannot touch the
/// snapshot of a peer.
pub(crate) type SnapshotKey = (Option<MemberId>, u64, bool);

/// The snapshots that arrive in parts.
#[derive(Default)]
pub(crate) struct PartedSnapshots(Mutex<BTreeMap<SnapshotKey, Arc<Parted>>>);

pub(crate) struct Parted {
    pub(crate) input: tokio::sync::Mutex<ArrivedParts>,
    /// Whether the sender knows the status `BUSY`.
    pub(crate) waits: bool,
    /// Whether the end has arrived. Each request marks this as changed.
    pub(crate) has_ended: watch::Sender<bool>,
    /// The response to the whole snapshot, once it is saved or has failed.
    pub(crate) outcome: watch::Receiver<Option<HttpResponse>>,
}

/// What has arrived of a snapshot.
pub(crate) struct ArrivedParts {
    pub(crate) bytes: u64,
    pub(crate) checksum: u32,
    /// Takes the parts, and then an empty one for the end. If it is dropped earlier, the snapshot fails.
    pub(crate) parts: mpsc::Sender<Bytes>,
}

impl PartedSnapshots {
    pub(crate) fn all(&self) -> MutexGuard<'_, BTreeMap<SnapshotKey, Arc<Parted>>> {
        lock(&self.0)
    }

    /// Ends all snapshots.
    pub(crate) fn clear(&self) {
        self.all().clear();
    }

    /// Adds a snapshot. It replaces one that the sender has begun before it restarted.
    pub(crate) fn insert(&self, key: SnapshotKey, parted: Parted) {
        let mut all = self.all();
        let is_open = |parted: &Arc<Parted>| parted.outcome.borrow().is_none();
        if all.values().filter(|parted| !is_open(parted)).count() >= FINISHED_MAX {
            all.retain(|_, parted| is_open(parted));
        }
        all.insert(key, Arc::new(parted));
    }
}

impl Parted {
    /// Checks a part, and passes it on.
    pub(crate) async fn add(&self, head: PartHead, bytes: Bytes) -> Result<(), HttpResponse> {
        let mut input = self.input.lock().await;
        let len = bytes.len() as u64;
        // The sender repeats the parts whose responses it has missed.
        if len > 0 && head.offset.saturating_add(len) <= input.bytes {
            return Ok(());
        }
        if head.offset != input.bytes {
            return Err(HttpResponse::error(409, "the part does not follow the last one"));
        }
        if crc32c::crc32c_append(input.checksum, &bytes) != head.checksum {
            return Err(HttpResponse::error(DAMAGED, "wrong checksum"));
        }
        let has_ended = *self.has_ended.borrow();
        if !has_ended && input.parts.send(bytes).await.is_ok() {
            (input.bytes, input.checksum) = (input.bytes + len, head.checksum);
            self.has_ended.send_replace(len == 0);
        }
        Ok(())
    }

    /// Waits until there is room for a window of parts. For the end, this waits until the snapshot is saved.
    pub(crate) async fn await_handler(&self, kind: PartKind) -> Result<(), HttpResponse> {
        let room = async {
            if kind == PartKind::End
                || self.input.lock().await.parts.reserve_many(WINDOW_PARTS).await.is_err()
            {
                pending::<()>().await;
            }
        };
        match first(self.outcome(), room).await {
            First::Left(outcome) => outcome,
            First::Right(()) => Ok(()),
        }
    }

    async fn outcome(&self) -> Result<(), HttpResponse> {
        let mut outcome = self.outcome.clone();
        let known = outcome.wait_for(Option::is_some).await.ok().and_then(|known| known.clone());
        match known.unwrap_or_else(stopped) {
            response if response.status == 204 => Ok(()),
            response => Err(response),
        }
    }
}

pub(crate) fn stopped() -> HttpResponse {
    HttpResponse::error(500, "this member has stopped receiving the snapshot")
}
