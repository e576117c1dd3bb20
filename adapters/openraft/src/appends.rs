//! The leader's side of a stream of appends.
//!
//! The stream has no task. It sends while openraft polls it for results, so nothing is sent after it is dropped.
//!
//! openraft makes a request without entries whenever its commit index rises. That is a *notice*.

use crate::types::RaftTypes;
use crate::wire::{self, Alpha, rpc_error};
use futures_util::{Stream, StreamExt, stream};
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, StreamAppendResult};
use openraft::type_config::alias::LogIdOf;
use openraft::{RPCTypes, RaftTypeConfig};
use raftwire::raftpb::MessageType;
use raftwire_openraft_core::internal::{Answered, Fault, Flight, Outcome, Target};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// On a busy stream a notice waits this long. If an append follows, it carries the commit index instead. That saves a
/// write in each direction.
const NOTICE_DELAY: Duration = Duration::from_millis(1);

type Failure<C> = Fault<<C as RaftTypeConfig>::NodeId>;

pub(crate) struct Appends<'a, C: RaftTypes, S> {
    target: &'a Target<Alpha<C>>,
    message_type: MessageType,
    /// `None` once it has ended.
    input: Option<S>,
    /// The rest of a request that was divided, or that found no room in the queue.
    rest: Option<AppendEntriesRequest<C>>,
    flight: Flight<Alpha<C>>,
    /// The highest log id of all results.
    reported: Option<LogIdOf<C>>,
    /// The end of the first request.
    first_end: Option<LogIdOf<C>>,
    /// The last accepted log id of the first request. It is not reported while later parts are unanswered.
    withheld: Option<LogIdOf<C>>,
    /// The notice that waits for an append.
    notice: Option<AppendEntriesRequest<C>>,
    /// When the delay of the first notice after the last append ends.
    notice_due: Option<Instant>,
    notice_timer: Option<Pin<Box<Sleep>>>,
    /// Whether the last notice was followed by an append within its delay.
    is_busy: bool,
}

impl<'a, C: RaftTypes, S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'a>
    Appends<'a, C, S>
{
    pub(crate) fn new(
        target: &'a Target<Alpha<C>>,
        message_type: MessageType,
        input: S,
        timeout: Duration,
    ) -> Self {
        Self {
            target,
            message_type,
            input: Some(input),
            rest: None,
            flight: Flight::new(target, timeout),
            reported: None,
            first_end: None,
            withheld: None,
            notice: None,
            notice_due: None,
            notice_timer: None,
            is_busy: false,
        }
    }

    /// Returns the results. They end once all requests are answered, or after the first that is no success.
    pub(crate) fn into_stream(self) -> BoxStream<'a, Result<StreamAppendResult<C>, RPCError<C>>> {
        let (mut open, mut last) = (Some(self), None);
        Box::pin(stream::poll_fn(move |cx| {
            let Some(appends) = &mut open else { return Poll::Ready(last.take()) };
            let next = ready!(appends.poll_next(cx));
            let mut next = next.map(|it| it.map_err(|it| rpc_error(RPCTypes::AppendEntries, it)));
            // An error must not lose the progress before it.
            if let (Some(Err(_)), Some(_)) = (&next, &appends.withheld) {
                last = next.replace(Ok(Ok(appends.withheld.take())));
            }
            if last.is_some() || !matches!(next, Some(Ok(Ok(_)))) {
                open = None;
            }
            Poll::Ready(next)
        }))
    }

    fn poll_next(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<StreamAppendResult<C>, Failure<C>>>> {
        loop {
            while self.flight.has_room()
                && let Some(request) = self.next_request(cx)
                && self.send(request)?
            {}
            if self.flight.is_empty() {
                return if self.input.is_some() { Poll::Pending } else { Poll::Ready(None) };
            }
            let answered = ready!(self.flight.poll_answer(self.target, cx))?;
            if let Some(result) = self.result(answered) {
                return Poll::Ready(Some(Ok(result)));
            }
        }
    }

    /// Returns the next request if one must be sent now.
    fn next_request(&mut self, cx: &mut Context<'_>) -> Option<AppendEntriesRequest<C>> {
        if self.rest.is_some() {
            return self.rest.take();
        }
        while let Some(Poll::Ready(next)) = self.input.as_mut().map(|it| it.poll_next_unpin(cx)) {
            let Some(request) = next else {
                self.input = None;
                return self.notice.take();
            };
            self.notice = None;
            if !request.entries.is_empty() {
                if let Some(due) = self.notice_due.take() {
                    self.is_busy = Instant::now() <= due;
                }
                return Some(request);
            }
            self.notice_due.get_or_insert_with(|| Instant::now() + NOTICE_DELAY);
            // The result of the newest request now waits for this one. That must not delay a commit.
            let mut delays_commit = false;
            if let Some(newest) = self.flight.newest() {
                newest.is_repeated = true;
                delays_commit = request.leader_commit < newest.last;
            }
            if delays_commit || !self.is_busy {
                return Some(request);
            }
            self.notice = Some(request);
        }
        let due = self.notice.as_ref().and(self.notice_due)?;
        let timer = self.notice_timer.get_or_insert_with(|| Box::pin(sleep_until(due)));
        if timer.deadline() != due {
            timer.as_mut().reset(due);
        }
        self.notice.take_if(|_| timer.as_mut().poll(cx).is_ready())
    }

    /// Sends a request, or its first part. Returns false if the queue is full.
    fn send(&mut self, mut request: AppendEntriesRequest<C>) -> Result<bool, Failure<C>> {
        if self.first_end.is_none() {
            self.first_end = wire::last_log_id(&request);
        }
        let sent = self.flight.send(self.target, self.message_type, wire::append(&request))?;
        if sent != Some(request.entries.len()) {
            if let Some(last) = request.entries.drain(..sent.unwrap_or(0)).next_back() {
                request.prev_log_id = Some(last.log_id);
            }
            self.rest = Some(request);
        }
        Ok(sent.is_some())
    }

    /// Returns what openraft may learn from an answer.
    ///
    /// openraft takes a result as the answer to all requests that end with its log id, and as proof that it still led
    /// when it made the newest one. An older answer does not prove that, and a read would be stale. So such an answer
    /// only reports the log id before its request. The answer to a later request reports the rest.
    fn result(&mut self, (outcome, sent): Answered<Alpha<C>>) -> Option<StreamAppendResult<C>> {
        let Outcome::Accepted(mut accepted) = outcome else {
            return Some(wire::append_result(outcome));
        };
        if sent.is_repeated {
            if sent.prev == sent.last || sent.prev <= self.reported {
                return None;
            }
            accepted = sent.prev;
        }
        // The first request may be a probe. openraft ends a probe at its first result, and sends the other parts again.
        if accepted < self.first_end {
            self.withheld = accepted;
            return None;
        }
        self.withheld = None;
        self.reported.clone_from(&accepted);
        Some(Ok(accepted))
    }
}
