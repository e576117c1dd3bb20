//! The calls on one connection to a peer. The callers share them with the task of the connection.
//!
//! `api/caller.rs` has that task and its socket.

use super::frame::{Head, Status, lane_of};
use super::handlers::outcome;
use super::inbox::{NoFrame, Received};
use super::outbox::Outbox;
use super::room::Windows;
use crate::transport::CallErrorKind;
use crate::transport::ConnectionError::{Cut, Moved, Replaced};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Waker;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;

#[derive(Debug)]
pub(crate) struct Link {
    /// The limit of both members, and the callee's room. Set once the connection is open.
    opened: OnceLock<(usize, Windows)>,
    /// Has no permits. It is closed once the connection has opened or failed.
    dialing: Semaphore,
    /// Why and when the connection ended.
    ended: OnceLock<(CallErrorKind, Instant)>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    outbox: Outbox<()>,
    calls: FxHashMap<u64, Open>,
    last_id: u64,
    /// Wakes the task, if it has found nothing to write.
    writer: Option<Waker>,
    /// When the last bytes have come from the callee. `None` until the connection is open.
    heard: Option<Instant>,
    /// New calls take another connection.
    is_retired: bool,
}

/// A call that is queued, or that the callee has not ended. A canceled call keeps its room until then.
#[derive(Debug)]
struct Open {
    answer: oneshot::Sender<(Status, Bytes)>,
    /// The last piece of the request was encoded, so the handler may run.
    is_sent: bool,
    _room: OwnedSemaphorePermit,
}

impl Link {
    pub(crate) fn new() -> Self {
        let (opened, ended) = (OnceLock::new(), OnceLock::new());
        Self { opened, dialing: Semaphore::new(0), ended, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes a call. `may_have_run` is set when this future ends or is dropped.
    pub(crate) async fn call(
        &self,
        head: Head,
        request: Bytes,
        may_have_run: &mut bool,
    ) -> Result<Bytes, CallErrorKind> {
        let failure = || self.ended.get().map_or(CallErrorKind::Stopped, |(why, _)| why.clone());
        let _ = self.dialing.acquire().await;
        let (bytes_max, windows) = self.opened.get().ok_or_else(failure)?;
        check_length(&request, *bytes_max)?;
        let room = windows.take(request.len()).await.ok_or_else(failure)?;
        let lane = lane_of(request.len());
        let (id, answer) = self.queue(head, request, room).ok_or_else(failure)?;
        let mut waiting = Waiting { link: self, id, lane, may_have_run, is_answered: false };
        let (status, body) = answer.await.map_err(|_| failure())?;
        waiting.is_answered = true;
        *waiting.may_have_run = !matches!(status, Status::NoHandler | Status::Busy);
        outcome(status, body, *bytes_max)
    }

    fn queue(
        &self,
        head: Head,
        request: Bytes,
        room: OwnedSemaphorePermit,
    ) -> Option<(u64, oneshot::Receiver<(Status, Bytes)>)> {
        let (answer, answered) = oneshot::channel();
        let mut state = self.state();
        if self.ended.get().is_some() {
            return None;
        }
        state.last_id += 1;
        let id = state.last_id;
        state.calls.insert(id, Open { answer, is_sent: false, _room: room });
        state.outbox.push(id, head, request, ());
        wake_writer(state);
        Some((id, answered))
    }

    /// Lets the calls begin.
    pub(crate) fn open(&self, bytes_max: usize) {
        self.opened.get_or_init(|| (bytes_max, Windows::new(bytes_max)));
        self.heard();
        self.dialing.close();
    }

    pub(crate) fn heard(&self) {
        self.state().heard = Some(Instant::now());
    }

    /// Returns whether to use this link for a new call. It retires once the callee has been silent for `silence_max`.
    ///
    /// A call that is written to a broken connection may have run, so its caller cannot repeat it.
    pub(crate) fn takes_calls(&self, silence_max: Duration) -> bool {
        let mut state = self.state();
        state.is_retired |= state.heard.is_some_and(|heard| heard.elapsed() > silence_max);
        !state.is_retired && self.ended.get().is_none()
    }

    pub(crate) fn is_dialing(&self) -> bool {
        !self.dialing.is_closed()
    }

    /// Whether the link is being dialed, or has an open call.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_dialing() || !self.state().calls.is_empty()
    }

    /// Returns whether the link has retired and has no open call. It then ends, under the same lock that a new call needs.
    pub(crate) fn end_if_retired(&self) -> bool {
        let state = self.state();
        let is_done = state.is_retired && state.calls.is_empty();
        if is_done {
            self.ended.get_or_init(|| (Replaced.into(), Instant::now()));
        }
        is_done
    }

    /// Encodes the next batch. If there is none, the next call wakes `writer`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>, writer: &Waker) {
        let state = &mut *self.state();
        let calls = &mut state.calls;
        state.outbox.encode(out, |id| _ = calls.entry(id).and_modify(|call| call.is_sent = true));
        if out.is_empty() {
            state.writer.get_or_insert_with(|| writer.clone());
        }
    }

