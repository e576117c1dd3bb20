//! The leader's side of appends and heartbeats.
//!
//! openraft drops a call after `heartbeat_interval`, and calls again with the same entries. It sends no heartbeat
//! meanwhile. So a transfer outlives its call, and each later call sends a heartbeat instead of the entries.
//!
//! openraft copies the future of each call several times. So the futures of rare cases are in boxes.

use super::notices::Notices;
use super::pause::Pause;
use super::types::RaftTypes;
use super::wire::{V09, without_entries};
use crate::client::straggler::Straggler;
use crate::client::target::{RpcFailure, Target};
use crate::client::window::AppendWindow;
use crate::wire::Codec;
use crate::wire::append::{Append, Outcome};
use openraft_09::raft::{AppendEntriesRequest, AppendEntriesResponse};
use openraft_09::{LogId, Vote};
use raftwire::raftpb::MessageType;
use raftwire::transport::internal::LazyTimer;
use std::future::poll_fn;
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// From this size on, the first call also sends a heartbeat. So openraft gets no timeout if the entries take longer.
const LARGE_BYTES: usize = 64 << 10;

/// A call with entries returns this long before openraft would drop it.
const MARGIN: Duration = Duration::from_millis(3);

/// Only calls faster than this are deferred. After a slower call, the next batch is already large.
const DEFERRED_CALL_MAX: Duration = Duration::from_millis(2);

/// The shortest `heartbeat_interval` that allows deferral. Below it, a deferred call might time out.
const DEFERRED_TIMEOUT_MIN: Duration = Duration::from_millis(10);

type Response<C> = Result<
    AppendEntriesResponse<<C as openraft_09::RaftTypeConfig>::NodeId>,
    RpcFailure<<C as openraft_09::RaftTypeConfig>::NodeId>,
>;

/// The appends to one node.
#[derive(Debug)]
pub(crate) struct Appends<C: RaftTypes> {
    transfer: Option<Transfer<C>>,
    notices: Notices<C>,
    straggler: Straggler,
    /// The timer for the deadline of each call.
    timer: LazyTimer,
    pub(crate) pause: Pause,
}

#[derive(Debug)]
struct Transfer<C: RaftTypes> {
    vote: Vote<C::NodeId>,
    window: AppendWindow<V09<C>>,
    /// What the node has accepted, and openraft does not know yet.
    accepted: Option<LogId<C::NodeId>>,
    /// Whether the node answered the last large append within a quarter of the timeout. If so, the heartbeat
    /// for the next large append is delayed by that time, and is not sent if the answer arrives first.
    is_quick: bool,
}

impl<C: RaftTypes> Appends<C> {
    pub(crate) fn new(notices: Notices<C>) -> Self {
        let (straggler, timer, pause) = Default::default();
        Self { transfer: None, notices, straggler, timer, pause }
    }

    /// Forgets the entries that are on their way, because another network takes over.
    pub(crate) fn abandon(&mut self) {
        self.transfer = None;
    }

    /// openraft drops the call after `within`. It sends the rest of the entries after a partial success.
    pub(crate) async fn append(
        &mut self,
        target: &Target<V09<C>>,
        request: AppendEntriesRequest<C>,
        within: Duration,
    ) -> Response<C> {
        let began = Instant::now();
        if self.notices.take(target, &request, began, within) {
            return Ok(AppendEntriesResponse::Success);
        }
        let mut has_caught_up = false;
        let outcome = if request.entries.is_empty() {
            self.heartbeat(target, &request, within).await?
        } else if self.pause.is_on() {
            return Box::pin(self.wait(target, &request, within)).await;
        } else {
            has_caught_up = target.record_append(
                began,
                &Append { entries: &request.entries, ..without_entries(&request) },
            );
            self.entries(target, &request, began, within).await?
        };
        let response = response(target, &request, outcome);
        if let Ok(AppendEntriesResponse::Success) = response {
            let last = request.entries.last().map(|entry| &entry.log_id);
            let is_deferred = has_caught_up
                && within >= DEFERRED_TIMEOUT_MIN
                && began.elapsed() < DEFERRED_CALL_MAX
                && self
                    .transfer
                    .as_ref()
                    .is_some_and(|it| self.straggler.defer(target, &it.window, last));
            self.notices.accepted(request, began);
            if is_deferred {
                // Returning later delays openraft's next request, which then has more entries.
                poll_fn(|cx| self.straggler.poll(target, cx)).await;
            }
        }
        response
    }

