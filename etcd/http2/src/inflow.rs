//! What a request holds in memory, and how much more its client may send.

use crate::budget::{Reservation, Tally};
use bytes::{Buf, Bytes, BytesMut};

/// What is before a message of gRPC: a flag for compression, and the length.
const PREFIX_BYTES: usize = 5;

/// The received bytes of one request.
#[derive(Default)]
pub(crate) struct Inflow {
    /// Whether the body consists of gRPC messages.
    pub(crate) has_messages: bool,
    /// The beginning of a message, or of the body of a call.
    pub(crate) buffer: BytesMut,
    /// How many bytes have left the buffer, and are still held for the handler.
    pub(crate) passed_bytes: usize,
    /// How many bytes the head of the request takes.
    pub(crate) head_bytes: usize,
    /// How many bytes the account of the connection counts for this request.
    pub(crate) counted_bytes: usize,
    /// How much the client may send beyond the setting for all streams. Receiving data lowers it.
    pub(crate) credit: i64,
    pub(crate) reservation: Option<Reservation>,
    /// Whether the stream is in the list of those that wait for a reservation.
    pub(crate) is_waiting: bool,
}

impl Inflow {
    /// Updates the account after a change.
    pub(crate) fn count(&mut self, unreserved: &mut Tally) {
        let reserved = self.reservation.as_ref().map_or(0, |reservation| reservation.bytes);
        let body = (self.buffer.len() + self.passed_bytes).saturating_sub(reserved);
        unreserved.set(&mut self.counted_bytes, self.head_bytes + body);
    }

    /// Returns the length of the message in the buffer with its prefix, once the client has announced it.
    pub(crate) fn announced_bytes(&self) -> Option<usize> {
        message_bytes(&self.buffer).filter(|_| self.has_messages)
    }

    /// Takes the complete messages out of the buffer, or all bytes of a body without messages.
    pub(crate) fn take_complete(&mut self, message_bytes_max: usize) -> Bytes {
        let mut rest: &[u8] = if self.has_messages { &self.buffer } else { &[] };
        while let Some(bytes) = message_bytes(rest).filter(|bytes| *bytes <= message_bytes_max)
            && let Some(after) = rest.get(bytes..)
        {
            rest = after;
        }
        let complete = self.buffer.len() - rest.len();
        if complete == 0 {
            return Bytes::new();
        }
        // This copies the rest, which would keep the complete messages in memory.
        let rest = BytesMut::from(rest);
        self.buffer.truncate(complete);
        std::mem::replace(&mut self.buffer, rest).freeze()
    }
}

fn message_bytes(message: &[u8]) -> Option<usize> {
    let len = message.get(1..PREFIX_BYTES)?.get_u32();
    Some((len as usize).saturating_add(PREFIX_BYTES))
}

/// Returns whether a message of gRPC has the flag for compression.
pub(crate) fn is_compressed(message: &[u8]) -> bool {
    message.first() == Some(&1)
}
