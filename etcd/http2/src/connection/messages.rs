//! Passes the bodies of requests to the handler.
//!
//! The handler gets only complete messages. So the connection counts each byte of an incomplete one.

use super::flow::{STREAM_WINDOW, TIGHT_STREAM_WINDOW, signed};
use super::receive::Violation;
use super::{Connection, RateCheck};
use crate::frame::{self, Prefix};
use crate::inflow::is_compressed;
use crate::stream::Incoming;
use crate::{Handler, Reason};
use std::mem::take;
use tokio::io::{AsyncRead, AsyncWrite};

/// What a piece of a body takes besides its bytes.
const PIECE_BYTES: usize = 64;

/// How many bytes one compressed byte may stand for. This is the limit of gzip.
const UNPACKED_PER_BYTE: usize = 1032;

impl<S: AsyncRead + AsyncWrite + Unpin, H: Handler> Connection<S, H> {
    /// Adds the payload of a DATA frame to its request.
    pub(super) fn add_to_request(
        &mut self,
        prefix: Prefix,
        payload: &[u8],
    ) -> Result<(), Violation> {
        let (id, is_last) = (prefix.stream, prefix.has(frame::END_STREAM));
        let error = |reason| Violation::Stream(id, reason);
        let Some(stream) = self.streams.get_mut(&id) else {
            self.check_not_idle(id)?;
            let is_expected = self.ended_early.contains(&id);
            return if is_expected { Ok(()) } else { Err(error(Reason::StreamClosed)) };
        };
        // The client may not know yet that the windows have shrunk.
        stream.inflow.credit -= signed(prefix.len);
        if stream.inflow.credit + signed(STREAM_WINDOW) < 0 {
            return Err(error(Reason::FlowControl));
        }
        if let Some(left) = &mut stream.length_left {
            let rest = left.checked_sub(payload.len() as u64);
            *left = rest.ok_or_else(|| error(Reason::Protocol))?;
        }
        let (inflow, bytes_max) = (&mut stream.inflow, self.handler.call_bytes_max());
        match stream.request {
            Incoming::Over => return Err(error(Reason::StreamClosed)),
            Incoming::Ignored if is_last => return self.end_request(id, Incoming::Over),
            Incoming::Ignored => return Ok(()),
            Incoming::Call(_) | Incoming::Body(_) => {}
        }
        self.has_received_data |= !payload.is_empty();
        stream.rate_check.add(payload.len());
        if inflow.reservation.is_some()
            && inflow.passed_bytes == 0
            && let Some(bytes) = inflow.announced_bytes()
        {
            inflow.buffer.reserve(bytes.saturating_sub(inflow.buffer.len()));
        }
        // This copies the payload, which is a part of a larger buffer and would keep all of it in memory.
        inflow.buffer.extend_from_slice(payload);
        if let Incoming::Body(sender) = &stream.request {
            let messages = inflow.take_complete(bytes_max);
            if !messages.is_empty() {
                self.work_bytes_left = self.work_bytes_left.saturating_sub(work_bytes(&messages));
                inflow.passed_bytes += messages.len() + PIECE_BYTES;
                stream.rate_check = RateCheck::default();
                // Sending fails if the handler has dropped the body.
                let _ = sender.send(Some(messages));
            }
        }
        inflow.count(&mut self.account.unreserved);
        if inflow.reservation.is_none() && self.account.is_overdrawn() {
            return Err(error(stream.refusal()));
        }
        if is_last {
            return self.end_request(id, Incoming::Over);
        }
        let announced = inflow.announced_bytes().unwrap_or(bytes_max);
        if announced > bytes_max || inflow.buffer.len() > announced {
            return self.end_request(id, Incoming::Ignored);
        }
        self.open_window(id);
        Ok(())
    }

    /// Passes all that has arrived to the handler, which gets nothing after that.
    ///
    /// `next` tells whether the request is over, or whether its rest is ignored.
    pub(super) fn end_request(
        &mut self,
        id: u32,
        next: Incoming<H::Method>,
    ) -> Result<(), Violation> {
        let Some(stream) = self.streams.get_mut(&id) else { return Ok(()) };
        if matches!(next, Incoming::Over) && stream.length_left.is_some_and(|left| left > 0) {
            return Err(Violation::Stream(id, Reason::Protocol));
        }
        let inflow = &mut stream.inflow;
        let rest = take(&mut inflow.buffer).freeze();
        inflow.passed_bytes += rest.len();
        stream.rate_check = RateCheck::default();
        match std::mem::replace(&mut stream.request, next) {
            Incoming::Call(method) => {
                if is_compressed(&rest) && inflow.reservation.is_none() {
                    match self.handler.unpacked_bytes(&rest) {
                        bytes @ ..TIGHT_STREAM_WINDOW => inflow.passed_bytes += bytes,
                        bytes => stream.unpacked_bytes = bytes,
                    }
                    inflow.count(&mut self.account.unreserved);
                }
                let is_first = self.handler.is_first(&method);
                stream.call = Some((method, rest));
                match stream.unpacked_bytes {
                    0 if is_first => self.waiting_calls.push_front(id),
                    0 => self.waiting_calls.push_back(id),
                    _ => self.open_window(id),
                }
            }
            Incoming::Body(sender) => {
                // Sending fails if the handler has dropped the body.
                if !rest.is_empty() {
                    inflow.passed_bytes += PIECE_BYTES;
                    let _ = sender.send(Some(rest));
                }
                if matches!(stream.request, Incoming::Over) {
                    let _ = sender.send(None);
                }
            }
            Incoming::Ignored => {}
            Incoming::Over => return Err(Violation::Stream(id, Reason::StreamClosed)),
        }
        Ok(())
    }

    /// Lets the client send as many further bytes as the handler of a stream has read.
    pub(super) fn release(&mut self, id: u32, bytes: usize) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.inflow.passed_bytes -= bytes + PIECE_BYTES;
        // A stream gets a reservation only after the handler has read all earlier messages.
        self.account.release(stream.inflow.reservation.take());
        stream.inflow.count(&mut self.account.unreserved);
        self.open_window(id);
    }
}

/// Returns how many bytes the handler may have to unpack for messages.
pub(super) fn work_bytes(messages: &[u8]) -> usize {
    if is_compressed(messages) { messages.len().saturating_mul(UNPACKED_PER_BYTE) } else { 0 }
}
