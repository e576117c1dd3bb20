//! Collects the answers to ordered calls, whose handlers have no task of their own.
//!
//! `call_tasks/callee.rs` moves the answers to its outbox.

use super::frame::{CLASSES, Status, class_of};
use super::handlers::{Call, encode};
use super::room::{Backlog, Unwritten};
use crate::transport::lock;
use crate::{GroupId, MemberId};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::task::Waker;
use tokio::sync::OwnedSemaphorePermit;

/// The callee's end of the ordered calls of one connection. Dropping it cancels them.
pub(crate) struct OpenCalls(Arc<Replies>);

/// The id, the status and the body of an answer.
pub(crate) type Ready = (u64, Status, Bytes, Unwritten);

pub(crate) struct Replies {
    bytes_max: usize,
    /// One backlog for each class of lengths, so that no answer waits for much longer answers.
    backlogs: [Arc<Backlog>; CLASSES],
    state: Mutex<RepliesState>,
}

#[derive(Default)]
struct RepliesState {
    /// The calls that are neither answered nor canceled, with their room.
    open: FxHashMap<u64, Option<OwnedSemaphorePermit>>,
    ready: Vec<Ready>,
    waker: Option<Waker>,
}

impl OpenCalls {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self(Arc::new(Replies { bytes_max, backlogs: Default::default(), state: Mutex::default() }))
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        lock(&self.0.state).open.contains_key(&id)
    }

    pub(crate) fn open(
        &self,
        id: u64,
        (from, group): (MemberId, GroupId),
        request: Bytes,
        room: Option<OwnedSemaphorePermit>,
    ) -> Call {
        lock(&self.0.state).open.insert(id, room);
        Call { from, group, request, reply: Some((self.0.clone(), id)) }
    }

    /// Returns whether the call was open. It then gets no answer.
    pub(crate) fn cancel(&self, id: u64) -> bool {
        let was_open = lock(&self.0.state).open.remove(&id).is_some();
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
}

impl Drop for OpenCalls {
    fn drop(&mut self) {
        let state = std::mem::take(&mut *lock(&self.0.state));
        drop(state);
    }
}

impl Replies {
    #[allow(clippy::indexing_slicing, reason = "the array has a place for each class")]
    fn backlog(&self, bytes: usize) -> &Arc<Backlog> {
        &self.backlogs[class_of(bytes)]
    }
}

impl fmt::Debug for Replies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replies").finish_non_exhaustive()
    }
}

/// Only the adapters use these methods, and only for ordered calls.
#[doc(hidden)]
impl Call {
    /// Sends the answer or the text of an error. Only the first one counts.
    pub fn answer(&self, result: Result<Bytes, String>) {
        let Some((replies, id)) = &self.reply else { return };
        let (status, body) = encode(result, replies.bytes_max);
        let mut state = lock(&replies.state);
        if state.open.remove(id).is_some() {
            let unwritten = replies.backlog(body.len()).clone().add(body.len());
            state.ready.push((*id, status, body, unwritten));
            let waker = state.waker.take();
            drop(state);
            waker.into_iter().for_each(Waker::wake);
        }
    }

    /// Whether the caller still waits for an answer.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.reply.as_ref().is_some_and(|(replies, id)| lock(&replies.state).open.contains_key(id))
    }

    /// Whether so many answers of about this length wait for the connection that the handler should hold back its own.
    #[must_use]
    pub fn is_congested(&self, bytes: usize) -> bool {
        self.reply.as_ref().is_some_and(|(replies, _)| replies.backlog(bytes).is_full())
    }

    /// Waits until the connection is not congested, or the call is no longer open.
    pub async fn decongested(&self, bytes: usize) {
        let Some((replies, _)) = &self.reply else { return };
        loop {
            let drained = replies.backlog(bytes).drained.notified();
            if !self.is_congested(bytes) || !self.is_open() {
                return;
            }
            drained.await;
        }
    }
}
