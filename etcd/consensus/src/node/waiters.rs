//! The clients that wait for an answer, by request id.
//!
//! Waking a task of another thread takes a system call. So the loop collects the answers of a turn, and
//! wakes one task on the clients' runtime, which passes them on.

use crate::node_core::{ClosedTerms, Loss, ProposeError, ReadError, Ticket};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

/// Sends the answer to a client.
pub(super) type Answer<T> = oneshot::Sender<T>;

/// How many proposals may be on their way through the log. Further ones wait in the mailbox.
///
/// A read and a change of the members wait for all entries before them, so the log must stay short under overload.
const OPEN_PROPOSALS_MAX: usize = 2048;

/// The waiting clients. The member's thread shares them with the thread that applies batches.
pub(super) struct SharedWaiters<O>(Arc<Mutex<Waiters<O>>>);

impl<O: Send + 'static> SharedWaiters<O> {
    pub(super) fn new(timeout_ticks: u64, clients: Option<&Handle>) -> Self {
        Self(Arc::new(Mutex::new(Waiters::new(timeout_ticks, clients))))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Waiters<O>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<O> Clone for SharedWaiters<O> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

pub(super) struct Waiters<O> {
    timeout_ticks: u64,
    now_ticks: u64,
    /// Whether a proposal was answered since the last tick.
    has_answered: bool,
    /// How many waiting proposals do not count against [`OPEN_PROPOSALS_MAX`], because they may be lost.
    overdue: usize,
    /// The terms whose proposals have all been answered.
    closed: ClosedTerms,
    pub(super) proposals: WaiterMap<Result<O, ProposeError>>,
    pub(super) changes: WaiterMap<Result<(), ProposeError>>,
    pub(super) reads: WaiterMap<Result<(), ReadError>>,
    /// Sends batches to the clients' runtime.
    batches: Option<mpsc::UnboundedSender<AnswerBatch<O>>>,
}

pub(super) struct WaiterMap<T> {
    waiting: HashMap<u64, (Since, Answer<T>)>,
    answered: Answered<T>,
}

/// When a client began to wait.
#[derive(Clone, Copy, Default)]
pub(super) struct Since {
    ticks: u64,
    ticket: Ticket,
}

/// Answers that are not sent yet.
type Answered<T> = Vec<(Answer<T>, T)>;

/// The answers of a turn.
struct AnswerBatch<O> {
    proposals: Answered<Result<O, ProposeError>>,
    changes: Answered<Result<(), ProposeError>>,
    reads: Answered<Result<(), ReadError>>,
}

impl<O> AnswerBatch<O> {
    fn is_empty(&self) -> bool {
        self.proposals.is_empty() && self.changes.is_empty() && self.reads.is_empty()
    }

    fn send(self) {
        send(self.proposals);
        send(self.changes);
        send(self.reads);
    }
}

impl<O: Send + 'static> Waiters<O> {
    fn new(timeout_ticks: u64, clients: Option<&Handle>) -> Self {
        let batches = clients.map(|runtime| {
            let (sender, mut batches) = mpsc::unbounded_channel::<AnswerBatch<O>>();
            runtime.spawn(async move {
                while let Some(batch) = batches.recv().await {
                    batch.send();
                }
            });
            sender
        });
        Self {
            timeout_ticks,
            now_ticks: 0,
            has_answered: false,
            overdue: 0,
            closed: ClosedTerms::default(),
            proposals: WaiterMap::default(),
            changes: WaiterMap::default(),
            reads: WaiterMap::default(),
            batches,
        }
    }

    /// Returns how many further proposals may go into the log.
    pub(super) fn room(&mut self) -> usize {
        let waiting = self.proposals.waiting.len();
        self.overdue = self.overdue.min(waiting);
        OPEN_PROPOSALS_MAX.saturating_sub(waiting - self.overdue)
    }

    /// Sends the answers since the last call.
    pub(super) fn send_answers(&mut self) {
        self.has_answered |= !self.proposals.answered.is_empty();
        let batch = AnswerBatch {
            proposals: std::mem::take(&mut self.proposals.answered),
            changes: std::mem::take(&mut self.changes.answered),
            reads: std::mem::take(&mut self.reads.answered),
        };
        match &self.batches {
            _ if batch.is_empty() => {}
            // Without the runtime there are no clients.
            Some(batches) => drop(batches.send(batch)),
            None => batch.send(),
        }
    }

    /// Returns the moment for a client that begins to wait now.
    pub(super) fn now(&self, ticket: Ticket) -> Since {
        Since { ticks: self.now_ticks, ticket }
    }

    /// Returns whether [`close`](Self::close) has seen these terms.
    pub(super) fn has_closed(&self, closed: ClosedTerms) -> bool {
        self.closed == closed
    }

    /// Answers the proposals of closed terms. Returns how many of them fail.
    ///
    /// A proposal is [recent](Loss::Recent) if it has waited for at most `recent_ticks`.
    pub(super) fn close(&mut self, closed: ClosedTerms, recent_ticks: u64) -> u64 {
        self.closed = closed;
        let recent = self.now_ticks.saturating_sub(recent_ticks);
        self.changes.close(closed, recent);
        let failed = self.proposals.close(closed, recent);
        self.send_answers();
        failed
    }

    /// Adds a tick, and answers the clients that have waited too long. Returns how many proposals did.
    pub(super) fn tick(&mut self) -> u64 {
        self.now_ticks += 1;
        // An old leader may have lost these proposals. New ones must not wait for their timeout.
        if !std::mem::take(&mut self.has_answered) {
            self.overdue = self.proposals.waiting.len();
        }
        let Some(oldest) = self.now_ticks.checked_sub(self.timeout_ticks) else { return 0 };
        let waiting = self.proposals.len();
        self.proposals.answer_before(oldest, || Err(ProposeError::Timeout));
        self.changes.answer_before(oldest, || Err(ProposeError::Timeout));
        self.reads.answer_before(oldest, || Err(ReadError::Timeout));
        (waiting - self.proposals.len()).unsigned_abs()
    }

    /// Tells all waiting clients that the member has ended.
    pub(super) fn stop(&mut self) {
        self.proposals.answer_before(u64::MAX, || Err(ProposeError::Stopped));
        self.changes.answer_before(u64::MAX, || Err(ProposeError::Stopped));
        self.reads.answer_before(u64::MAX, || Err(ReadError::Stopped));
    }
}

