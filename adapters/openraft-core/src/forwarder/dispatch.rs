//! Keeps the writes of a node in their order, until each has reached a leader or has failed.
//!
//! While the [`WriteOrder`] has a [`WriteTarget`], each new write goes there at once. After a refusal or an election it has none. New writes then wait,
//! and unsent writes are withdrawn. [`run`] waits briefly for refusals of the sent writes. It then sends all waiting writes in order.
//! A leader that has refused a write first gets only the oldest one, because it may begin to take writes at any time.
//!
//! A write that a later one may have overtaken is not sent again. It fails, and its caller learns that it is in no log.

use super::local_raft::{LocalRaft, NotWritten, Written};
use super::order::{
    Checked, Command, GRACE_MIN, Outcome, PAUSE_MAX, PAUSE_MIN, State, Write, WriteOrder,
    WriteTarget,
};
use super::shared::{Failure, Owner, Request, Shared, catch_panic};
use crate::error::{Error, ErrorKind};
use crate::mutex::lock;
use crate::wire::forwarded::WRITE;
use crate::wire::release::Release;
use raftwire::transport::CallErrorKind;
use raftwire::transport::internal::{CallResult, OrderedCaller};
use raftwire::{GroupId, MemberId};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

impl<R: Release> Shared<R> {
    /// Adds a write, and returns its number. `waker` is woken when the write ends.
    ///
    /// If this also returns the command, the caller passes the command to raft itself. That saves a wake-up.
    pub(super) fn join(
        &self,
        command: Command<R::Command>,
        copy: Option<Checked<R>>,
        (now, deadline): (Instant, Instant),
        waker: Waker,
    ) -> (u64, Option<R::Command>) {
        let order = &mut *lock(&self.order);
        let (leader, is_alone) = (self.raft.current_leader(), order.writes.is_empty());
        self.was_leader.store(leader.as_ref().is_some_and(|it| self.is_own(it)), Relaxed);
        order.target.take_if(|target| Some(&target.leader) != leader.as_ref());
        if is_alone {
            (order.refusal, order.pause) = (None, PAUSE_MIN);
            let (last, route) = (order.target.take(), leader.as_ref().map(|it| self.route(it)));
            if let (Some(leader), Some(Ok(route))) = (leader, route)
                && route.is_none_or(|(host, _)| !self.may_be_old(host))
            {
                let last = last.filter(|it| it.route == route);
                order.target =
                    Some(last.unwrap_or_else(|| Arc::new(WriteTarget { leader, route })));
            }
        }
        (order.last_number, order.waiting) = (order.last_number + 1, order.waiting + 1);
        if order.first_unsorted.is_none_or(|first| deadline < first) {
            order.first_unsorted = Some(deadline);
            self.has_earlier_deadline.notify_one();
        }
        let waker = Some(waker);
        let write =
            Write { command, state: State::Waiting, attempt: None, attempts: 0, deadline, waker };
        let number = order.last_number;
        let write = order.writes.entry(number).or_insert(write);
        let is_first = is_alone && order.cancelled_in_raft.is_none();
        let is_open = order.waiting == 1 && order.refusal.is_none();
        match (order.target.clone().filter(|_| is_open), copy) {
            _ if order.has_stopped => order.fail_waiting(&Error::stopped()),
            (Some(target), Some((copy, _))) if is_first && target.route.is_none() => {
                write.attempt = Some((target, now));
                order.set(number, State::InRaft);
                return (number, Some(copy));
            }
            (Some(target), copy) => self.send(order, number, target, copy, now),
            (None, _) if order.waiting == 1 => self.wake(),
            (None, _) => {}
        }
        (number, None)
    }

