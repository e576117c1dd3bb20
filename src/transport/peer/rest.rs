//! Tells whether a peer gets messages. One that gets none may *rest*: it then has no task and no socket.
//!
//! `tasks/resting.rs` decides which peers rest, and ends and starts their tasks.

use super::Peer;
use crate::transport::{StreamKind, lock};
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use tokio::task::AbortHandle;

/// The peer is new: no check has seen it, and no message has passed `send_otherwise`.
const NEW: u8 = 0;
const USED: u8 = 1;
/// No message was sent since the last check.
const IDLE: u8 = 2;
const RESTING: u8 = 3;

#[derive(Debug, Default)]
pub(crate) struct Rest {
    state: AtomicU8,
    /// Whether the embedder needs no streams while the peer is idle.
    pub(crate) is_unwatched: AtomicBool,
    /// How many calls the peer had answered at the last check.
    answered: AtomicU64,
    /// The tasks that push streams and write the pipeline.
    writers: Mutex<Vec<AbortHandle>>,
}

/// Starts the tasks of a resting peer. It takes the lock of the tasks, so the caller must not hold that of the peers.
///
/// `Metrics` holds the peers, and must stay unwind safe. `AssertUnwindSafe` is right because that lock ignores poisoning.
pub(crate) struct PeerWaker(pub(crate) AssertUnwindSafe<Box<Wake>>);

type Wake = dyn Fn(&Arc<Peer>) + Send + Sync;

impl Peer {
    pub(crate) fn is_resting(&self) -> bool {
        self.rest.state.load(SeqCst) == RESTING
    }

    /// Records a message. Returns false if the peer rests.
    ///
    /// Only `send_otherwise` calls this, under the lock of its `LastConnection`. So the fast path of `send` costs nothing more.
    pub(super) fn mark_used(&self) -> bool {
        self.rest.state.try_update(SeqCst, SeqCst, |it| (it != RESTING).then_some(USED)).is_ok()
    }

    /// Lets the peer rest if it has never had a message or a stream. Returns whether it does.
    pub(crate) fn rest_if_new(&self) -> bool {
        self.accepted() == 0 && !self.contact().has_streams() && self.rest_from(NEW)
    }

    /// Lets the peer rest if it has had no message since the last call. Returns whether it has just begun to rest.
    pub(crate) fn rest_if_idle(&self) -> bool {
        if self.rest_from(IDLE) {
            return true;
        }
        if self.rest.state.try_update(SeqCst, SeqCst, |it| (it != RESTING).then_some(IDLE)).is_ok()
        {
            self.reroute();
        }
        false
    }

    fn rest_from(&self, state: u8) -> bool {
        let is_empty = self.queues().all(|queue| queue.level().messages == 0);
        let rests = is_empty
            && !self.has_snapshot()
            && self.rest.state.compare_exchange(state, RESTING, SeqCst, SeqCst).is_ok();
        if rests {
            self.reroute();
            self.changes.announce();
        }
        rests
    }

    /// Ends the streams to the peer. Only their sender can do that without losing a message.
    pub(crate) fn end_idle_streams(&self) {
        StreamKind::ALL.into_iter().for_each(|kind| self.queue(kind).end_idle());
    }

    /// Retires the connection for calls, if the peer has answered none since the last check.
    pub(crate) fn end_idle_calls(&self) {
        let answered = self.calls.answered.load(SeqCst);
        let link = lock(&self.calls.link);
        let is_idle = self.rest.answered.swap(answered, SeqCst) == answered;
        if let Some(link) = link.as_ref().filter(|link| is_idle && !link.is_busy()) {
            link.retire();
        }
    }

    pub(crate) fn add_writer(&self, task: AbortHandle) {
        lock(&self.rest.writers).push(task);
    }

    pub(crate) fn end_writers(&self) {
        let mut writers = lock(&self.rest.writers);
        writers.drain(..).for_each(|task| task.abort());
        self.has_writers.store(false, SeqCst);
    }

    /// Ends the rest. The pipeline must be open by now.
    pub(crate) fn end_rest(&self) {
        self.rest.state.store(USED, SeqCst);
        self.changes.announce();
    }
}

impl fmt::Debug for PeerWaker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Waker")
    }
}
