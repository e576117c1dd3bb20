//! The calls on one connection to a peer. The callers share them with the task of the connection.
//!
//! `call_tasks/caller.rs` has that task and its socket.
//!
//! The *ordered* calls of a group arrive in the order in which they began. They wait in a [`Sequence`] for the connection, for
//! room, and for the last piece of an earlier one. They have no future, so a [`Sink`] takes their results.

use super::frame::{FrameHead, KNOWS_SPARE, Status, class_of};
use super::handlers::outcome;
use super::inbox::{Arrived, NoFrame, detach};
use super::outbox::{BATCH_BYTES, Outbox};
use super::room::Windows;
use crate::GroupId;
use crate::transport::ConnectionError::{Cut, Moved, Replaced};
use crate::transport::{CallErrorKind, lock};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::mem::take;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Waker;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::time::Instant;

/// How many calls of a sequence may be in the outbox. Each cancellation searches it.
const QUEUED_MAX: usize = 256;

/// The ids of ordered calls have this bit. They are unique among all links to a peer.
pub(crate) const ORDERED: u64 = 1 << 63;

/// Takes the token and the result of an ordered call. An error comes with whether the handler may have run.
pub(crate) type Sink = Arc<dyn Fn(u64, Result<Bytes, (CallErrorKind, bool)>) + Send + Sync>;

pub(crate) struct CallLink {
    /// The limit of both members, and the callee's room. Set once the connection is open.
    opened: OnceLock<(usize, Windows)>,
    /// Has no permits. It is closed once the connection has opened or failed.
    dialing: Semaphore,
    /// Why and when the connection ended.
    ended: OnceLock<(CallErrorKind, Instant)>,
    state: Mutex<LinkState>,
}

#[derive(Default)]
struct LinkState {
    outbox: Outbox<()>,
    calls: FxHashMap<u64, OpenCall>,
    sequences: BTreeMap<GroupId, Sequence>,
    last_id: u64,
    /// The name of the last ordered call, which the next one usually has too.
    name: Arc<str>,
    /// Whether the task should let other tasks add their calls before it writes.
    should_yield: bool,
    has_offered_spare_lanes: bool,
    /// Wakes the task, if it has found nothing to write.
    writer: Option<Waker>,
    /// When the last bytes have come from the callee. `None` until the connection is open.
    heard: Option<Instant>,
    /// New calls take another connection.
    is_retired: bool,
}

/// A call that is queued, or that the callee has not ended. A canceled call keeps its room until then.
struct OpenCall {
    caller: Caller,
    class: usize,
    /// The last piece of the request was encoded, so the handler may run.
    is_sent: bool,
    _room: OwnedSemaphorePermit,
}

enum Caller {
    Future(oneshot::Sender<(Status, Bytes)>),
    Ordered(Ordered),
    Gone,
}

pub(crate) struct Ordered {
    pub(crate) group: GroupId,
    pub(crate) sink: Sink,
    pub(crate) token: u64,
}

/// The ordered calls of a group that are not sent.
#[derive(Default)]
struct Sequence {
    waiting: VecDeque<(u64, FrameHead, Bytes, Ordered)>,
    /// How many of the calls are in the outbox.
    ///
    /// The outbox keeps the order only of requests up to 16 KiB. So a longer request must be the only call there.
    queued: usize,
    is_long: bool,
}

impl CallLink {
    pub(crate) fn new() -> Self {
        let (opened, ended) = (OnceLock::new(), OnceLock::new());
        Self { opened, dialing: Semaphore::new(0), ended, state: Mutex::default() }
    }

    /// Makes a call. `may_have_run` is set when this future ends or is dropped.
    pub(crate) async fn call(
        &self,
        head: FrameHead,
        request: Bytes,
        may_have_run: &mut bool,
    ) -> Result<Bytes, CallErrorKind> {
        let failure = || self.ended.get().map_or(CallErrorKind::Stopped, |(why, _)| why.clone());
        let _ = self.dialing.acquire().await;
        let (bytes_max, windows) = self.opened.get().ok_or_else(failure)?;
        check_length(&request, *bytes_max)?;
        let room = windows.take(request.len()).await.ok_or_else(failure)?;
        let class = class_of(request.len());
        let (id, answer) = self.queue(head, request, room).ok_or_else(failure)?;
        let mut waiting = Waiting { link: self, id, class, may_have_run, is_answered: false };
        let (status, body) = answer.await.map_err(|_| failure())?;
        waiting.is_answered = true;
        *waiting.may_have_run = has_run(status);
        outcome(status, detach(body), *bytes_max)
    }

