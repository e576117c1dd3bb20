//! Keeps the writes of a node in their order, until each has reached a leader or has failed.
//!
//! While the line has a [`Target`], each new write goes there at once. After a refusal or an election it has none. New writes then wait,
//! and unsent writes are withdrawn. [`run`] waits briefly for refusals of the sent writes. It then sends all waiting writes in order.
//! A leader that has refused a write first gets only the oldest one, because it may begin to take writes at any time.
//!
//! A write that a later one may have overtaken is not sent again. It fails, and its caller learns that it is in no log.

use super::intake::{Owner, Request};
use super::{Failure, Local, NotWritten, PAUSE_MAX, PAUSE_MIN, Shared, Written};
use crate::error::{Error, ErrorKind};
use crate::mutex::lock;
use crate::wire::forwarded::WRITE;
use crate::wire::release::Release;
use bytes::Bytes;
use raftwire::transport::CallErrorKind;
use raftwire::{GroupId, MemberId};
use rustc_hash::FxHashMap;
use std::mem::replace;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

/// How long later writes wait for the answer to a sent write: twice the last latency, within these limits.
/// The wait has a limit because an old leader may never answer.
const GRACE_MIN: Duration = Duration::from_millis(20);
const GRACE_MAX: Duration = Duration::from_secs(1);

/// When the last write ends, the table of writes shrinks to this capacity.
const KEPT_WRITES_MAX: usize = 1024;

pub(super) struct Line<R: Release, T> {
    /// The writes that have not returned, by their numbers.
    writes: FxHashMap<u64, Write<R, T>>,
    last_number: u64,
    target: Option<Arc<Target<R>>>,
    /// The number of the last write that has ended, and may be in a log.
    taken: u64,
    /// The number of the last cancelled write that the intake may still pass to raft.
    orphan: Option<u64>,
    /// How many writes wait for a target.
    waiting: usize,
    /// The leader, the error and the time of the last failed attempt, until one succeeds.
    refusal: Option<(R::Id, Error, Instant)>,
    pause: Duration,
    latency: Duration,
}

/// A leader that takes writes. Each attempt after a failure has a new one.
pub(super) struct Target<R: Release> {
    pub(super) leader: R::Id,
    /// `None` for the raft of this node.
    route: Option<(MemberId, GroupId)>,
}

struct Write<R: Release, T> {
    command: Command<R::Command>,
    state: State<R, T>,
    /// The target and the time of the last attempt.
    attempt: Option<(Arc<Target<R>>, Instant)>,
    deadline: Instant,
    waker: Option<Waker>,
}

/// A command that has passed the check of its format.
pub(super) enum Command<C> {
    Plain(C),
    Encoded(Bytes),
}

enum State<R: Release, T> {
    Waiting,
    /// In the intake of this node.
    Queued,
    InRaft,
    /// The id of the call.
    Called(u64),
    Ended(Outcome<R, T>),
}

pub(super) enum Outcome<R: Release, T> {
    Written(R::LogId, T),
    /// The caller decodes the response, so that a long one delays no other.
    Answered(Arc<Target<R>>, R::LogId, Bytes),
    Failed(Error),
    /// The time has run out, and the command is in no log. The error is that of the last attempt.
    NotTaken(Option<Error>),
    /// The time has run out, and this leader may still commit the command.
    Unanswered(Arc<Target<R>>),
}

/// A copy of a command for the raft of this node, and its encoded length.
pub(super) type Checked<R> = (<R as Release>::Command, usize);

impl<R: Release, T> Line<R, T> {
    pub(super) fn new() -> Self {
        Self {
            writes: FxHashMap::default(),
            last_number: 0,
            target: None,
            taken: 0,
            orphan: None,
            waiting: 0,
            refusal: None,
            pause: PAUSE_MIN,
            latency: Duration::ZERO,
        }
    }