    fn send(
        &self,
        order: &mut WriteOrder<R>,
        number: u64,
        target: Arc<WriteTarget<R>>,
        copy: Option<Checked<R>>,
        now: Instant,
    ) {
        let Some(write) = order.writes.get_mut(&number) else { return };
        let (target, _) = &*write.attempt.insert((target, now));
        let (host, bytes_max) = (&self.local.host, self.local.host.call_bytes_max);
        let state = match (target.route, &write.command) {
            (None, Command::Encoded(bytes)) if bytes.len() > bytes_max => {
                let (bytes, bytes_max) = (bytes.len() as u64, bytes_max as u64);
                let kind = CallErrorKind::RequestTooLarge { bytes, bytes_max };
                Err(Failure::Final(Error::of_call(&target.leader, &kind, false)))
            }
            (None, command) => {
                let length = match (command, &copy) {
                    (Command::Encoded(bytes), _) => bytes.len(),
                    (Command::Plain(_), copy) => copy.as_ref().map_or(usize::MAX, |it| it.1),
                };
                write.attempts = write.attempts.wrapping_add(1);
                let owner = Owner::Own(number, write.attempts);
                let is_queued = self.intake.add([Request { owner, copy, length }]);
                is_queued.then_some(State::Queued).ok_or_else(|| Failure::Final(Error::stopped()))
            }
            (Some(route), Command::Encoded(bytes)) => host
                .transport
                .begin_ordered_call(&mut order.caller, route, bytes, number, now)
                .map(State::Called)
                .map_err(|it| self.call_failure(target, (it, false))),
            (Some(_), Command::Plain(command)) => match catch_panic(|| Ok(self.encode(command)?)) {
                Ok(bytes) => {
                    let target = target.clone();
                    write.command = Command::Encoded(bytes);
                    return self.send(order, number, target, None, now);
                }
                Err(error) => Err(Failure::Final(Error::local(ErrorKind::Invalid, error))),
            },
        };
        match state {
            Ok(state) => order.set(number, state),
            Err(failure) => self.end(order, number, |_| Err(failure)),
        }
    }

    fn call_failure(
        &self,
        target: &WriteTarget<R>,
        (kind, has_run): (CallErrorKind, bool),
    ) -> Failure {
        let (host, inbox) = target.route.unwrap_or((self.local.host.id, self.local.group));
        let error = self.local.host.transport.call_error(host, WRITE, kind, has_run);
        if host == self.local.host.id && matches!(error.kind, CallErrorKind::UnknownPeer) {
            let reason = self.local.host.groups.forwarded(inbox).err();
            let reason = reason.as_deref().unwrap_or("its group has a newer network: use that one");
            return Failure::Retryable(Error::unavailable(&target.leader, reason));
        }
        self.failure(&target.leader, &error, true)
    }

    /// Takes the results of calls.
    pub(super) fn called(&self, results: impl Iterator<Item = CallResult>) {
        let (order, now) = (&mut *lock(&self.order), Instant::now());
        for (number, result) in results {
            let attempt = order.writes.get(&number).and_then(|it| it.attempt.as_ref());
            if let Some((_, began)) = attempt.filter(|_| result.is_ok()) {
                // One slow command or large response says little about the time that a refusal takes.
                order.latency = (now - *began).min(2 * order.latency + GRACE_MIN);
            }
            self.end(order, number, |target| {
                let answer = result.map_err(|it| self.call_failure(target, it))?;
                let answer = Self::read_answer(&target.leader, answer, true)?;
                let (log_id, response) = self.local.codec.read_written(answer).map_err(|it| {
                    Failure::Final(Error::failed(&target.leader, format!("invalid answer: {it}")))
                })?;
                Ok(Outcome::Answered(target.clone(), log_id, response))
            });
        }
    }

    /// Takes the results of this node's raft, each with the number of its write.
    pub(super) fn written(&self, results: impl Iterator<Item = (u64, Written<R>)>) {
        let order = &mut *lock(&self.order);
        results.for_each(|(number, written)| self.end_own(order, number, written));
    }

    /// Takes the result of a write that its caller has passed to raft itself.
    pub(super) fn written_alone(&self, number: u64, written: Written<R>) {
        let order = &mut *lock(&self.order);
        let Some(write) = order.writes.get_mut(&number) else { return };
        // The write's own task calls this method, so do not wake that task.
        write.waker = None;
        match (written, &mut write.state) {
            // The write succeeded, but its future was polled only after the deadline. Report the success.
            (Ok((log_id, response)), State::Ended(outcome)) => {
                *outcome = Outcome::Written(log_id, response);
            }
            (written, _) => self.end_own(order, number, written),
        }
    }