    fn queue(
        &self,
        head: FrameHead,
        request: Bytes,
        room: OwnedSemaphorePermit,
    ) -> Option<(u64, oneshot::Receiver<(Status, Bytes)>)> {
        let (answer, answered) = oneshot::channel();
        let mut state = lock(&self.state);
        if self.ended.get().is_some() {
            return None;
        }
        state.last_id += 1;
        let id = state.last_id;
        let (caller, class) = (Caller::Future(answer), class_of(request.len()));
        state.calls.insert(id, OpenCall { caller, class, is_sent: false, _room: room });
        state.outbox.push(id, head, request, ());
        wake_writer(state);
        Some((id, answered))
    }

    /// Begins an ordered call. Its sink gets exactly one result, unless this fails or the call is withdrawn.
    pub(crate) fn begin(
        &self,
        id: u64,
        name: &str,
        request: Bytes,
        caller: Ordered,
    ) -> Result<(), CallErrorKind> {
        let mut state = lock(&self.state);
        if let Some((why, _)) = self.ended.get() {
            return Err(why.clone());
        }
        if *state.name != *name {
            state.name = name.into();
        }
        let head = FrameHead::Request { group: caller.group, name: state.name.clone() };
        let sequence = state.sequences.entry(caller.group).or_default();
        sequence.waiting.push_back((id, head, request, caller));
        // A runtime with several threads runs a woken task next. Under load, each call would get a write of its own.
        state.should_yield |= state.writer.is_some() && !state.calls.is_empty();
        wake_writer(state);
        Ok(())
    }

    pub(crate) fn has_unsent(&self, group: GroupId) -> bool {
        lock(&self.state).sequences.get(&group).is_some_and(|it| !it.is_empty())
    }

    /// Withdraws an ordered call unless it is sent. Returns whether it has done so. `cancels` also ends a call that is sent.
    pub(crate) fn withdraw(&self, id: u64, caller: &Ordered, cancels: bool) -> bool {
        let is_same =
            |it: &Ordered| it.token == caller.token && Arc::ptr_eq(&it.sink, &caller.sink);
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        let mut sequence = state.sequences.get_mut(&caller.group);
        let is_withdrawn = if let Some(Sequence { waiting, .. }) = &mut sequence
            && let Ok(at) = waiting.binary_search_by_key(&id, |it| it.0)
            && waiting.get(at).is_some_and(|it| is_same(&it.3))
        {
            waiting.remove(at).is_some()
        } else if let Some(call) = state.calls.get_mut(&id)
            && matches!(&call.caller, Caller::Ordered(it) if is_same(it))
            && (cancels || !call.is_sent)
        {
            if let Some(sequence) = sequence.filter(|_| !call.is_sent) {
                sequence.queued -= 1;
            }
            let class = call.class;
            !state.cancel(id, class)
        } else {
            return false;
        };
        wake_writer(guard);
        is_withdrawn
    }

    pub(crate) fn should_yield(&self) -> bool {
        take(&mut lock(&self.state).should_yield)
    }

    /// Lets the calls begin.
    pub(crate) fn open(&self, bytes_max: usize) {
        self.opened.get_or_init(|| (bytes_max, Windows::new(bytes_max)));
        self.heard();
        self.dialing.close();
    }

    pub(crate) fn heard(&self) {
        lock(&self.state).heard = Some(Instant::now());
    }

    /// Returns whether to use this link for a new call. It retires once the callee has been silent for `silence_max`.
    ///
    /// A call that is written to a broken connection may have run, so its caller cannot repeat it.
    pub(crate) fn takes_calls(&self, silence_max: Duration) -> bool {
        let mut state = lock(&self.state);
        state.is_retired |= state.heard.is_some_and(|heard| heard.elapsed() > silence_max);
        !state.is_retired && self.ended.get().is_none()
    }

