//! The calls on one connection to a peer. The callers share them with the task of the connection.
//!
//! `call_tasks/caller.rs` has that task and its socket.
//!
//! The *ordered* calls of a group arrive in the order in which they began. They wait in a [`Sequence`] for the connection, for
//! room, and for the last piece of an earlier one. They have no future, so the sink of an [`OrderedCaller`] takes their results.

use super::frame::{FrameHead, KNOWS_SPARE, Status, class_of};
use super::handlers::outcome;
use super::inbox::detach;
use super::ordered::{Ordered, OrderedCaller, deliver};
use super::outbox::{BATCH_BYTES, Outbox};
use super::room::{FreedRoom, Windows};
use crate::GroupId;
use crate::transport::ConnectionError::{Cut, Moved, Replaced};
use crate::transport::{CallErrorKind, lock};
use bytes::Bytes;
use rustc_hash::FxHashMap;
use std::collections::hash_map::Entry;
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

/// The ids of ordered calls have this bit.
const ORDERED: u64 = 1 << 63;

/// A call's id and its answer. The answer is `None` if the callee has confirmed a cancellation.
pub(crate) type Ending = (u64, Option<(Status, Bytes)>);

pub(crate) struct CallLink {
    /// The limit of both members, and the callee's room. Set once the connection is open.
    opened: OnceLock<(usize, Windows)>,
    /// Has no permits. It is closed once the connection has opened or failed.
    dialing: Semaphore,
    /// Why and when the connection ended.
    ended: OnceLock<(CallErrorKind, Instant)>,
    /// If the callee is silent for this long, new calls use another connection.
    silence_max: Duration,
    state: Mutex<LinkState>,
}

#[derive(Default)]
struct LinkState {
    outbox: Outbox<()>,
    calls: FxHashMap<u64, OpenCall>,
    sequences: BTreeMap<GroupId, Sequence>,
    last_id: u64,
    /// Whether the task should let other tasks add their calls before it writes.
    should_yield: bool,
    has_offered_spare_lanes: bool,
    /// Wakes the task, if it has found nothing to write.
    writer: Option<Waker>,
    /// The time at which `silence_max` runs out. `None` until the connection is open.
    retires: Option<Instant>,
    /// New calls take another connection.
    is_retired: bool,
}

/// A call that is queued, or that the callee has not ended. A canceled call keeps its room until then.
struct OpenCall {
    caller: Caller,
    class: usize,
    /// The last piece of the request was encoded, so the handler may run.
    is_sent: bool,
    room: OwnedSemaphorePermit,
}

enum Caller {
    Future(oneshot::Sender<(Status, Bytes)>),
    Ordered(Ordered),
    Gone,
}

/// A buffer that [`CallLink::receive`] reuses for answers, to avoid an allocation.
#[derive(Default)]
pub(crate) struct Answered(Vec<(Caller, Status, Bytes)>);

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
    pub(crate) fn new(silence_max: Duration) -> Self {
        let (opened, ended) = (OnceLock::new(), OnceLock::new());
        Self { opened, dialing: Semaphore::new(0), ended, silence_max, state: Mutex::default() }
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
        state.calls.insert(id, OpenCall { caller, class, is_sent: false, room });
        state.outbox.push(id, head, request, ());
        wake_writer(state);
        Some((id, answered))
    }

    /// Begins an ordered call, and returns its id. Its sink gets exactly one result, unless this fails or the call is withdrawn.
    ///
    /// If `now` is given, this method also fails if the callee has been silent for too long.
    pub(crate) fn begin(
        &self,
        caller: &OrderedCaller,
        (group, token): (GroupId, u64),
        request: &Bytes,
        now: Option<Instant>,
    ) -> Result<u64, CallErrorKind> {
        let mut state = lock(&self.state);
        if let Some((why, _)) = self.ended.get() {
            return Err(why.clone());
        }
        if now.is_some_and(|now| state.has_retired(now)) {
            return Err(Replaced.into());
        }
        state.last_id += 1;
        let id = ORDERED | state.last_id;
        let head = FrameHead::Request { group, name: caller.name.clone() };
        let caller = Ordered { group, sink: caller.sink.clone(), token };
        let sequence = state.sequences.entry(group).or_default();
        sequence.waiting.push_back((id, head, request.clone(), caller));
        // A runtime with several threads runs a woken task next. Under load, each call would get a write of its own.
        state.should_yield |= state.writer.is_some() && !state.calls.is_empty();
        wake_writer(state);
        Ok(id)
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
        lock(&self.state).retires = Instant::now().checked_add(self.silence_max);
    }

    /// Returns whether to use this link for a new call.
    ///
    /// A call that is written to a broken connection may have run, so its caller cannot repeat it.
    pub(crate) fn takes_calls(&self) -> bool {
        !lock(&self.state).has_retired(Instant::now()) && self.ended.get().is_none()
    }

    /// Lets new calls take another connection.
    pub(crate) fn retire(&self) {
        lock(&self.state).is_retired = true;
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
        deliver(refused.into_iter().map(|(caller, why)| (caller, Err((why, false)))));
    }

    /// Lets the callee send further answers beside a long one.
    pub(crate) fn offer_spare_lanes(&self) {
        lock(&self.state).offer_spare_lanes();
    }

    /// Passes the callee's answers to their callers. Stops and returns false at an answer with an unexpected id.
    pub(crate) fn receive(&self, endings: &mut Vec<Ending>, answered: &mut Answered) -> bool {
        let (mut state, mut freed) = (lock(&self.state), FreedRoom::default());
        let are_valid = endings.drain(..).all(|it| state.end_call(it, &mut freed, answered));
        drop((freed, state));
        let bytes_max = self.opened.get().map_or(0, |it| it.0);
        deliver(answered.0.drain(..).filter_map(|(caller, status, body)| match caller {
            Caller::Ordered(caller) => {
                Some((caller, outcome(status, body, bytes_max).map_err(|it| (it, has_run(status)))))
            }
            Caller::Future(caller) => {
                drop(caller.send((status, body)));
                None
            }
            Caller::Gone => None,
        }));
        are_valid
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
        deliver(
            queued.chain(waiting).map(|(caller, is_sent)| (caller, Err((why.clone(), is_sent)))),
        );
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

    fn has_retired(&mut self, now: Instant) -> bool {
        self.is_retired |= self.retires.is_some_and(|at| at < now);
        self.is_retired
    }

    /// Removes an answered or canceled call. Returns false if no open call expects this frame.
    fn end_call(
        &mut self,
        (id, answer): Ending,
        freed: &mut FreedRoom,
        all: &mut Answered,
    ) -> bool {
        if id == KNOWS_SPARE && answer.is_none() && self.has_offered_spare_lanes {
            self.outbox.has_spare_lanes = true;
            return true;
        }
        let Entry::Occupied(call) = self.calls.entry(id) else { return false };
        let is_expected = match answer {
            Some(_) => call.get().is_sent,
            None => matches!(call.get().caller, Caller::Gone),
        };
        if is_expected {
            let OpenCall { caller, room, .. } = call.remove();
            freed.add(room);
            // The callee takes no more ordered calls here once a newer connection has carried one.
            self.is_retired |= id & ORDERED != 0 && matches!(answer, Some((Status::Busy, _)));
            all.0.extend(answer.map(|(status, body)| (caller, status, body)));
        }
        is_expected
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
                self.calls.insert(id, OpenCall { caller, class, is_sent: false, room });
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