impl<T> WaiterMap<T> {
    pub(super) fn add(&mut self, request: u64, since: Since, answer: Answer<T>) {
        self.waiting.insert(request, (since, answer));
    }

    /// Answers the client of `request`, if it still waits. See [`Waiters::send_answers`].
    pub(super) fn answer(&mut self, request: u64, value: T) {
        if let Some((_, answer)) = self.waiting.remove(&request) {
            self.answered.push((answer, value));
        }
    }

    /// Returns how many clients wait.
    pub(super) fn len(&self) -> i64 {
        i64::try_from(self.waiting.len()).unwrap_or(i64::MAX)
    }

    fn answer_before(&mut self, ticks: u64, value: impl Fn() -> T) {
        for (_, (_, answer)) in self.waiting.extract_if(|_, (since, _)| since.ticks < ticks) {
            let _ = answer.send(value());
        }
    }
}

impl<T> WaiterMap<Result<T, ProposeError>> {
    fn close(&mut self, closed: ClosedTerms, recent: u64) -> u64 {
        let verdicts = self.waiting.iter();
        let verdicts = verdicts.filter_map(|(id, (since, _))| {
            Some((*id, closed.verdict(since.ticket, since.ticks >= recent)?))
        });
        let mut verdicts: Vec<_> = verdicts.collect();
        // The oldest request is proposed again first.
        verdicts.sort_unstable_by_key(|(request, _)| *request);
        let mut failed = 0;
        for (request, verdict) in verdicts {
            failed += u64::from(matches!(
                verdict,
                ProposeError::Timeout | ProposeError::Lost(Loss::Failure)
            ));
            self.answer(request, Err(verdict));
        }
        failed
    }
}

impl<T> Default for WaiterMap<T> {
    fn default() -> Self {
        Self { waiting: HashMap::new(), answered: Vec::new() }
    }
}

fn send<T>(answered: Answered<T>) {
    for (answer, value) in answered {
        // The client may have stopped waiting.
        let _ = answer.send(value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_proposals_take_the_room_of_others_only_for_two_ticks() {
        let mut waiters = Waiters::<()>::new(70, None);
        for request in 0..OPEN_PROPOSALS_MAX as u64 {
            waiters.proposals.add(request, Since::default(), oneshot::channel().0);
        }
        assert_eq!(waiters.room(), 0);
        waiters.proposals.answer(0, Ok(()));
        waiters.send_answers();
        waiters.tick();
        assert_eq!(waiters.room(), 1);
        waiters.tick();
        assert_eq!(waiters.room(), OPEN_PROPOSALS_MAX);
    }
}