    fn end_own(&self, order: &mut WriteOrder<R>, number: u64, written: Written<R>) {
        use {Failure::*, NotWritten::*};
        self.end(order, number, |target| match written {
            Ok((log_id, response)) => Ok(Outcome::Written(log_id, response)),
            Err(Refused(why)) => Err(Retryable(Error::unavailable(&target.leader, why))),
            Err(Invalid(why)) => Err(Final(Error::invalid(&target.leader, why))),
            Err(Unknown(why)) => Err(Final(Error::failed(&target.leader, why))),
        });
    }

    /// Ends the attempt of a write.
    fn end(
        &self,
        order: &mut WriteOrder<R>,
        number: u64,
        result: impl FnOnce(&Arc<WriteTarget<R>>) -> Result<Outcome<R>, Failure>,
    ) {
        let Some((target, _)) = order.writes.get(&number).and_then(|it| it.attempt.as_ref()) else {
            return;
        };
        let outcome = match result(target) {
            Ok(outcome) => {
                (order.taken, order.pause) = (order.taken.max(number), PAUSE_MIN);
                order.refusal.take_if(|_| order.target.is_some());
                order.cancelled_in_raft.take_if(|cancelled_in_raft| *cancelled_in_raft < number);
                State::Ended(outcome)
            }
            Err(Failure::Final(error)) => {
                order.taken = order.taken.max(if error.may_have_run() { number } else { 0 });
                State::Ended(Outcome::Failed(error))
            }
            Err(Failure::Retryable(error)) if number < order.taken => {
                State::Ended(overtaken(Some(error)))
            }
            Err(Failure::Retryable(error)) => {
                order.refusal = Some((target.leader.clone(), error, Instant::now()));
                order.target = None;
                State::Waiting
            }
        };
        order.set(number, outcome);
        if order.waiting > 0 {
            self.wake();
        }
    }

    /// Removes a write whose caller has gone. Afterwards it is not sent.
    pub(super) fn leave(&self, number: u64) {
        let mut order = lock(&self.order);
        order.writes.entry(number).and_modify(|write| write.waker = None);
        self.give_up(&mut order, number);
        let write = order.remove(number);
        // Release the lock first, because dropping the command runs the application's code.
        drop((order, write));
    }

    /// Fails an unfinished write. The write is not sent afterwards, and a late result is ignored.
    pub(super) fn give_up(&self, order: &mut WriteOrder<R>, number: u64) {
        let Some(write) = order.writes.get_mut(&number) else { return };
        let is_withdrawn = self.withdraw(&order.caller, number, write, true);
        order.cancelled_in_raft =
            order.cancelled_in_raft.max(matches!(write.state, State::InRaft).then_some(number));
        let outcome = match (&write.state, write.attempt.take()) {
            (State::Ended(_), _) => return,
            (State::InRaft | State::Called(_), Some((target, _))) if !is_withdrawn => {
                order.taken = order.taken.max(number);
                // After a refusal, the other writes wait for the answer to the oldest one. Its caller is also the first to give up.
                // So count that write as taken. Otherwise impatient callers could keep all writes waiting.
                if order.refusal.take_if(|_| order.target.is_some()).is_some() {
                    self.wake();
                }
                match order.has_stopped {
                    true => Outcome::Failed(Error::failed(&target.leader, "this host has stopped")),
                    false => Outcome::Unanswered(target),
                }
            }
            _ if order.has_stopped => Outcome::Failed(Error::stopped()),
            _ => Outcome::NotTaken(order.refusal.as_ref().map(|it| it.1.clone())),
        };
        order.set(number, State::Ended(outcome));
    }

    /// Fails all unfinished writes, and makes new writes fail at once.
    pub(super) fn stop(&self) {
        let order = &mut *lock(&self.order);
        order.has_stopped = true;
        // Start with the newest write. Otherwise it could be sent after an older write was withdrawn.
        order.numbers(|_| true).into_iter().rev().for_each(|number| self.give_up(order, number));
    }

