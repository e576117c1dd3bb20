//! The leader's side of a stream of appends.
//!
//! The stream has no task. It sends while openraft polls it for results, so nothing is sent after it is dropped.
//!
//! A request without entries is a *notice* of a new commit index. It may wait for the next append; see [`NoticePacer`].

use super::bounds::RaftTypes;
use super::release::V010;
use super::wire::{self, rpc_error};
use crate::client::pace::NoticePacer;
use crate::client::straggler::Straggler;
use crate::client::target::{RpcFailure, Target};
use crate::client::window::AppendWindow;
use crate::wire::append::Outcome;
use futures_util::{Stream, StreamExt, stream};
use openraft_010::base::BoxStream;
use openraft_010::entry::RaftEntry;
use openraft_010::errors::RPCError;
use openraft_010::network::RPCOption;
use openraft_010::raft::{AppendEntriesRequest, AppendResult};
use openraft_010::type_config::alias::LogIdOf;
use openraft_010::{RPCTypes, RaftTypeConfig};
use raftwire::raftpb::MessageType;
use raftwire::transport::internal::LazyTimer;
use std::task::{Context, Poll, ready};
use tokio::time::Instant;

type Failure<C> = RpcFailure<<C as RaftTypeConfig>::NodeId>;

pub(crate) struct Appends<'a, C: RaftTypes, S> {
    target: &'a Target<V010<C>>,
    message_type: MessageType,
    /// Whether the last append to this node failed. The value outlives this stream.
    has_failed: &'a mut bool,
    /// The requests from openraft. This is `None` after their stream has ended.
    input: Option<S>,
    /// The unsent part of a request. The request was split, was deferred, or did not fit into the queue.
    rest: Option<AppendEntriesRequest<C>>,
    window: AppendWindow<V010<C>>,
    /// The last log id of the first request.
    first_end: Option<LogIdOf<C>>,
    /// The last accepted log id of the first request. It is not reported while later parts are unanswered.
    withheld: Option<LogIdOf<C>>,
    /// A request that only announces a new commit index, and its deadline.
    /// The request is held back, because the next append may carry that index too.
    notice: Option<(AppendEntriesRequest<C>, Instant)>,
    notice_timer: LazyTimer,
    pacer: NoticePacer,
    straggler: Straggler,
    /// Whether the last request had the newest entries and was sent without delay. A follower with a backlog is not deferred.
    has_caught_up: bool,
}

impl<'a, C: RaftTypes, S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'a>
    Appends<'a, C, S>
{
    pub(crate) fn new(
        target: &'a Target<V010<C>>,
        message_type: MessageType,
        has_failed: &'a mut bool,
        input: S,
        option: &RPCOption,
    ) -> Self {
        let window = match message_type {
            MessageType::HEARTBEAT => AppendWindow::of_heartbeat(target, option.hard_ttl()),
            _ => AppendWindow::new(target, option.soft_ttl()),
        };
        Self {
            target,
            message_type,
            has_failed,
            input: Some(input),
            rest: None,
            window,
            first_end: None,
            withheld: None,
            notice: None,
            notice_timer: LazyTimer::default(),
            pacer: NoticePacer::default(),
            straggler: Straggler::default(),
            has_caught_up: false,
        }
    }

    /// Returns the stream of results. The stream ends when all requests are answered, or after the first failure.
    pub(crate) fn into_stream(self) -> BoxStream<'a, Result<AppendResult<C>, RPCError<C>>> {
        let (mut open, mut last) = (Some(self), None);
        Box::pin(stream::poll_fn(move |cx| {
            let Some(appends) = &mut open else { return Poll::Ready(last.take()) };
            let next = ready!(appends.poll_next(cx));
            if let Some(result) = &next {
                *appends.has_failed = result.is_err();
            }
            let mut next = next.map(|it| it.map_err(|it| rpc_error(RPCTypes::AppendEntries, it)));
            // Report the entries that the follower has accepted before reporting the error.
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
    ) -> Poll<Option<Result<AppendResult<C>, Failure<C>>>> {
        loop {
            while self.window.has_room()
                && let Some(request) = self.next_request(cx)
                && self.send(request)?
            {}
            if self.window.is_empty() {
                return if self.input.is_some() { Poll::Pending } else { Poll::Ready(None) };
            }
            let outcome = ready!(self.window.poll_answer(self.target, cx))?;
            if let Some(result) = self.result(outcome) {
                return Poll::Ready(Some(Ok(result)));
            }
        }
    }

    /// Returns the next request if one must be sent now.
    fn next_request(&mut self, cx: &mut Context<'_>) -> Option<AppendEntriesRequest<C>> {
        if self.rest.is_some() {
            return self.rest.take_if(|_| self.straggler.poll(self.target, cx).is_ready());
        }
        // After an error, polling for the next request starts openraft's backoff sleep. A later success does not cancel that sleep.
        // So wait for the follower's answer before polling again.
        if *self.has_failed && !self.window.is_empty() {
            return None;
        }
        while let Some(Poll::Ready(next)) = self.input.as_mut().map(|it| it.poll_next_unpin(cx)) {
            let Some(request) = next else {
                self.input = None;
                return self.notice.take().map(|(notice, _)| notice);
            };
            self.notice = None;
            let now = Instant::now();
            if !request.entries.is_empty() {
                self.pacer.append(now);
                let is_newest = self.target.record_append(now, &wire::append(&request));
                let may_defer = std::mem::replace(&mut self.has_caught_up, is_newest) && is_newest;
                if may_defer
                    && let Some(last) = self.window.newest_entry()
                    && self.straggler.defer(self.target, &self.window, Some(last))
                {
                    (self.rest, self.has_caught_up) = (Some(request), false);
                    return self.next_request(cx);
                }
                return Some(request);
            }
            match self.pacer.notice(now) {
                Some(due) => self.notice = Some((request, due)),
                None => return Some(request),
            }
        }

        let notice = self.notice.take_if(|(_, due)| self.notice_timer.poll(*due, cx).is_ready());
        notice.map(|(notice, _)| notice)
    }

    /// Sends a request, or its first part. Returns false if the queue is full.
    fn send(&mut self, mut request: AppendEntriesRequest<C>) -> Result<bool, Failure<C>> {
        if self.first_end.is_none() {
            self.first_end = wire::last_log_id(&request);
        }
        let sent = self.window.send(self.target, self.message_type, wire::append(&request))?;
        if sent != Some(request.entries.len()) {
            if let Some(last) = request.entries.drain(..sent.unwrap_or(0)).next_back() {
                request.prev_log_id = Some(last.log_id());
            }
            self.rest = Some(request);
        }
        Ok(sent.is_some())
    }

    /// Converts a follower's answer into a result for openraft. Returns `None` until the whole first request is answered.
    fn result(&mut self, outcome: Outcome<V010<C>>) -> Option<AppendResult<C>> {
        let Outcome::Accepted(accepted) = outcome else {
            return Some(wire::append_result(outcome));
        };
        // The first request may be a probe. openraft ends a probe at its first result, and sends the other parts again.
        if accepted < self.first_end {
            self.withheld = accepted;
            return None;
        }
        self.withheld = None;
        Some(Ok(accepted))
    }
}