    pub(crate) fn is_dialing(&self) -> bool {
        !self.dialing.is_closed()
    }

    /// Whether the link is being dialed, or has an open call.
    pub(crate) fn is_busy(&self) -> bool {
        self.is_dialing() || !lock(&self.state).is_idle()
    }

    /// Returns whether the link has retired and has no open call. It then ends, under the same lock that a new call needs.
    pub(crate) fn end_if_retired(&self) -> bool {
        let state = lock(&self.state);
        let is_done = state.is_retired && state.is_idle();
        if is_done {
            self.ended.get_or_init(|| (Replaced.into(), Instant::now()));
        }
        is_done
    }

    /// Encodes the next batch. If there is none, the next call wakes `writer`.
    pub(crate) fn encode(&self, out: &mut Vec<u8>, writer: &Waker) {
        let Some((bytes_max, windows)) = self.opened.get() else { return };
        let (mut guard, mut refused) = (lock(&self.state), Vec::new());
        let state = &mut *guard;
        loop {
            let before = out.len();
            state.advance(*bytes_max, windows, &mut refused);
            state.outbox.encode(out, |id| {
                let Some(call) = state.calls.get_mut(&id) else { return };
                call.is_sent = true;
                if let Caller::Ordered(caller) = &call.caller {
                    state.sequences.entry(caller.group).and_modify(|it| it.queued -= 1);
                }
            });
            if state.outbox.wants_spare_lanes {
                state.offer_spare_lanes();
            }
            if out.len() == before || out.len() >= BATCH_BYTES {
                break;
            }
        }
        if out.is_empty() {
            state.writer.get_or_insert_with(|| writer.clone());
        }
        drop(guard);
        for (caller, why) in refused {
            (caller.sink)(caller.token, Err((why, false)));
        }
    }

    /// Lets the callee send further answers beside a long one.
    pub(crate) fn offer_spare_lanes(&self) {
        lock(&self.state).offer_spare_lanes();
    }

    /// Ends the call that a frame of the callee answers.
    pub(crate) fn receive(&self, received: Arrived<()>) -> Result<(), NoFrame> {
        let (id, answer) = match received {
            Arrived::Nothing => return Ok(()),
            Arrived::Whole { id, head: FrameHead::Answer(status), body: Some((body, ())) } => {
                (id, Some((status, body)))
            }
            Arrived::Whole { .. } => {
                return Err(NoFrame::Invalid("the callee sent a request"));
            }
            Arrived::Cancel { id, .. } => (id, None),
        };
        let mut state = lock(&self.state);
        if id == KNOWS_SPARE && answer.is_none() && state.has_offered_spare_lanes {
            state.outbox.has_spare_lanes = true;
            return Ok(());
        }
        let is_expected = |call: &OpenCall| match answer {
            Some(_) => call.is_sent,
            None => matches!(call.caller, Caller::Gone),
        };
        if !state.calls.get(&id).is_some_and(is_expected) {
            return Err(NoFrame::Invalid("an answer belongs to no call"));
        }
        let caller = state.calls.remove(&id).map(|call| call.caller);
        // The callee takes no more ordered calls here once a newer connection has carried one.
        state.is_retired |= id & ORDERED != 0 && matches!(answer, Some((Status::Busy, _)));
        drop(state);
        match caller.zip(answer) {
            Some((Caller::Future(caller), answer)) => drop(caller.send(answer)),
            Some((Caller::Ordered(caller), (status, body))) => {
                let result = outcome(status, body, self.opened.get().map_or(0, |it| it.0));
                (caller.sink)(caller.token, result.map_err(|why| (why, has_run(status))));
            }
            Some((Caller::Gone, _)) | None => {}
        }
        Ok(())
    }

    /// Fails all calls. Only the first reason counts.
    pub(crate) fn end(&self, why: CallErrorKind) {
        let (why, _) = self.ended.get_or_init(|| (why, Instant::now()));
        self.dialing.close();
        self.opened.get().inspect(|(_, windows)| windows.close());
        // The outbox stays, because it tells each caller whether its request has left.
        let mut state = lock(&self.state);
        let (calls, sequences) = (take(&mut state.calls), take(&mut state.sequences));
        drop(state);
        let queued = calls.into_values().filter_map(|call| match call.caller {
            Caller::Ordered(caller) => Some((caller, call.is_sent)),
            Caller::Future(_) | Caller::Gone => None,
        });
        let waiting = sequences.into_values().flat_map(|it| it.waiting).map(|it| (it.3, false));
        for (caller, may_have_run) in queued.chain(waiting) {
            (caller.sink)(caller.token, Err((why.clone(), may_have_run)));
        }
    }

