//! Matches answers with the calls of one group that wait for them.
//!
//! Each call has a number that is never used again. So the answer to a dropped call reaches nobody.

use crate::mutex::lock;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::internal::LazyTimer;
use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use tokio::time::Instant;

/// How many requests of a call may be unanswered.
pub(crate) const REQUESTS_MAX: usize = 256;

/// How many lists of answers are kept for later calls, and how long they may be.
const SPARE_LISTS_MAX: usize = 4;
const SPARE_ANSWERS_MAX: usize = 4;

/// The type of the message that tells a call of appends that a connection has ended. No peer can send it.
pub(crate) const INTERRUPTED: MessageType = MessageType::UNREACHABLE;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// One request, with a short timeout.
    Request,
    Appends,
    /// A snapshot has its own connection, so it survives the loss of other messages.
    Snapshot,
}

/// The call that a request belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Caller {
    pub(crate) peer: MemberId,
    pub(crate) number: MemberId,
}

/// The open calls of a group.
#[derive(Debug)]
pub(crate) struct Calls(Mutex<State>);

#[derive(Debug)]
struct State {
    last_number: u64,
    open: BTreeMap<u64, Waiting>,
    /// The empty lists of calls that have ended. So a call allocates nothing.
    spare: Vec<VecDeque<Message>>,
}

#[derive(Debug)]
struct Waiting {
    peer: MemberId,
    kind: Kind,
    answers: VecDeque<Message>,
    /// A message to the peer was lost. The call gets no further answer.
    has_failed: bool,
    waker: Option<Waker>,
}

/// An open call. Dropping it ends the call.
#[derive(Debug)]
pub(crate) struct Call {
    calls: Arc<Calls>,
    pub(crate) number: u64,
}

impl Calls {
    pub(crate) fn new() -> Self {
        // Start the call numbers at a random value. After a restart, a late answer to an old call then matches no new call.
        let last_number = fastrand::u64(..1 << 62);
        Self(Mutex::new(State { last_number, open: BTreeMap::new(), spare: Vec::new() }))
    }

    pub(crate) fn open(self: &Arc<Self>, peer: MemberId, kind: Kind) -> Call {
        let mut state = lock(&self.0);
        state.last_number += 1;
        let (number, answers) = (state.last_number, state.spare.pop().unwrap_or_default());
        state.open.insert(number, Waiting { peer, kind, answers, has_failed: false, waker: None });
        Call { calls: self.clone(), number }
    }

    /// Passes an answer to its call, if that is still open.
    pub(crate) fn answer(&self, from: MemberId, answer: Message) {
        let mut state = lock(&self.0);
        let waiting = state.open.get_mut(&answer.to.0).filter(|it| it.peer == from);
        let waker = waiting.and_then(|waiting| waiting.push(answer));
        drop(state);
        waker.into_iter().for_each(Waker::wake);
    }

    /// Ends the calls to a peer, because one of their requests may be lost.
    pub(crate) fn fail(&self, peer: MemberId) {
        self.tell(peer, |waiting| {
            waiting.has_failed = waiting.kind != Kind::Snapshot;
            waiting.waker.take()
        });
    }

    /// Tells the appends to a peer that a connection has ended. It may have lost what was already written.
    pub(crate) fn interrupt(&self, peer: MemberId) {
        self.tell(peer, |waiting| match waiting.kind {
            // If the list is full, all answers have arrived, and nothing was lost.
            Kind::Appends => {
                waiting.push(Message { message_type: INTERRUPTED, ..Message::default() })
            }
            Kind::Request | Kind::Snapshot => None,
        });
    }

    /// Runs `change` on each open call to a peer, and wakes the tasks that it returns.
    fn tell(&self, peer: MemberId, change: impl FnMut(&mut Waiting) -> Option<Waker>) {
        let wakers: Vec<_> = lock(&self.0)
            .open
            .values_mut()
            .filter(|it| it.peer == peer)
            .filter_map(change)
            .collect();
        wakers.into_iter().for_each(Waker::wake);
    }
}

impl Waiting {
    /// Adds an answer, and returns the task to wake.
    fn push(&mut self, answer: Message) -> Option<Waker> {
        // Only a faulty peer sends more answers than there are requests.
        if self.has_failed || self.answers.len() == REQUESTS_MAX {
            return None;
        }
        self.answers.push_back(answer);
        self.waker.take()
    }
}

impl Call {
    /// Returns the next answer, or `None` if a message to the peer was lost.
    pub(crate) fn poll_answer(&self, cx: &Context<'_>) -> Poll<Option<Message>> {
        let mut state = lock(&self.calls.0);
        let Some(waiting) = state.open.get_mut(&self.number) else { return Poll::Ready(None) };
        if waiting.answers.is_empty() && !waiting.has_failed {
            waiting.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(waiting.answers.pop_front())
    }

    /// Waits for [the next answer](Self::poll_answer). Returns `None` once `due` has passed.
    pub(crate) async fn answer(
        &self,
        timer: &mut LazyTimer,
        due: Option<Instant>,
    ) -> Option<Option<Message>> {
        poll_fn(|cx| match (self.poll_answer(cx), due) {
            (Poll::Pending, Some(due)) => timer.poll(due, cx).map(|()| None),
            (answer, _) => answer.map(Some),
        })
        .await
    }

    /// Whether the call has neither failed nor got an answer that is not read.
    pub(crate) fn is_quiet(&self) -> bool {
        let state = lock(&self.calls.0);
        state.open.get(&self.number).is_some_and(|it| !it.has_failed && it.answers.is_empty())
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let mut state = lock(&self.calls.0);
        let Some(Waiting { mut answers, waker, .. }) = state.open.remove(&self.number) else {
            return;
        };
        if state.spare.len() < SPARE_LISTS_MAX && answers.capacity() <= SPARE_ANSWERS_MAX {
            answers.clear();
            state.spare.push(answers);
        }
        // Dropping the last waker of a task may drop that task, and with it other calls.
        drop(state);
        drop(waker);
    }
}
