//! Collects the answers to ordered calls, whose handlers have no task of their own.
//!
//! `call_tasks/callee.rs` moves the answers to its outbox.

use super::frame::{CLASSES, FrameHead, Status, class_of};
use super::handlers::{Call, encode};
use super::outbox::BATCH_BYTES;
use super::room::{Backlog, FreedRoom, Unwritten};
use crate::transport::lock;
use crate::{GroupId, MemberId};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use std::collections::hash_map::Entry;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::Waker;
use tokio::sync::OwnedSemaphorePermit;

/// How many bytes of short answers may bypass the outbox. The other half of a batch is left for the outbox.
const FRAMES_BYTES_MAX: usize = BATCH_BYTES / 2;

/// [`Answers`] sends its buffered answers once they reach this size.
const COLLECTED_BYTES_MAX: usize = 4 << 10;

/// The callee's end of the ordered calls of one connection. Dropping it cancels them.
pub(crate) struct OpenCalls(Arc<Replies>);

/// The id, the status and the body of an answer.
pub(crate) type Ready = (u64, Status, Bytes, Unwritten);

pub(crate) struct Replies {
    bytes_max: usize,
    /// The limit for [`RepliesState::frames`].
    frames_bytes_max: usize,
    /// One backlog for each class of lengths, so that no answer waits for much longer answers.
    backlogs: [Arc<Backlog>; CLASSES],
    /// Counts cancellations. If the count is unchanged, [`Call::is_open`] does not need the lock.
    cancellations: AtomicU64,
    state: Mutex<RepliesState>,
}

#[derive(Default)]
struct RepliesState {
    /// The calls that are neither answered nor canceled, with their room.
    open: FxHashMap<u64, Option<OwnedSemaphorePermit>>,
    ready: Vec<Ready>,
    /// Short answers that are already encoded as frames.
    frames: Vec<u8>,
    waker: Option<Waker>,
}

/// Identifies the connection and the ordered call that an answer belongs to.
#[derive(Clone, Debug)]
pub(crate) struct Reply {
    replies: Arc<Replies>,
    pub(crate) id: u64,
    /// The number of cancellations when the call arrived.
    cancellations: u64,
}

impl OpenCalls {
    /// If `has_frames` is false, no answer is encoded here, and all come from [`take_ready`](Self::take_ready).
    pub(crate) fn new(bytes_max: usize, has_frames: bool) -> Self {
        let frames_bytes_max = if has_frames { FRAMES_BYTES_MAX } else { 0 };
        let (backlogs, cancellations, state) = Default::default();
        Self(Arc::new(Replies { bytes_max, frames_bytes_max, backlogs, cancellations, state }))
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        lock(&self.0.state).open.contains_key(&id)
    }

    /// Returns `None` if a call with this id is already open.
    pub(crate) fn open(
        &self,
        id: u64,
        (from, group): (MemberId, GroupId),
        request: Bytes,
        room: Option<OwnedSemaphorePermit>,
    ) -> Option<Call> {
        match lock(&self.0.state).open.entry(id) {
            Entry::Occupied(_) => return None,
            Entry::Vacant(place) => place.insert(room),
        };
        let (replies, cancellations) = (self.0.clone(), self.0.cancellations.load(SeqCst));
        Some(Call { from, group, request, reply: Some(Reply { replies, id, cancellations }) })
    }

    /// Returns whether the call was open. It then gets no answer.
    pub(crate) fn cancel(&self, id: u64) -> bool {
        let was_open = lock(&self.0.state).open.remove(&id).is_some();
        self.0.cancellations.fetch_add(was_open.into(), SeqCst);
        // The handler may hold a large answer while it waits.
        let full = self.0.backlogs.iter().filter(|it| was_open && it.is_full());
        full.for_each(|backlog| backlog.drained.notify_waiters());
        was_open
    }

    /// Passes on the answers that are ready. The next one wakes `waker`.
    pub(crate) fn take_ready(&self, waker: &Waker, take: impl FnMut(Ready)) {
        let mut state = lock(&self.0.state);
        state.waker.get_or_insert_with(|| waker.clone()).clone_from(waker);
        state.ready.drain(..).for_each(take);
    }

    /// Moves the frames of the short answers to `out`.
    pub(crate) fn take_frames(&self, out: &mut Vec<u8>) {
        out.append(&mut lock(&self.0.state).frames);
    }
}