    /// Removes a write once it has ended.
    pub(super) fn poll(&mut self, number: u64, cx: &Context<'_>) -> Poll<Outcome<R, T>> {
        let is_open = |it: &&mut Write<R, T>| !matches!(it.state, State::Ended(_));
        if let Some(write) = self.writes.get_mut(&number).filter(is_open) {
            write.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(match self.remove(number) {
            Some(Write { state: State::Ended(outcome), .. }) => outcome,
            _ => Outcome::NotTaken(None),
        })
    }

    fn remove(&mut self, number: u64) -> Option<Write<R, T>> {
        let write = self.writes.remove(&number);
        if self.writes.is_empty() {
            self.writes.shrink_to(KEPT_WRITES_MAX);
        }
        write
    }

    /// Returns whether the intake may pass a write to raft. From then on, the write may be in the log.
    pub(super) fn claim(&mut self, number: u64, target: &Arc<Target<R>>, now: Instant) -> bool {
        let write = self.writes.get_mut(&number).filter(|write| {
            let is_current = write.attempt.as_ref().is_some_and(|it| Arc::ptr_eq(&it.0, target));
            is_current && matches!(write.state, State::Queued) && now < write.deadline
        });
        write.map(|write| write.state = State::InRaft).is_some()
    }

    pub(super) fn command(&self, number: u64) -> Option<&Command<R::Command>> {
        self.writes.get(&number).map(|write| &write.command)
    }

    fn set(&mut self, number: u64, state: State<R, T>) {
        let Some(write) = self.writes.get_mut(&number) else { return };
        self.waiting += usize::from(matches!(state, State::Waiting));
        if matches!(state, State::Ended(_)) {
            write.waker.take().into_iter().for_each(Waker::wake);
        }
        self.waiting -= usize::from(matches!(replace(&mut write.state, state), State::Waiting));
    }

    /// Returns the numbers of the writes whose state matches, oldest first.
    fn numbers(&self, is_wanted: impl Fn(&State<R, T>) -> bool) -> Vec<u64> {
        let mut numbers =
            Vec::from_iter(self.writes.iter().filter(|it| is_wanted(&it.1.state)).map(|it| *it.0));
        numbers.sort_unstable();
        numbers
    }

    fn fail_waiting(&mut self, error: &Error) {
        for number in self.numbers(State::is_waiting) {
            self.set(number, State::Ended(Outcome::Failed(error.clone())));
        }
    }

    /// Returns the earliest time at which the waiting writes may go to `leader`.
    fn due(&self, leader: &R::Id) -> Option<Instant> {
        let refused =
            self.refusal.as_ref().filter(|it| it.0 == *leader).map(|it| it.2 + self.pause);
        let waiting = self.writes.iter().filter(|it| it.1.state.is_waiting()).map(|it| it.0).min();
        let sent = self.writes.iter().filter(|it| it.1.state.is_under_way());
        let graces = sent.filter_map(|(number, write)| {
            // To keep the order, an older waiting write can be resent only after the leader has refused this write too.
            // The leader has just answered and is probably alive, so allow more time for its answer.
            let is_behind = waiting.is_some_and(|it| it < number);
            let grace =
                if is_behind { GRACE_MAX } else { (2 * self.latency).clamp(GRACE_MIN, GRACE_MAX) };
            Some(write.attempt.as_ref()?.1 + grace)
        });
        graces.max().max(refused)
    }
}

impl<R: Release, T> State<R, T> {
    const fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting)
    }

    const fn is_under_way(&self) -> bool {
        matches!(self, Self::Queued | Self::InRaft | Self::Called(_))
    }
}

