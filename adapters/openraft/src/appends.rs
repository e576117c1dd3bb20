//! The leader's side of a stream of appends.
//!
//! The stream has no task. It sends while openraft polls it for results, so nothing is sent after it is dropped.

use crate::types::RaftTypes;
use crate::wire::{self, Alpha, rpc_error};
use futures_util::{Stream, StreamExt, stream};
use openraft::base::BoxStream;
use openraft::errors::RPCError;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use openraft::type_config::alias::LogIdOf;
use openraft::{RPCTypes, RaftTypeConfig};
use raftwire::raftpb::MessageType;
use raftwire_openraft_core::internal::{Call, Codec, Encoded, Fault, REQUESTS_MAX, Target};
use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};

/// No further request is sent while as many bytes are unanswered as the window has. It grows with each answer. So a
/// stream that runs into its timeout leaves little in the queue, in front of the next one.
const WINDOW_BYTES_MIN: usize = 256 << 10;
const WINDOW_BYTES_MAX: usize = 8 << 20;

type Item<C> = Result<StreamAppendResult<C>, Fault<<C as RaftTypeConfig>::NodeId>>;

/// A request that waits for its answer.
struct Unanswered<C: RaftTypes> {
    prev: Option<LogIdOf<C>>,
    last: Option<LogIdOf<C>>,
    bytes: usize,
}

pub(crate) struct Appends<'a, C: RaftTypes, S> {
    target: &'a Target<Alpha<C>>,
    message_type: MessageType,
    /// `None` once it has ended.
    input: Option<S>,
    /// The rest of a request that was divided, or that found no room in the queue.
    rest: VecDeque<AppendEntriesRequest<C>>,
    call: Call,
    unanswered: VecDeque<Unanswered<C>>,
    unanswered_bytes: usize,
    window_bytes: usize,
    timeout: Duration,
    /// When the next answer is due.
    deadline: Pin<Box<Sleep>>,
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
            rest: VecDeque::new(),
            call: target.open(),
            unanswered: VecDeque::new(),
            unanswered_bytes: 0,
            window_bytes: WINDOW_BYTES_MIN,
            timeout,
            deadline: Box::pin(sleep(timeout)),
        }
    }

    /// Returns the results. They end once all requests are answered, or after the first that is no success.
    pub(crate) fn into_stream(self) -> BoxStream<'a, Result<StreamAppendResult<C>, RPCError<C>>> {
        let mut open = Some(self);
        Box::pin(stream::poll_fn(move |cx| {
            let Some(appends) = &mut open else { return Poll::Ready(None) };
            let next = ready!(appends.poll_next(cx));
            if !matches!(next, Some(Ok(Ok(_)))) {
                open = None;
            }
            Poll::Ready(next.map(|it| it.map_err(|it| rpc_error(RPCTypes::AppendEntries, it))))
        }))
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Item<C>>> {
        while self.unanswered.len() < REQUESTS_MAX
            && self.unanswered_bytes < self.window_bytes
            && let Some(request) = self.next_request(cx)
        {
            if self.send(request)?.is_break() {
                break;
            }
        }
        if self.unanswered.is_empty() {
            return if self.input.is_some() { Poll::Pending } else { Poll::Ready(None) };
        }
        if let Poll::Ready(answer) = self.call.answers.poll_recv(cx) {
            let (count, outcome) = self.target.read_answer(answer, Codec::read_append_answer)?;
            return Poll::Ready(Some(self.answered(count, wire::append_result(outcome))));
        }
        ready!(self.deadline.as_mut().poll(cx));
        Poll::Ready(Some(Err(self.target.timed_out(self.timeout))))
    }

    /// Returns the next request if there is one now.
    fn next_request(&mut self, cx: &mut Context<'_>) -> Option<AppendEntriesRequest<C>> {
        if !self.rest.is_empty() {
            return self.rest.pop_front();
        }
        let Poll::Ready(next) = self.input.as_mut()?.poll_next_unpin(cx) else { return None };
        if next.is_none() {
            self.input = None;
        }
        next
    }

    fn send(
        &mut self,
        mut request: AppendEntriesRequest<C>,
    ) -> Result<ControlFlow<()>, Fault<C::NodeId>> {
        let target = self.target;
        let encoded = target.link.codec.append(self.message_type, wire::append(&request));
        let Encoded { message, count, bytes } = encoded.map_err(|it| target.unreachable(it))?;
        if count < request.entries.len() {
            let entries = request.entries.split_off(count);
            self.rest.push_front(AppendEntriesRequest {
                vote: request.vote.clone(),
                prev_log_id: wire::last_log_id(&request),
                entries,
                leader_commit: request.leader_commit.clone(),
            });
        }
        match target.send(&self.call, message) {
            // The queue is full. The next answer shows that it has room again.
            Err(Fault::Broken(_)) if !self.unanswered.is_empty() => {
                self.rest.push_front(request);
                return Ok(ControlFlow::Break(()));
            }
            sent => sent?,
        }
        if self.unanswered.is_empty() {
            self.renew_deadline();
        }
        let (last, prev) = (wire::last_log_id(&request), request.prev_log_id);
        self.unanswered.push_back(Unanswered { prev, last, bytes });
        self.unanswered_bytes += bytes;
        Ok(ControlFlow::Continue(()))
    }

    /// Checks that `result` belongs to the last of the next `count` requests. It does not if a message was lost.
    fn answered(&mut self, count: u64, result: StreamAppendResult<C>) -> Item<C> {
        let position = usize::try_from(count).ok().and_then(|count| count.checked_sub(1));
        let request = position.and_then(|position| self.unanswered.get(position));
        let fits = request.is_some_and(|request| match &result {
            Ok(acked) => *acked == request.last,
            Err(StreamAppendError::Conflict(log_id)) => Some(log_id) == request.prev.as_ref(),
            Err(StreamAppendError::HigherVote(_)) => true,
        });
        let position =
            position.filter(|_| fits).ok_or_else(|| self.target.broken("a message was lost"))?;
        let bytes: usize = self.unanswered.drain(..=position).map(|it| it.bytes).sum();
        self.unanswered_bytes -= bytes;
        self.window_bytes = (self.window_bytes + bytes).min(WINDOW_BYTES_MAX);
        self.renew_deadline();
        Ok(result)
    }

    fn renew_deadline(&mut self) {
        // A timeout that is too long to add keeps the far deadline that `sleep` has chosen.
        if let Some(deadline) = Instant::now().checked_add(self.timeout) {
            self.deadline.as_mut().reset(deadline);
        }
    }
}
