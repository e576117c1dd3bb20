//! Decides how much the client may send, so that its requests fit into the budget.
//!
//! The window of the connection is always renewed. If it were held back, a client that interleaves its messages could
//! fill it without completing any. The windows of the streams do the work:
//!
//! - A message that is longer than the window gets the rest once there is a reservation for all of it. So each
//!   reservation leads to a complete message, which frees it.
//! - While the connection holds many other bytes, a SETTINGS frame shrinks the windows of all streams. Then all but
//!   the shortest messages need a reservation.

use super::Connection;
use crate::Handler;
use crate::budget::Reservation;
use crate::frame::{self, Prefix};
use crate::inflow::is_compressed;
use crate::stream::{Incoming, Stream};
use bytes::BufMut;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};

/// How many bytes a client may send on a stream without a reservation.
pub(super) const STREAM_WINDOW: usize = 128 << 10;

/// The same while the connection holds many bytes. 10 000 such windows have 20 MiB.
pub(super) const TIGHT_STREAM_WINDOW: usize = 2 << 10;

/// A reservation that the connection waits for.
pub(super) struct PendingReservation {
    bytes: usize,
    reservation: BoxFuture<'static, Option<Reservation>>,
}

impl<H: Handler> Stream<H> {
    /// Returns how many bytes the client has to send before the handler gets anything, as far as that is known.
    fn missing_bytes(&self, body_bytes_max: usize) -> usize {
        let unknown = if self.inflow.reservation.is_some() { body_bytes_max } else { 0 };
        self.inflow.announced_bytes().unwrap_or(unknown).saturating_sub(self.inflow.buffer.len())
    }

    /// Returns the size of the reservation without which the request cannot go on.
    fn wanted_bytes(&self, window: usize, body_bytes_max: usize) -> Option<usize> {
        let inflow = &self.inflow;
        if inflow.reservation.is_some() {
            return None;
        }
        if self.unpacked_bytes > 0 {
            return Some(inflow.passed_bytes.saturating_add(self.unpacked_bytes));
        }
        // Some clients need a window even for the empty frame that ends a request.
        let fits = inflow.buffer.len() + self.missing_bytes(body_bytes_max) < window;
        if fits || inflow.passed_bytes > 0 {
            return None;
        }
        let bytes = inflow.announced_bytes().unwrap_or(body_bytes_max);
        match self.request {
            // Calls that held one reservation and waited for another could wait for each other.
            Incoming::Call(_) if is_compressed(&inflow.buffer) => {
                Some(bytes.saturating_add(body_bytes_max))
            }
            Incoming::Call(_) | Incoming::Body(_) => Some(bytes),
            Incoming::Ignored | Incoming::Over => None,
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin, H: Handler> Connection<S, H> {
    /// Lets the client send more on a stream, or puts the stream in line for a reservation.
    pub(super) fn open_window(&mut self, id: u32) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let bytes_max = self.handler.call_bytes_max();
        if stream.wanted_bytes(self.receive_window, bytes_max).is_some() {
            if !std::mem::replace(&mut stream.inflow.is_waiting, true) {
                self.waiting_for_memory.push_back(id);
            }
            return;
        }
        if !matches!(stream.request, Incoming::Call(_) | Incoming::Body(_)) {
            return;
        }
        let (missing, window) =
            (signed(stream.missing_bytes(bytes_max)), signed(self.receive_window));
        let inflow = &mut stream.inflow;
        let is_handler_idle = inflow.passed_bytes == 0;
        let credit = match inflow.reservation {
            Some(_) if is_handler_idle => missing,
            _ => -signed(inflow.buffer.len() + inflow.passed_bytes),
        };
        let owed = credit - inflow.credit;
        let is_blocked = is_handler_idle && window + inflow.credit <= missing;
        if owed >= window / 2 || (owed > 0 && is_blocked) {
            inflow.credit = credit;
            self.write_window(id, usize::try_from(owed).unwrap_or_default());
        }
    }

    /// Reserves memory for the streams that wait, in their order.
    pub(super) fn reserve(&mut self, cx: &mut Context<'_>) {
        while let Some(&id) = self.waiting_for_memory.front() {
            let (window, bytes_max) = (self.receive_window, self.handler.call_bytes_max());
            let wanted = self.streams.get(&id).and_then(|it| it.wanted_bytes(window, bytes_max));
            let reservation = match wanted.map(|bytes| self.poll_reservation(bytes, cx)) {
                Some(None) => return,
                reservation => reservation.flatten(),
            };
            self.waiting_for_memory.pop_front();
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            stream.inflow.is_waiting = false;
            if let Some(reservation) = reservation {
                self.account.add(&reservation);
                stream.inflow.reservation = Some(reservation);
                stream.inflow.count(&mut self.account.unreserved);
                if std::mem::take(&mut stream.unpacked_bytes) > 0 {
                    self.waiting_calls.push_back(id);
                }
            }
            self.open_window(id);
        }
        self.pending = None;
    }

    fn poll_reservation(&mut self, bytes: usize, cx: &mut Context<'_>) -> Option<Reservation> {
        let pending = self.pending.take().filter(|pending| pending.bytes == bytes);
        if !self.account.may_reserve(bytes) {
            return None;
        }
        if let Some(reservation) = self.account.try_reserve(bytes) {
            return Some(reservation);
        }
        let mut pending = pending.or_else(|| {
            Some(PendingReservation { bytes, reservation: self.account.reserve(bytes)? })
        })?;
        match pending.reservation.poll_unpin(cx) {
            Poll::Ready(reservation) => reservation,
            Poll::Pending => {
                self.pending = Some(pending);
                None
            }
        }
    }

    /// Shrinks the windows of all streams while the connection holds many bytes, and restores them afterwards.
    pub(super) fn resize_windows(&mut self) {
        let (bytes, easy_bytes) = (self.account.unreserved.bytes(), self.account.easy_bytes());
        let window = if bytes > easy_bytes {
            TIGHT_STREAM_WINDOW
        } else if bytes < easy_bytes / 4 && self.waiting_for_memory.is_empty() {
            STREAM_WINDOW
        } else {
            return;
        };
        if std::mem::replace(&mut self.receive_window, window) == window {
            return;
        }
        Prefix { len: 6, kind: frame::SETTINGS, flags: 0, stream: 0 }
            .write(&mut self.output.frames);
        // SETTINGS_INITIAL_WINDOW_SIZE
        self.output.frames.put_u16(4);
        self.output.frames.put_uint(window as u64, 4);
        if window == TIGHT_STREAM_WINDOW {
            let mut ids: Vec<_> = self.streams.keys().copied().collect();
            ids.sort_unstable();
            ids.into_iter().for_each(|id| self.open_window(id));
        }
    }
}

/// Converts a number of bytes for sums with windows, which have 31 bits.
pub(super) fn signed(bytes: usize) -> i64 {
    const BYTES_MAX: i32 = i32::MAX - (1 << 20);
    i32::try_from(bytes).unwrap_or(BYTES_MAX).min(BYTES_MAX).into()
}