impl<R: Release, T: Send + 'static> Shared<R, T> {
    /// Adds a write, and returns its number.
    ///
    /// If this also returns the command, the caller passes the command to raft itself. That saves a wake-up.
    pub(super) fn join(
        &self,
        command: Command<R::Command>,
        copy: Option<Checked<R>>,
        (now, deadline): (Instant, Instant),
    ) -> (u64, Option<R::Command>) {
        let line = &mut *lock(&self.line);
        let (leader, is_alone) = (self.local.current_leader(), line.writes.is_empty());
        self.seems_to_lead.store(leader.as_ref().is_some_and(|it| self.is_own(it)), Relaxed);
        line.target.take_if(|target| Some(&target.leader) != leader.as_ref());
        if is_alone {
            (line.refusal, line.pause) = (None, PAUSE_MIN);
            let (last, route) = (line.target.take(), leader.as_ref().map(|it| self.route(it)));
            if let (Some(leader), Some(Ok(route))) = (leader, route)
                && route.is_none_or(|(host, _)| !self.may_be_old(host))
            {
                let last = last.filter(|it| it.route == route);
                line.target = Some(last.unwrap_or_else(|| Arc::new(Target { leader, route })));
            }
        }
        (line.last_number, line.waiting) = (line.last_number + 1, line.waiting + 1);
        let write = Write { command, state: State::Waiting, attempt: None, deadline, waker: None };
        let number = line.last_number;
        let write = line.writes.entry(number).or_insert(write);
        let is_first = is_alone && line.orphan.is_none();
        let is_open = line.waiting == 1 && line.refusal.is_none();
        match (line.target.clone().filter(|_| is_open), copy) {
            (Some(target), Some((copy, _))) if is_first && target.route.is_none() => {
                write.attempt = Some((target, now));
                line.set(number, State::InRaft);
                return (number, Some(copy));
            }
            (Some(target), copy) => self.send(line, number, target, copy, now),
            (None, _) if line.waiting == 1 => self.wake(),
            (None, _) => {}
        }
        (number, None)
    }

    fn send(
        &self,
        line: &mut Line<R, T>,
        number: u64,
        target: Arc<Target<R>>,
        copy: Option<Checked<R>>,
        now: Instant,
    ) {
        let Some(write) = line.writes.get_mut(&number) else { return };
        write.attempt = Some((target.clone(), now));
        let (host, bytes_max) = (&self.link.host, self.link.host.call_bytes_max);
        let state = match (target.route, &write.command) {
            (None, Command::Encoded(bytes)) if bytes.len() > bytes_max => {
                let (bytes, bytes_max) = (bytes.len() as u64, bytes_max as u64);
                let kind = CallErrorKind::RequestTooLarge { bytes, bytes_max };
                Err(Failure::Final(Error::of_call(&target.leader, &kind, false)))
            }
            (None, _) => {
                let sent = self.intake.send(Request { owner: Owner::Own(number, target), copy });
                sent.map(|()| State::Queued).map_err(|_| Failure::Final(Error::stopped()))
            }
            (Some(route), Command::Encoded(bytes)) => host
                .transport
                .begin_ordered_call(route, WRITE, bytes.clone(), (&self.sink, number))
                .map(State::Called)
                .map_err(|it| self.call_failure(&target, (it, false))),
            (Some(_), Command::Plain(command)) => match self.encode(command) {
                Ok(bytes) => {
                    write.command = Command::Encoded(bytes);
                    return self.send(line, number, target, None, now);
                }
                Err(error) => Err(Failure::Final(error)),
            },
        };
        match state {
            Ok(state) => line.set(number, state),
            Err(failure) => self.end(line, number, |_| Err(failure)),
        }
    }

    fn call_failure(&self, target: &Target<R>, (kind, has_run): (CallErrorKind, bool)) -> Failure {
        let (host, inbox) = target.route.unwrap_or((self.link.host.id, self.link.group));
        let error = self.link.host.transport.call_error(host, WRITE, kind, has_run);
        if host == self.link.host.id && matches!(error.kind, CallErrorKind::UnknownPeer) {
            let reason = self.link.host.groups.forwarded(inbox).err();
            let reason = reason.as_deref().unwrap_or("its group has a newer network: use that one");
            return Failure::Passing(Error::unavailable(&target.leader, reason));
        }
        self.failure(&target.leader, &error, true)
    }

    /// Takes the result of a call.
    pub(super) fn called(&self, number: u64, result: Result<Bytes, (CallErrorKind, bool)>) {
        let line = &mut *lock(&self.line);
        let attempt = line.writes.get(&number).and_then(|it| it.attempt.as_ref());
        if let Some((_, began)) = attempt.filter(|_| result.is_ok()) {
            // One slow command or large response says little about the time that a refusal takes.
            line.latency = began.elapsed().min(2 * line.latency + GRACE_MIN);
        }
        self.end(line, number, |target| {
            let answer = result.map_err(|it| self.call_failure(target, it))?;
            let answer = Self::read_answer(&target.leader, answer, true)?;
            let (log_id, response) = self.link.codec.read_written(answer).map_err(|error| {
                Failure::Final(Error::failed(&target.leader, format!("invalid answer: {error}")))
            })?;
            Ok(Outcome::Answered(target.clone(), log_id, response))
        });
    }

    /// Takes the result of this node's raft.
    pub(super) fn written(&self, number: u64, written: Written<R::LogId, T>) {
        use {Failure::*, NotWritten::*};
        self.end(&mut lock(&self.line), number, |target| match written {
            Ok((log_id, response)) => Ok(Outcome::Written(log_id, response)),
            Err(Refused(why)) => Err(Passing(Error::unavailable(&target.leader, why))),
            Err(Invalid(why)) => Err(Final(Error::invalid(&target.leader, why))),
            Err(Unknown(why)) => Err(Final(Error::failed(&target.leader, why))),
        });
    }

    /// Ends the attempt of a write.
    fn end(
        &self,
        line: &mut Line<R, T>,
        number: u64,
        result: impl FnOnce(&Arc<Target<R>>) -> Result<Outcome<R, T>, Failure>,
    ) {
        let Some((target, _)) = line.writes.get(&number).and_then(|it| it.attempt.as_ref()) else {
            return;
        };
        let outcome = match result(target) {
            Ok(outcome) => {
                (line.taken, line.pause) = (line.taken.max(number), PAUSE_MIN);
                line.refusal.take_if(|_| line.target.is_some());
                line.orphan.take_if(|orphan| *orphan < number);
                State::Ended(outcome)
            }
            Err(Failure::Final(error)) => {
                line.taken = line.taken.max(if error.may_have_run() { number } else { 0 });
                State::Ended(Outcome::Failed(error))
            }
            Err(Failure::Passing(error)) if number < line.taken => {
                State::Ended(overtaken(Some(error)))
            }
            Err(Failure::Passing(error)) => {
                line.refusal = Some((target.leader.clone(), error, Instant::now()));
                line.target = None;
                State::Waiting
            }
        };
        line.set(number, outcome);
        if line.waiting > 0 {
            self.wake();
        }
    }

    /// Removes a write, whether or not it has ended. Afterwards it is not sent.
    pub(super) fn leave(&self, number: u64) -> Outcome<R, T> {
        let line = &mut *lock(&self.line);
        let Some(write) = line.remove(number) else { return Outcome::NotTaken(None) };
        let is_withdrawn = self.withdraw(number, &write, true);
        line.waiting -= usize::from(write.state.is_waiting());
        line.orphan = line.orphan.max(matches!(write.state, State::InRaft).then_some(number));
        match (write.state, write.attempt) {
            (State::Ended(outcome), _) => outcome,
            (State::InRaft | State::Called(_), Some((target, _))) if !is_withdrawn => {
                line.taken = line.taken.max(number);
                // After a refusal, the other writes wait for the answer to the oldest one. Its caller is also the first to give up.
                // So count that write as taken. Otherwise impatient callers could keep all writes waiting.
                if line.refusal.take_if(|_| line.target.is_some()).is_some() {
                    self.wake();
                }
                Outcome::Unanswered(target)
            }
            _ => Outcome::NotTaken(line.refusal.as_ref().map(|it| it.1.clone())),
        }
    }

    /// Returns whether an attempt was under way, and is now certain to reach no log.
    fn withdraw(&self, number: u64, write: &Write<R, T>, cancels: bool) -> bool {
        match (&write.state, write.attempt.as_ref().and_then(|it| it.0.route)) {
            (State::Called(id), Some(route)) => {
                self.link.host.transport.withdraw_call(route, *id, (&self.sink, number), cancels)
            }
            (state, _) => matches!(state, State::Queued),
        }
    }

    fn wake(&self) {
        let _ = self.wakes.try_send(());
    }

    fn route(&self, leader: &R::Id) -> Result<Option<(MemberId, GroupId)>, Failure> {
        if self.answers_for(leader) {
            return Ok(None);
        }
        self.reach(leader).map(|route| Some((route.host, route.inbox)))
    }

    /// Withdraws the unsent writes if no leader takes them now. Returns the time at which to send the waiting writes, if any.
    fn gather(&self, leader: Option<&R::Id>, has_stopped: bool) -> Option<Instant> {
        let line = &mut *lock(&self.line);
        line.target.take_if(|target| Some(&target.leader) != leader);
        let unsent = line.target.is_none().then(|| line.numbers(State::is_under_way));
        // Withdraw the newest write first. Otherwise it could be sent after an older write was withdrawn.
        for number in unsent.into_iter().flatten().rev() {
            if line.writes.get(&number).is_some_and(|it| self.withdraw(number, it, false)) {
                line.set(number, State::Waiting);
            }
        }
        if has_stopped {
            line.fail_waiting(&Error::stopped());
        }
        leader.filter(|_| line.waiting > 0).map(|it| line.due(it).unwrap_or_else(Instant::now))
    }

    /// Makes `leader` the target, and sends it the waiting writes.
    fn resume(&self, leader: R::Id) {
        let (line, now) = (&mut *lock(&self.line), Instant::now());
        if line.waiting == 0 || self.local.current_leader().as_ref() != Some(&leader) {
            return;
        }
        let sent = line.numbers(State::is_under_way).pop();
        // The leader would have refused the oldest write by now. Do not wait for its commit or response, which may take much longer.
        let is_taken = line.target.is_some() && sent.is_some();
        line.refusal.take_if(|it| is_taken || it.0 != leader);
        let pause = if line.refusal.is_some() { line.pause } else { Duration::ZERO };
        line.pause = (2 * pause).clamp(PAUSE_MIN, PAUSE_MAX);
        let target = match self.route(&leader) {
            Ok(route) => Arc::new(Target { leader, route }),
            Err(Failure::Final(error)) => return line.fail_waiting(&error),
            Err(Failure::Passing(error)) => return line.refusal = Some((leader, error, now)),
        };
        line.target = Some(target.clone());
        for number in line.numbers(State::is_waiting) {
            let Some(write) = line.writes.get(&number).filter(|_| line.target.is_some()) else {
                break;
            };
            let error = || line.refusal.as_ref().map(|it| it.1.clone());
            // A further attempt would time out at once. The caller would then not know whether the command is applied.
            let margin = if write.attempt.is_some() { pause } else { Duration::ZERO };
            if write.deadline <= now + margin {
                line.set(number, State::Ended(Outcome::NotTaken(error())));
            } else if number < line.taken.max(sent.unwrap_or(0)) {
                line.set(number, State::Ended(overtaken(error())));
            } else {
                self.send(line, number, target.clone(), None, now);
                if line.refusal.is_some() {
                    break;
                }
            }
        }
    }
}

