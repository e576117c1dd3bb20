//! Takes answers from the handler, in rounds.
//!
//! A round begins when half of the output is free. In each round, the data that has waited, the streams and the calls
//! all get a share of the output. So none of them can keep the others waiting.

use super::messages::work_bytes;
use super::receive::CALL_BYTES;
use super::send::SHARE_BYTES;
use super::{Connection, OUTPUT_BYTES_MAX, RateCheck, UNREAD_RESPONSES_MAX};
use crate::Handler;
use crate::stream::Call;
use futures_util::StreamExt;
use futures_util::future::{Abortable, abortable};
use futures_util::stream::FuturesUnordered;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};

/// How many bytes canceled requests may hold until they are polled, besides those of a call for each open stream.
const CANCELED_BYTES_MAX: usize = 1 << 20;

impl<S: AsyncRead + AsyncWrite + Unpin, H: Handler> Connection<S, H> {
    /// Begins calls and collects answers. Returns whether there is more to do once the output has room.
    pub(super) fn answer(&mut self, cx: &mut Context<'_>) -> bool {
        while let Poll::Ready(Some((stream, bytes))) = self.taken.poll_recv(cx) {
            self.release(stream, bytes);
        }
        if self.canceled_bytes > CANCELED_BYTES_MAX + self.streams.len() * CALL_BYTES {
            self.drop_canceled();
        }
        let has_more = !self.may_collect() || self.collect(cx);
        self.resize_windows();
        self.reserve(cx);
        has_more
            || (!self.waiting_calls.is_empty() && self.may_answer_calls() && self.quota.may_begin())
    }

    pub(super) fn may_collect(&self) -> bool {
        self.output.len() < OUTPUT_BYTES_MAX / 2
    }

    pub(super) fn may_answer_calls(&self) -> bool {
        self.unread_responses < UNREAD_RESPONSES_MAX && self.account.has_room_for_response()
    }

    /// Runs one round. Returns whether another one may find more.
    fn collect(&mut self, cx: &mut Context<'_>) -> bool {
        while self.window > 0
            && self.may_collect()
            && let Some(id) = self.queue.pop_front()
        {
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.is_queued = false;
                self.send(id);
            }
        }
        // Check this first, so that calls are answered even if the streams then use up the memory.
        let may_answer_calls = self.may_answer_calls();
        let mut has_more = self.collect_pieces(cx);
        if may_answer_calls {
            self.begin_calls();
            has_more |= self.collect_replies(cx);
        }
        has_more || (self.window > 0 && !self.queue.is_empty())
    }

    /// Returns whether collecting stopped because the output is full.
    fn collect_pieces(&mut self, cx: &mut Context<'_>) -> bool {
        let end = (self.output.len() + SHARE_BYTES).max(OUTPUT_BYTES_MAX - SHARE_BYTES);
        while self.output.len() < end
            && self.account.has_room_for_response()
            && let Poll::Ready(Some(next)) = self.pieces.poll_next_unpin(cx)
        {
            if let Ok(Some((stream, answer, piece))) = next {
                self.piece(stream, answer, piece);
            }
        }
        self.output.len() >= end
    }

    fn begin_calls(&mut self) {
        while self.quota.may_begin()
            && let Some(id) = self.waiting_calls.pop_front()
        {
            // The client may have canceled the call.
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            let Some((method, body)) = stream.call.take() else { continue };
            self.quota.count_call();
            let work_bytes = work_bytes(&body);
            let reply = self.handler.call(method, body);
            let (call, abort) = abortable(Call { stream: id, reply });
            stream.abort = Some(abort);
            self.calls.push(call);
            self.work_bytes_left = self.work_bytes_left.saturating_sub(work_bytes);
            if work_bytes > 0 && self.work_bytes_left == 0 {
                return;
            }
        }
    }

    /// Returns whether another round may find more.
    fn collect_replies(&mut self, cx: &mut Context<'_>) -> bool {
        self.rate_check = RateCheck::default();
        let end = (self.output.len() + SHARE_BYTES).max(OUTPUT_BYTES_MAX);
        let pieces = self.pieces.len();
        while let Poll::Ready(Some(reply)) = self.calls.poll_next_unpin(cx) {
            // The client may have canceled the call.
            if let Ok((stream, reply)) = reply {
                self.reply(stream, reply);
            }
            if self.output.len() >= end || !self.may_answer_calls() {
                break;
            }
        }
        // Nothing wakes the task for a new piece before its first poll.
        self.output.len() >= end || self.pieces.len() > pieces
    }

    /// Frees what canceled requests hold. A poll does that too, but there is none while the client does not read.
    pub(super) fn drop_canceled(&mut self) {
        if std::mem::take(&mut self.canceled_bytes) > 0 {
            drop_aborted(&mut self.calls);
            drop_aborted(&mut self.pieces);
        }
    }
}

fn drop_aborted<F: Unpin>(futures: &mut FuturesUnordered<Abortable<F>>) {
    if futures.iter().any(Abortable::is_aborted) {
        *futures = std::mem::take(futures).into_iter().filter(|it| !it.is_aborted()).collect();
    }
}