    /// Ends the call that a frame of the callee answers.
    pub(crate) fn receive(&self, received: Received<()>) -> Result<(), NoFrame> {
        let (id, answer) = match received {
            Received::Nothing => return Ok(()),
            Received::Whole { id, head: Head::Answer(status), body: Some((body, ())) } => {
                (id, Some((status, body)))
            }
            Received::Whole { .. } => return Err(NoFrame::Invalid("the callee sent a request")),
            Received::Cancel { id, .. } => (id, None),
        };
        let mut state = self.state();
        let is_expected =
            |call: &Open| if answer.is_some() { call.is_sent } else { call.answer.is_closed() };
        if !state.calls.get(&id).is_some_and(is_expected) {
            return Err(NoFrame::Invalid("an answer belongs to no call"));
        }
        let call = state.calls.remove(&id);
        drop(state);
        if let Some((call, answer)) = call.zip(answer) {
            let _ = call.answer.send(answer);
        }
        Ok(())
    }

    /// Fails all calls. Only the first reason counts.
    pub(crate) fn end(&self, why: CallErrorKind) {
        self.ended.get_or_init(|| (why, Instant::now()));
        self.dialing.close();
        self.opened.get().inspect(|(_, windows)| windows.close());
        // The outbox stays, because it tells each caller whether its request has left.
        let calls = std::mem::take(&mut self.state().calls);
        drop(calls);
    }

    /// Returns when the attempt to connect failed, if it did.
    pub(crate) fn refused_at(&self) -> Option<Instant> {
        match self.ended.get().filter(|_| self.opened.get().is_none())? {
            (CallErrorKind::Connection(error), _) if matches!(**error, Moved | Cut) => None,
            (_, at) => Some(*at),
        }
    }
}

pub(crate) fn check_length(request: &Bytes, bytes_max: usize) -> Result<(), CallErrorKind> {
    let (bytes, bytes_max) = (request.len() as u64, bytes_max as u64);
    match bytes <= bytes_max {
        true => Ok(()),
        false => Err(CallErrorKind::RequestTooLarge { bytes, bytes_max }),
    }
}

fn wake_writer(mut state: MutexGuard<'_, State>) {
    let writer = state.writer.take();
    drop(state);
    writer.into_iter().for_each(Waker::wake);
}

/// A caller that waits for its answer. Dropping this cancels the call.
struct Waiting<'a> {
    link: &'a Link,
    id: u64,
    lane: usize,
    may_have_run: &'a mut bool,
    is_answered: bool,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.is_answered {
            return;
        }
        let mut state = self.link.state();
        let is_sent = state.calls.get(&self.id).is_some_and(|call| call.is_sent);
        let was_begun = if is_sent { None } else { state.outbox.remove(self.lane, self.id) };
        *self.may_have_run = was_begun.is_none();
        if was_begun == Some(false) {
            state.calls.remove(&self.id);
        } else if state.calls.contains_key(&self.id) {
            state.outbox.cancel(self.id);
            wake_writer(state);
        }
    }
}