impl Drop for OpenCalls {
    fn drop(&mut self) {
        let state = std::mem::take(&mut *lock(&self.0.state));
        self.0.cancellations.fetch_add(1, SeqCst);
        drop(state);
    }
}

impl Replies {
    #[allow(clippy::indexing_slicing, reason = "the array has a place for each class")]
    fn backlog(&self, bytes: usize) -> &Arc<Backlog> {
        &self.backlogs[class_of(bytes)]
    }

    fn ready(&self, id: u64, result: Result<Bytes, String>) -> Ready {
        let (status, body) = encode(result, self.bytes_max);
        let unwritten = self.backlog(body.len()).clone().add(body.len());
        (id, status, body, unwritten)
    }
}

fn wake_callee(mut state: MutexGuard<'_, RepliesState>) {
    let waker = state.waker.take();
    drop(state);
    waker.into_iter().for_each(Waker::wake);
}

impl fmt::Debug for Replies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replies").finish_non_exhaustive()
    }
}

/// Buffers short answers to ordered calls, and sends them as a batch under one lock.
#[derive(Debug, Default)]
pub struct Answers {
    replies: Option<Arc<Replies>>,
    /// The id of each call, and the length of its answer.
    calls: Vec<(u64, usize)>,
    bodies: Vec<u8>,
}

impl Answers {
    /// The size limit for one answer. Use [`Call::answer`] for a longer one.
    pub const BYTES_MAX: usize = 2 << 10;

    /// Buffers the answer that `write` encodes. Call [`send`](Self::send) after the last answer.
    pub fn add(&mut self, call: Call, write: impl FnOnce(&mut Vec<u8>)) {
        let Some(Reply { replies, id, .. }) = call.reply else { return };
        let is_same = self.replies.as_ref().is_some_and(|it| Arc::ptr_eq(it, &replies));
        if !is_same || self.bodies.len() >= COLLECTED_BYTES_MAX {
            self.send();
            self.replies = Some(replies);
        }
        let start = self.bodies.len();
        write(&mut self.bodies);
        self.calls.push((id, self.bodies.len() - start));
    }

    /// Passes the answers to their connection.
    pub fn send(&mut self) {
        let Some(replies) = self.replies.take() else { return };
        let (mut state, mut freed) = (lock(&replies.state), FreedRoom::default());
        let mut rest = &self.bodies[..];
        for (id, length) in self.calls.drain(..) {
            let body = rest.split_off(..length).unwrap_or_default();
            let Some(room) = state.open.remove(&id) else { continue };
            room.into_iter().for_each(|room| freed.add(room));
            let fits = length <= replies.bytes_max.min(Self::BYTES_MAX);
            if fits && state.frames.len() < replies.frames_bytes_max {
                FrameHead::Answer(Status::Answered).write(id, length, &mut state.frames);
                state.frames.extend_from_slice(body);
            } else {
                state.ready.push(replies.ready(id, Ok(Bytes::copy_from_slice(body))));
            }
        }
        self.bodies.clear();
        // Release the window first. The caller sends new requests as soon as it receives these answers.
        drop(freed);
        wake_callee(state);
    }
}

/// Only the adapters use these methods, and only for ordered calls.
#[doc(hidden)]
impl Call {
    /// Sends the answer or the text of an error. Only the first one counts.
    pub fn answer(&self, result: Result<Bytes, String>) {
        let Some(Reply { replies, id, .. }) = &self.reply else { return };
        let ready = replies.ready(*id, result);
        let mut state = lock(&replies.state);
        if state.open.remove(id).is_some() {
            state.ready.push(ready);
            wake_callee(state);
        }
    }

    /// Whether the caller of an unanswered call still waits.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.reply.as_ref().is_some_and(|Reply { replies, id, cancellations }| {
            replies.cancellations.load(SeqCst) == *cancellations
                || lock(&replies.state).open.contains_key(id)
        })
    }

    /// Whether so many answers of about this length wait for the connection that the handler should hold back its own.
    #[must_use]
    pub fn is_congested(&self, bytes: usize) -> bool {
        self.reply.as_ref().is_some_and(|it| it.replies.backlog(bytes).is_full())
    }

    /// Waits until the connection is not congested, or the call is no longer open.
    pub async fn decongested(&self, bytes: usize) {
        let Some(Reply { replies, .. }) = &self.reply else { return };
        loop {
            let drained = replies.backlog(bytes).drained.notified();
            if !self.is_congested(bytes) || !self.is_open() {
                return;
            }
            drained.await;
        }
    }
}