    async fn entries(
        &mut self,
        target: &Target<V09<C>>,
        request: &AppendEntriesRequest<C>,
        began: Instant,
        within: Duration,
    ) -> Result<Outcome<V09<C>>, RpcFailure<C::NodeId>> {
        self.transfer.take_if(|transfer| transfer.vote != request.vote);
        if self.transfer.is_none()
            && let Some(held) = Box::pin(already_held(target, request, within / 2)).await
        {
            return Ok(Outcome::Accepted(Some(held)));
        }
        let transfer = self.transfer.get_or_insert_with(|| Transfer {
            vote: request.vote.clone(),
            window: AppendWindow::new(target, within),
            accepted: None,
            is_quick: false,
        });
        let outcome = transfer.proceed(target, request, &mut self.timer, began, within).await;
        if !matches!(outcome, Ok(Some(Outcome::Accepted(_)) | None)) {
            self.transfer = None;
        }
        if let Err(RpcFailure::Refused(text) | RpcFailure::Busy(text)) = outcome {
            self.pause.begin();
            return Err(RpcFailure::Broken(text));
        }
        outcome?.ok_or_else(|| target.timed_out(within))
    }

    /// Sends a heartbeat instead of the entries. openraft calls again at once, so this uses up the time of the call.
    async fn wait(
        &mut self,
        target: &Target<V09<C>>,
        request: &AppendEntriesRequest<C>,
        within: Duration,
    ) -> Response<C> {
        let within = within - MARGIN.min(within / 4);
        match tokio::join!(self.heartbeat(target, request, within), sleep(within)).0? {
            // openraft panics at a partial success without a log id.
            Outcome::Accepted(None) => Err(target.broken("it has refused the entries before")),
            outcome => response(target, request, outcome),
        }
    }

    /// Ends the pause if the node takes no heartbeats either. openraft's backoff then spaces the calls.
    async fn heartbeat(
        &mut self,
        target: &Target<V09<C>>,
        request: &AppendEntriesRequest<C>,
        within: Duration,
    ) -> Result<Outcome<V09<C>>, RpcFailure<C::NodeId>> {
        let outcome = heartbeat(target, request, &mut self.timer, within).await;
        if let Err(RpcFailure::Unreachable(_) | RpcFailure::Refused(_)) = outcome {
            self.pause.end();
        }
        outcome
    }
}

impl<C: RaftTypes> Transfer<C> {
    /// Sends the entries, unless earlier ones are on their way. Returns `None` if nothing was answered in time.
    ///
    /// openraft takes a success as proof that it still led when it called. So a success needs an answer to a message of
    /// this call.
    async fn proceed(
        &mut self,
        target: &Target<V09<C>>,
        request: &AppendEntriesRequest<C>,
        timer: &mut LazyTimer,
        began: Instant,
        within: Duration,
    ) -> Result<Option<Outcome<V09<C>>>, RpcFailure<C::NodeId>> {
        let prev = &request.prev_log_id;
        let is_new = self.window.is_empty() && self.accepted <= *prev;
        let mut sent = Ok(());
        if is_new {
            self.accepted = None;
            sent = self.send(target, request);
        }
        let now = Instant::now();
        let within = within.saturating_sub(now - began + MARGIN.min(within / 4)).max(within / 2);
        if let Err(RpcFailure::Broken(_)) = sent {
            // The queue is full. After an error openraft would call again at once, and send no heartbeat.
            let both =
                async { tokio::join!(heartbeat(target, request, timer, within), sleep(within)) };
            return match Box::pin(both).await.0? {
                Outcome::Accepted(None) => sent.map(|()| None),
                outcome => Ok(Some(outcome)),
            };
        }
        sent?;
        let is_large = is_new && self.window.bytes() >= LARGE_BYTES;
        if is_large
            && std::mem::take(&mut self.is_quick)
            && let Some(refusal) = self.answers(target, timer, now.checked_add(within / 4)).await?
        {
            return Ok(Some(refusal));
        }
        let needs_heartbeat = !is_new || self.window.bytes() >= LARGE_BYTES;
        let answers = self.answers(target, timer, now.checked_add(within));
        let (refusal, confirmed) = if needs_heartbeat {
            let both = async {
                let (timer, within) =
                    (&mut LazyTimer::default(), within.saturating_sub(now.elapsed()));
                let confirmed = async { Ok(heartbeat(target, request, timer, within).await) };
                // An error does not wait for the heartbeat.
                tokio::try_join!(answers, confirmed)
            };
            let (refusal, confirmed) = Box::pin(both).await?;
            (refusal, Some(confirmed))
        } else {
            (answers.await?, None)
        };
        self.is_quick |= is_large && now.elapsed() < within / 4;
        match (refusal, confirmed) {
            (Some(refusal), _) if is_new => return Ok(Some(refusal)),
            (_, Some(Ok(refusal @ (Outcome::Conflict(_) | Outcome::HigherVote(_))))) => {
                return Ok(Some(refusal));
            }
            // The refusal belongs to an earlier call.
            (Some(_), _) => return Err(target.broken("the node has refused earlier entries")),
            (None, Some(Ok(_))) => {}
            (None, _) if is_new && self.accepted.is_some() => {}
            (
                None,
                None
                | Some(Err(RpcFailure::Timeout { .. } | RpcFailure::Broken(_) | RpcFailure::Busy(_))),
            ) => {
                return Ok(None);
            }
            (None, Some(Err(fault))) => return Err(fault),
        }
        let last = request.entries.last().map(|entry| entry.log_id.clone());
        let accepted = self.accepted.take().min(last).max(prev.clone());
        // openraft panics at a partial success without a log id.
        Ok(accepted.is_some().then_some(Outcome::Accepted(accepted)))
    }