    /// Returns whether an attempt was under way, and is now certain to reach no log.
    fn withdraw(
        &self,
        caller: &OrderedCaller,
        number: u64,
        write: &Write<R>,
        cancels: bool,
    ) -> bool {
        match (&write.state, write.attempt.as_ref().and_then(|it| it.0.route)) {
            (State::Called(id), Some(route)) => {
                self.local.host.transport.withdraw_call(caller, route, (*id, number), cancels)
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
    fn withdraw_unsent(&self, leader: Option<&R::Id>, has_stopped: bool) -> Option<Instant> {
        let order = &mut *lock(&self.order);
        order.target.take_if(|target| Some(&target.leader) != leader);
        let unsent = order.target.is_none().then(|| order.numbers(State::is_under_way));
        // Withdraw the newest write first. Otherwise it could be sent after an older write was withdrawn.
        for number in unsent.into_iter().flatten().rev() {
            let write = order.writes.get(&number);
            if write.is_some_and(|it| self.withdraw(&order.caller, number, it, false)) {
                order.set(number, State::Waiting);
            }
        }
        if has_stopped {
            order.fail_waiting(&Error::stopped());
        }
        leader.filter(|_| order.waiting > 0).map(|it| order.due(it).unwrap_or_else(Instant::now))
    }

    /// Makes `leader` the target, and sends it the waiting writes.
    fn resume(&self, leader: R::Id) {
        let (order, now) = (&mut *lock(&self.order), Instant::now());
        if order.waiting == 0 || self.raft.current_leader().as_ref() != Some(&leader) {
            return;
        }
        let sent = order.numbers(State::is_under_way).pop();
        // The leader would have refused the oldest write by now. Do not wait for its commit or response, which may take much longer.
        let is_taken = order.target.is_some() && sent.is_some();
        order.refusal.take_if(|it| is_taken || it.0 != leader);
        let pause = if order.refusal.is_some() { order.pause } else { Duration::ZERO };
        order.pause = (2 * pause).clamp(PAUSE_MIN, PAUSE_MAX);
        let target = match self.route(&leader) {
            Ok(route) => Arc::new(WriteTarget { leader, route }),
            Err(Failure::Final(error)) => return order.fail_waiting(&error),
            Err(Failure::Retryable(error)) => return order.refusal = Some((leader, error, now)),
        };
        order.target = Some(target.clone());
        for number in order.numbers(State::is_waiting) {
            let Some(write) = order.writes.get(&number).filter(|_| order.target.is_some()) else {
                break;
            };
            let error = || order.refusal.as_ref().map(|it| it.1.clone());
            // A further attempt would time out at once. The caller would then not know whether the command is applied.
            let margin = if write.attempt.is_some() { pause } else { Duration::ZERO };
            if write.deadline <= now + margin {
                order.set(number, State::Ended(Outcome::NotTaken(error())));
            } else if number < order.taken.max(sent.unwrap_or(0)) {
                order.set(number, State::Ended(overtaken(error())));
            } else {
                self.send(order, number, target.clone(), None, now);
                if order.refusal.is_some() {
                    break;
                }
            }
        }
    }
}

fn overtaken<R: Release>(error: Option<Error>) -> Outcome<R> {
    let reason = "the command is not sent again, because a later write may have overtaken it";
    let cause = error.map(|it| format!(". Its attempt has failed at {it}")).unwrap_or_default();
    Outcome::Failed(Error::local(ErrorKind::Unavailable, reason).followed_by(&cause))
}

/// Finds the next leader for the waiting writes after each refusal or election. Ends when the forwarder is dropped.
pub(super) async fn run<R: Release>(
    shared: Weak<Shared<R>>,
    raft: Arc<dyn LocalRaft<R>>,
    mut wakes: mpsc::Receiver<()>,
) {
    let (mut leader, mut due, mut has_stopped) = (None, None, false);
    loop {
        tokio::select! {
            biased;
            wake = wakes.recv() => if wake.is_none() { return },
            next = async { raft.leader(leader.as_ref()).await }, if !has_stopped => has_stopped = next.is_none(),
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
        }
        let Some(shared) = shared.upgrade() else { return };
        leader = raft.current_leader();
        due = shared.withdraw_unsent(leader.as_ref(), has_stopped);
        if let Some(leader) = leader.clone().filter(|_| due.is_some_and(|it| it <= Instant::now()))
        {
            shared.detect_old(&leader).await;
            shared.resume(leader);
            shared.wake();
        }
    }
}