fn overtaken<R: Release, T>(error: Option<Error>) -> Outcome<R, T> {
    let reason = "the command is not sent again, because a later write may have overtaken it";
    let cause = error.map(|it| format!(". Its attempt has failed at {it}")).unwrap_or_default();
    Outcome::Failed(Error::local(ErrorKind::Unavailable, reason).followed_by(&cause))
}

/// Finds the next leader for the waiting writes after each refusal or election. Ends when the forwarder is dropped.
pub(super) async fn run<R: Release, T: Send + 'static>(
    shared: Weak<Shared<R, T>>,
    local: Arc<dyn Local<R, T>>,
    mut wakes: mpsc::Receiver<()>,
) {
    let (mut leader, mut due, mut has_stopped) = (None, None, false);
    loop {
        tokio::select! {
            biased;
            wake = wakes.recv() => if wake.is_none() { return },
            next = async { local.leader(leader.as_ref()).await }, if !has_stopped => has_stopped = next.is_none(),
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
        }
        let Some(shared) = shared.upgrade() else { return };
        leader = local.current_leader();
        due = shared.gather(leader.as_ref(), has_stopped);
        if let Some(leader) = leader.clone().filter(|_| due.is_some_and(|it| it <= Instant::now()))
        {
            shared.detect_old(&leader).await;
            shared.resume(leader);
            shared.wake();
        }
    }
}
