//! The appends of one call that wait for their answers.

use super::deadline::Deadline;
use super::repeater::HeartbeatRepeater;
use super::target::{RpcFailure, Target};
use crate::host::calls::{self, Call, Kind, REQUESTS_MAX};
use crate::wire::Codec;
use crate::wire::append::{Append, Encoded, Outcome, REQUEST_BYTES};
use crate::wire::release::Release;
use raftwire::raftpb::MessageType;
use std::collections::VecDeque;
use std::fmt;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

/// No further request is sent while as many bytes are unanswered as the window allows. It grows with each answer. So a
/// call that fails leaves little in the queue, in front of the next one.
const WINDOW_BYTES_MIN: usize = 256 << 10;
const WINDOW_BYTES_MAX: usize = 8 << 20;

/// openraft probes for the end of a node's log, and each probe carries entries. So a message above this size waits until
/// the node has accepted another one.
const UNCONFIRMED_BYTES_MAX: usize = 2 * REQUEST_BYTES;

/// The limit after a rejected request or a lost message. A new node always rejects the first probe.
const UNMATCHED_BYTES_MAX: usize = 64 << 10;

pub(crate) struct AppendWindow<R: Release> {
    call: Call,
    unanswered: VecDeque<Sent<R>>,
    bytes: usize,
    /// The average entry size in the last non-empty request.
    pub(crate) entry_bytes: usize,
    window_bytes: usize,
    is_confirmed: bool,
    deadline: Deadline,
    repeater: Option<Box<HeartbeatRepeater>>,
}

/// A request that was sent.
struct Sent<R: Release> {
    prev: Option<R::LogId>,
    last: Option<R::LogId>,
    bytes: usize,
}

impl<R: Release> AppendWindow<R> {
    /// `timeout` is the least time that the node gets for an answer.
    pub(crate) fn new(target: &Target<R>, timeout: Duration) -> Self {
        Self {
            call: target.local.calls.open(target.member, Kind::Appends),
            unanswered: VecDeque::new(),
            bytes: 0,
            entry_bytes: 0,
            window_bytes: WINDOW_BYTES_MIN,
            is_confirmed: false,
            deadline: Deadline::new(target, timeout),
            repeater: None,
        }
    }

    /// Creates the window of one heartbeat. `target` must send only heartbeats.
    pub(crate) fn of_heartbeat(target: &Target<R>, interval: Duration) -> Self {
        Self { deadline: Deadline::of_heartbeat(target, interval), ..Self::new(target, interval) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.unanswered.is_empty()
    }

    /// Returns how many bytes are not answered.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn has_room(&self) -> bool {
        self.unanswered.len() < REQUESTS_MAX && self.bytes < self.window_bytes
    }

    /// Returns the last entry of the newest request that is not answered, if that request has entries.
    pub(crate) fn newest_entry(&self) -> Option<&R::LogId> {
        self.unanswered.back().filter(|it| it.prev != it.last)?.last.as_ref()
    }

    /// Sends one message with the first entries of `append`, and returns their number. It may be 0.
    ///
    /// Returns `None` if the message must wait for the next answer, as it does if the queue is full.
    pub(crate) fn send(
        &mut self,
        target: &Target<R>,
        message_type: MessageType,
        append: Append<'_, R>,
    ) -> Result<Option<usize>, RpcFailure<R::Id>> {
        // A connection may have ended while the call was idle. No request was lost then, so a new call begins.
        if self.is_empty() && !self.call.is_quiet() {
            self.call = target.local.calls.open(target.member, Kind::Appends);
            // The node may be down, so send an empty append before a large one.
            self.is_confirmed = false;
            target.is_matched.store(false, Relaxed);
        }
        let (prev, entries) = (append.prev.cloned(), append.entries);
        let empty = Append { entries: &[], ..append };
        let encoded = target.local.encode_append(message_type, append);
        // The error would end the call, and the leader would miss the answers for the earlier entries.
        if encoded.is_err() && !self.is_empty() {
            return Ok(None);
        }
        let Encoded { message, count, bytes } =
            encoded.map_err(|it| target.refused(it)).inspect_err(|it| target.warn(it))?;
        let is_matched = target.is_matched.load(Relaxed);
        let bytes_max = if is_matched { UNCONFIRMED_BYTES_MAX } else { UNMATCHED_BYTES_MAX };
        if bytes > bytes_max && !self.is_confirmed && prev.is_some() {
            self.window_bytes = 0;
            return if self.is_empty() { self.send(target, message_type, empty) } else { Ok(None) };
        }
        if let Some(interval) = self.deadline.exceeded_interval() {
            self.repeater = Some(Box::new(HeartbeatRepeater::new(message.clone(), interval)));
        }
        match target.send(&self.call, message) {
            Err(RpcFailure::Broken(_)) if !self.is_empty() => return Ok(None),
            sent => sent?,
        }
        if self.is_empty() {
            self.deadline.renew();
        }
        let last = entries[..count].last().map(|entry| R::entry_id(entry).into_owned());
        let last = last.or_else(|| prev.clone());
        self.unanswered.push_back(Sent { prev, last, bytes });
        self.bytes += bytes;
        self.entry_bytes = bytes.checked_div(count).unwrap_or(self.entry_bytes);
        Ok(Some(count))
    }

    /// Waits for the next answer. Call this only while a request is not answered.
    pub(crate) fn poll_answer(
        &mut self,
        target: &Target<R>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Outcome<R>, RpcFailure<R::Id>>> {
        let Poll::Ready(answer) = self.call.poll_answer(cx) else {
            self.repeater.iter_mut().for_each(|it| it.poll(target, cx));
            let waited = ready!(self.deadline.poll(target, self.bytes, cx));
            return Poll::Ready(Err(target.timed_out(waited)));
        };
        if answer.as_ref().is_some_and(|answer| answer.message_type == calls::INTERRUPTED) {
            return Poll::Ready(Err(target.broken("a connection has ended before the answer")));
        }
        let answer = target.read_answer(answer, Codec::read_append_answer);
        let (count, outcome) = answer.inspect_err(|fault| target.warn(fault))?;
        self.deadline.answered(target);
        target.is_matched.store(matches!(outcome, Outcome::Accepted(_)), Relaxed);
        self.remove(count, &outcome).ok_or_else(|| target.broken("a message was lost"))?;
        Poll::Ready(Ok(outcome))
    }

    /// Removes the next `count` requests. Returns `None` if `outcome` does not fit the last one, because a message was lost.
    fn remove(&mut self, count: u64, outcome: &Outcome<R>) -> Option<()> {
        let position = usize::try_from(count).ok()?.checked_sub(1)?;
        self.unanswered.get(position).filter(|request| match outcome {
            Outcome::Accepted(last) => *last == request.last,
            Outcome::Conflict(id) | Outcome::Hinted(id, _) => Some(id) == request.prev.as_ref(),
            Outcome::HigherVote(_) => true,
        })?;
        let bytes: usize = self.unanswered.drain(..=position).map(|it| it.bytes).sum();
        self.bytes -= bytes;
        self.window_bytes = (self.window_bytes + bytes).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
        self.is_confirmed = true;
        self.deadline.renew();
        Some(())
    }
}

impl<R: Release> fmt::Debug for AppendWindow<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AppendWindow").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}