    /// Returns when the attempt to connect failed, if it did.
    pub(crate) fn refused_at(&self) -> Option<Instant> {
        match self.ended.get().filter(|_| self.opened.get().is_none())? {
            (CallErrorKind::Connection(error), _) if matches!(**error, Moved | Cut) => None,
            (_, at) => Some(*at),
        }
    }
}

impl fmt::Debug for CallLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallLink").field("ended", &self.ended).finish_non_exhaustive()
    }
}

impl LinkState {
    fn is_idle(&self) -> bool {
        self.calls.is_empty() && self.sequences.values().all(Sequence::is_empty)
    }

    /// Moves the ordered calls to the outbox that have room, and that can overtake no other.
    fn advance(
        &mut self,
        bytes_max: usize,
        windows: &Windows,
        refused: &mut Vec<(Ordered, CallErrorKind)>,
    ) {
        self.sequences.retain(|_, sequence| {
            while let Some((_, _, request, _)) = sequence.waiting.front() {
                if let Err(why) = check_length(request, bytes_max) {
                    refused.extend(sequence.waiting.pop_front().map(|it| (it.3, why)));
                    continue;
                }
                let class = class_of(request.len());
                let queued_max = if class > 0 || sequence.is_long { 1 } else { QUEUED_MAX };
                let room = (sequence.queued < queued_max).then(|| windows.try_take(request.len()));
                let Some(Some(room)) = room else { break };
                let Some((id, head, request, caller)) = sequence.waiting.pop_front() else { break };
                let caller = Caller::Ordered(caller);
                self.calls.insert(id, OpenCall { caller, class, is_sent: false, _room: room });
                self.outbox.push(id, head, request, ());
                (sequence.queued, sequence.is_long) = (sequence.queued + 1, class > 0);
            }
            !sequence.is_empty()
        });
    }

    /// Cancels a call that has reached the outbox. Returns whether its handler may run.
    fn cancel(&mut self, id: u64, class: usize) -> bool {
        let is_sent = self.calls.get(&id).is_some_and(|call| call.is_sent);
        let was_begun = if is_sent { None } else { self.outbox.remove(class, id) };
        if was_begun == Some(false) {
            self.calls.remove(&id);
        } else if let Some(call) = self.calls.get_mut(&id) {
            call.caller = Caller::Gone;
            self.outbox.cancel(id);
        }
        was_begun.is_none()
    }

    fn offer_spare_lanes(&mut self) {
        if !std::mem::replace(&mut self.has_offered_spare_lanes, true) {
            self.outbox.cancel(KNOWS_SPARE);
        }
    }
}

impl Sequence {
    fn is_empty(&self) -> bool {
        self.queued == 0 && self.waiting.is_empty()
    }
}

const fn has_run(status: Status) -> bool {
    !matches!(status, Status::NoHandler | Status::Busy)
}

pub(crate) fn check_length(request: &Bytes, bytes_max: usize) -> Result<(), CallErrorKind> {
    let (bytes, bytes_max) = (request.len() as u64, bytes_max as u64);
    match bytes <= bytes_max {
        true => Ok(()),
        false => Err(CallErrorKind::RequestTooLarge { bytes, bytes_max }),
    }
}

fn wake_writer(mut state: MutexGuard<'_, LinkState>) {
    let writer = state.writer.take();
    drop(state);
    writer.into_iter().for_each(Waker::wake);
}

/// A caller that waits for its answer. Dropping this cancels the call.
struct Waiting<'a> {
    link: &'a CallLink,
    id: u64,
    class: usize,
    may_have_run: &'a mut bool,
    is_answered: bool,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        if self.is_answered {
            return;
        }
        let mut state = lock(&self.link.state);
        *self.may_have_run = state.cancel(self.id, self.class);
        wake_writer(state);
    }
}
