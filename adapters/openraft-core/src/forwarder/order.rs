//! The writes of a node that have not returned, in their order. The module `dispatch` sends them.

use crate::error::Error;
use crate::wire::release::{AppTypes, Release};
use bytes::Bytes;
use raftwire::transport::internal::OrderedCaller;
use raftwire::{GroupId, MemberId};
use rustc_hash::FxHashMap;
use std::mem::replace;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::Instant;

/// The pause before the next attempt at the same leader doubles within these limits.
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(2);
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(50);

/// How long later writes wait for the answer to a sent write: twice the last latency, within these limits.
/// The wait has a limit because an old leader may never answer.
pub(super) const GRACE_MIN: Duration = Duration::from_millis(20);
const GRACE_MAX: Duration = Duration::from_secs(1);

/// When the last write ends, the table of writes shrinks to this capacity.
const KEPT_WRITES_MAX: usize = 1024;

pub(super) struct WriteOrder<R: Release> {
    /// The writes that have not returned, by their numbers.
    pub(super) writes: FxHashMap<u64, Write<R>>,
    pub(super) last_number: u64,
    pub(super) target: Option<Arc<WriteTarget<R>>>,
    /// The number of the last write that has ended, and may be in a log.
    pub(super) taken: u64,
    /// The number of the last cancelled write that the intake may still pass to raft.
    pub(super) cancelled_in_raft: Option<u64>,
    /// How many writes wait for a target.
    pub(super) waiting: usize,
    /// The leader, the error and the time of the last failed attempt, until one succeeds.
    pub(super) refusal: Option<(R::Id, Error, Instant)>,
    pub(super) pause: Duration,
    pub(super) latency: Duration,
    /// The earliest deadline among the writes that were added since the module `deadlines` last sorted them.
    pub(super) first_unsorted: Option<Instant>,
    /// Whether the host's runtime has ended.
    pub(super) has_stopped: bool,
    /// Makes the calls that carry writes.
    pub(super) caller: OrderedCaller,
}

/// A leader that takes writes.
pub(super) struct WriteTarget<R: Release> {
    pub(super) leader: R::Id,
    /// `None` for the raft of this node.
    pub(super) route: Option<(MemberId, GroupId)>,
}

pub(super) struct Write<R: Release> {
    pub(super) command: Command<R::Command>,
    pub(super) state: State<R>,
    /// The target and the time of the last attempt.
    pub(super) attempt: Option<(Arc<WriteTarget<R>>, Instant)>,
    /// How often the write was passed to the intake of this node.
    pub(super) attempts: u32,
    pub(super) deadline: Instant,
    pub(super) waker: Option<Waker>,
}

/// A command that has passed the check of its format.
pub(super) enum Command<C> {
    Plain(C),
    Encoded(Bytes),
}

pub(super) enum State<R: Release> {
    Waiting,
    /// In the intake of this node.
    Queued,
    InRaft,
    /// The id of the call.
    Called(u64),
    Ended(Outcome<R>),
}

pub(super) enum Outcome<R: Release> {
    Written(R::LogId, R::Response),
    /// The caller decodes the response, so that a long one delays no other.
    Answered(Arc<WriteTarget<R>>, R::LogId, Bytes),
    Failed(Error),
    /// The time has run out, and the command is in no log. The error is that of the last attempt.
    NotTaken(Option<Error>),
    /// The time has run out, and this leader may still commit the command.
    Unanswered(Arc<WriteTarget<R>>),
}

/// A copy of a command for the raft of this node, and its encoded length.
pub(super) type Checked<R> = (<R as AppTypes>::Command, usize);

impl<R: Release> WriteOrder<R> {
    pub(super) fn new(caller: OrderedCaller) -> Self {
        Self {
            writes: FxHashMap::default(),
            last_number: 0,
            target: None,
            taken: 0,
            cancelled_in_raft: None,
            waiting: 0,
            refusal: None,
            pause: PAUSE_MIN,
            latency: Duration::ZERO,
            first_unsorted: None,
            has_stopped: false,
            caller,
        }
    }

    /// Removes a write once it has ended.
    pub(super) fn poll(&mut self, number: u64, cx: &Context<'_>) -> Poll<Outcome<R>> {
        let is_open = |it: &&mut Write<R>| !matches!(it.state, State::Ended(_));
        if let Some(write) = self.writes.get_mut(&number).filter(is_open) {
            write.waker.get_or_insert_with(|| cx.waker().clone()).clone_from(cx.waker());
            return Poll::Pending;
        }
        Poll::Ready(match self.remove(number) {
            Some(Write { state: State::Ended(outcome), .. }) => outcome,
            _ => Outcome::NotTaken(None),
        })
    }

    pub(super) fn remove(&mut self, number: u64) -> Option<Write<R>> {
        let write = self.writes.remove(&number);
        if self.writes.is_empty() {
            self.writes.shrink_to(KEPT_WRITES_MAX);
        }
        write
    }

    /// Returns whether the intake may pass a write to raft. From then on, the write may be in the log.
    pub(super) fn claim(&mut self, number: u64, attempt: u32, now: Instant) -> bool {
        let write = self.writes.get_mut(&number).filter(|write| {
            write.attempts == attempt
                && matches!(write.state, State::Queued)
                && now < write.deadline
        });
        write.map(|write| write.state = State::InRaft).is_some()
    }

    pub(super) fn command(&self, number: u64) -> Option<&Command<R::Command>> {
        self.writes.get(&number).map(|write| &write.command)
    }

    pub(super) fn set(&mut self, number: u64, state: State<R>) {
        let Some(write) = self.writes.get_mut(&number) else { return };
        self.waiting += usize::from(matches!(state, State::Waiting));
        if matches!(state, State::Ended(_)) {
            write.waker.take().into_iter().for_each(Waker::wake);
        }
        self.waiting -= usize::from(matches!(replace(&mut write.state, state), State::Waiting));
    }

    /// Returns the numbers of the writes whose state matches, oldest first.
    pub(super) fn numbers(&self, is_wanted: impl Fn(&State<R>) -> bool) -> Vec<u64> {
        let mut numbers =
            Vec::from_iter(self.writes.iter().filter(|it| is_wanted(&it.1.state)).map(|it| *it.0));
        numbers.sort_unstable();
        numbers
    }

    pub(super) fn fail_waiting(&mut self, error: &Error) {
        for number in self.numbers(State::is_waiting) {
            self.set(number, State::Ended(Outcome::Failed(error.clone())));
        }
    }

    /// Returns the earliest time at which the waiting writes may go to `leader`.
    pub(super) fn due(&self, leader: &R::Id) -> Option<Instant> {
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

impl<R: Release> State<R> {
    pub(super) const fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting)
    }

    pub(super) const fn is_under_way(&self) -> bool {
        matches!(self, Self::Queued | Self::InRaft | Self::Called(_))
    }
}