    /// Sends as many entries as the window allows.
    fn send(
        &mut self,
        target: &Target<V09<C>>,
        request: &AppendEntriesRequest<C>,
    ) -> Result<(), RpcFailure<C::NodeId>> {
        let (mut prev, mut entries) = (request.prev_log_id.as_ref(), &request.entries[..]);
        while !entries.is_empty() && self.window.has_room() {
            let append = Append { prev, entries, ..without_entries(request) };
            let Some(count) = self.window.send(target, MessageType::APP, append)? else { break };
            let (sent, rest) = entries.split_at(count);
            (prev, entries) = (sent.last().map(|entry| &entry.log_id).or(prev), rest);
        }
        Ok(())
    }

    /// Waits until all entries are accepted or `due` has passed, or returns the refusal.
    fn answers(
        &mut self,
        target: &Target<V09<C>>,
        timer: &mut LazyTimer,
        due: Option<Instant>,
    ) -> impl Future<Output = Result<Option<Outcome<V09<C>>>, RpcFailure<C::NodeId>>> {
        poll_fn(move |cx| {
            while !self.window.is_empty() {
                match self.window.poll_answer(target, cx)? {
                    Poll::Ready(Outcome::Accepted(last)) => self.accepted = last,
                    Poll::Ready(refusal) => return Poll::Ready(Ok(Some(refusal))),
                    Poll::Pending => {
                        ready!(due.map_or(Poll::Pending, |due| timer.poll(due, cx)));
                        break;
                    }
                }
            }
            Poll::Ready(Ok(None))
        })
    }
}

/// If `request` carries many bytes from earlier terms, asks the follower whether it already has those entries. If so, returns the last one.
///
/// A new leader searches for the end of each follower's log by sending entries. A heartbeat finds that end with fewer bytes.
async fn already_held<C: RaftTypes>(
    target: &Target<V09<C>>,
    request: &AppendEntriesRequest<C>,
    within: Duration,
) -> Option<LogId<C::NodeId>> {
    let term = request.vote.leader_id.term;
    let count = request.entries.partition_point(|it| it.log_id.leader_id.term < term);
    let (entries, empty) = (&request.entries[..count], without_entries(request));
    let (last, codec) = (&entries.last()?.log_id, &target.local.codec);
    let bytes = codec.append(MessageType::APP, Append { entries, ..empty }).ok()?.bytes;
    if bytes < LARGE_BYTES {
        return None;
    }
    let question = codec.append(MessageType::HEARTBEAT, Append { prev: Some(last), ..empty });
    match target.call(question.map(|it| it.message), within, Codec::read_append_answer).await {
        Ok((_, Outcome::Accepted(held))) => held.filter(|held| held == last),
        _ => None,
    }
}

/// Sends `request` without its entries. It takes another stream than they do, so it does not wait for them.
async fn heartbeat<C: RaftTypes>(
    target: &Target<V09<C>>,
    request: &AppendEntriesRequest<C>,
    timer: &mut LazyTimer,
    within: Duration,
) -> Result<Outcome<V09<C>>, RpcFailure<C::NodeId>> {
    let encoded = target.local.encode_append(MessageType::HEARTBEAT, without_entries(request));
    let message = encoded.map(|it| it.message);
    match target.call_with(timer, message, within, Codec::read_append_answer).await?.1 {
        Outcome::Accepted(last) if last != request.prev_log_id => Err(target.broken(MISFIT)),
        outcome => Ok(outcome),
    }
}

const MISFIT: &str = "the answer does not fit the request";

/// openraft panics at a response that does not fit its request.
fn response<C: RaftTypes>(
    target: &Target<V09<C>>,
    request: &AppendEntriesRequest<C>,
    outcome: Outcome<V09<C>>,
) -> Response<C> {
    let prev = request.prev_log_id.as_ref();
    let last = request.entries.last().map(|entry| &entry.log_id).or(prev);
    match outcome {
        Outcome::Accepted(acked) if acked.as_ref() == last => Ok(AppendEntriesResponse::Success),
        Outcome::Accepted(acked) => Ok(AppendEntriesResponse::PartialSuccess(acked)),
        Outcome::Conflict(log_id) if Some(&log_id) == prev => Ok(AppendEntriesResponse::Conflict),
        Outcome::HigherVote(other) if other.leader_id > request.vote.leader_id => {
            Ok(AppendEntriesResponse::HigherVote(other))
        }
        _ => Err(target.broken(MISFIT)),
    }
}
