//! Decodes a received HTTP body into messages, without copying. Sans-IO.
//!
//! ```text
//! buffer   │ payload, not decoded yet │ gap │ raw: framing and payload as received │ room
//!                                       └─ framing that was removed
//! ```
//!
//! All frames of a chunk are decoded before the framing after it is parsed. So a gap only exists if a frame
//! lies across two chunks. This crate's writer puts each batch into one chunk, so it causes no gaps. etcd's
//! writer ends a chunk after 2048 bytes and around large writes.
//!
//! The decoder closes a gap by moving the shorter side: the beginning of the frame up, or the next chunk
//! down. So at most one byte is moved for each byte received, however the peer splits its chunks.
//!
//! `codec` decodes the frames, and `delivery.rs` reads the socket.

use crate::GroupId;
use crate::buf::{Need, ReceiveBuffer, Space};
use crate::codec::{self, Frame, groups, message, msgappv2};
use crate::error::DecodeError;
use crate::http::{Body, Step};
use crate::raftpb::RaftMessage;
use crate::transport::ConnectionError;
use crate::transport::protocol::etcd_2;
use crate::transport::protocol::stream_codec::StreamCodec;
use bytes::{Buf, BytesMut};
use std::time::Instant;

/// The received bytes of one stream, and the decoders of its framing and its messages.
pub(super) struct StreamDecoder<M: RaftMessage> {
    buffer: ReceiveBuffer,
    body: Body,
    frames: AnyDecoder<M>,
    /// Whether `buffer` holds only payload, which is being decoded.
    is_decoding: bool,
    /// While decoding: the bytes that follow the payload.
    rest: BytesMut,
    /// While not decoding: the length of the payload in `buffer`, and of the gap after it.
    payload: usize,
    gap: usize,
}

impl<M: RaftMessage> StreamDecoder<M> {
    pub(super) fn new(
        codec: StreamCodec,
        config: codec::CodecConfig,
        body: Body,
        buffer: ReceiveBuffer,
    ) -> Self {
        let frames = match codec {
            StreamCodec::MsgAppV2 => AnyDecoder::MsgAppV2(msgappv2::Decoder::new(config)),
            StreamCodec::Message => AnyDecoder::Message(message::Decoder::new(config)),
            StreamCodec::Groups(_) => AnyDecoder::Groups(Box::new(groups::Decoder::new(config))),
            StreamCodec::Etcd2 { term } => AnyDecoder::Etcd2(etcd_2::Decoder::new(config, term)),
        };
        Self { buffer, body, frames, is_decoding: false, rest: BytesMut::new(), payload: 0, gap: 0 }
    }

    /// Returns room for the next read. Call it after [`advance`](Self::advance) returned `false`.
    pub(super) fn space(&mut self, now: Instant) -> Result<Space<'_>, DecodeError> {
        let needed = self.frames.needed();
        self.buffer.space(needed, now)
    }

    /// Returns the next message of the current payload. After `None`, call [`advance`](Self::advance).
    ///
    /// It returns the result of the codec as it is. To convert it would copy the message twice.
    #[inline]
    pub(super) fn decode(&mut self) -> Result<Option<Frame<M>>, DecodeError> {
        if self.is_decoding { self.frames.decode(&mut self.buffer) } else { Ok(None) }
    }

    /// Fills `batch` with the messages that have arrived, until it has `len_max`. Call it only for a stream with groups.
    pub(super) fn decode_batch(
        &mut self,
        batch: &mut Vec<(GroupId, M)>,
        len_max: usize,
    ) -> Result<(), ConnectionError> {
        loop {
            if self.is_decoding
                && let AnyDecoder::Groups(decoder) = &mut self.frames
            {
                decoder.decode_batch(&mut self.buffer, batch, len_max)?;
            }
            if batch.len() >= len_max || !self.advance()? {
                return Ok(());
            }
        }
    }

    /// Records a link heartbeat. The stream releases its block if it has received few bytes since the last link heartbeat.
    #[cold]
    pub(super) fn tick(&mut self) {
        self.buffer.tick();
    }

    /// Returns the group of the last message, if the stream has groups.
    #[inline]
    pub(super) fn group(&self) -> Option<GroupId> {
        match &self.frames {
            AnyDecoder::Groups(decoder) => Some(decoder.group()),
            _ => None,
        }
    }

    /// Goes on to the next payload. Returns `false` if more bytes or more memory are needed.
    ///
    /// [`space`](Self::space) tells the two cases apart.
    pub(super) fn advance(&mut self) -> Result<bool, ConnectionError> {
        if self.is_decoding {
            if matches!(self.frames.needed(), Need::Memory(_)) {
                return Ok(false);
            }
            self.is_decoding = false;
            self.payload = self.buffer.unparsed().len();
            self.join_rest();
        }
        self.is_decoding = self.next_payload()?;
        Ok(self.is_decoding)
    }

    /// Finds the next payload in the HTTP body. Returns `false` if there is none yet.
    #[inline]
    fn next_payload(&mut self) -> Result<bool, ConnectionError> {
        let (bytes, _) = self.buffer.parts();
        // If the sender writes one message at a time, each read returns exactly one HTTP chunk.
        if self.payload + self.gap == 0 && self.body.is_between_chunks() {
            if bytes.is_empty() {
                return Ok(false);
            }
            if let Some(payload) = self.body.only_chunk(bytes) {
                bytes.truncate(payload.end);
                bytes.advance(payload.start);
                self.payload = payload.len();
                return Ok(true);
            }
        }
        self.step_to_payload()
    }

    #[inline(never)]
    fn step_to_payload(&mut self) -> Result<bool, ConnectionError> {
        let (bytes, _) = self.buffer.parts();
        loop {
            let raw = bytes.get(self.payload + self.gap..).unwrap_or_default();
            match self.body.step(raw)? {
                Some(Step::Framing(len)) if self.payload == 0 => {
                    bytes.advance(self.gap + len);
                    self.gap = 0;
                }
                Some(Step::Framing(len)) => self.gap += len,
                Some(Step::Payload(len)) => {
                    if self.gap > 0 {
                        self.close_gap(len);
                    }
                    self.payload += len;
                    self.split_off_rest()?;
                    return Ok(true);
                }
                Some(Step::End) | None => {
                    let rest = raw.len();
                    bytes.truncate(self.payload);
                    self.gap = 0;
                    return if rest == 0 {
                        Ok(false)
                    } else {
                        Err(ConnectionError::UnexpectedBytes)
                    };
                }
            }
        }
    }

    /// Joins the payload before the gap with the `len` bytes after it, which have all arrived.
    fn close_gap(&mut self, len: usize) {
        let (bytes, _) = self.buffer.parts();
        let raw = self.payload + self.gap;
        if self.payload <= len {
            bytes.copy_within(..self.payload, self.gap);
            bytes.advance(self.gap);
            self.gap = 0;
        } else {
            bytes.copy_within(raw..raw + len, self.payload);
        }
    }

    /// Moves everything after the payload out of `buffer`.
    fn split_off_rest(&mut self) -> Result<(), ConnectionError> {
        let (bytes, _) = self.buffer.parts();
        let raw = bytes.get(self.payload + self.gap..).unwrap_or_default();
        // Nearly always only the CRLF of the chunk is left. Removing it here saves a split.
        if raw.len() <= 2 {
            // Ignore an error here. The same step fails again after the chunk is decoded.
            let framing = match self.body.step(raw) {
                Ok(Some(Step::Framing(len))) => len,
                _ => 0,
            };
            if framing == raw.len() {
                bytes.truncate(self.payload);
                self.gap = 0;
                return Ok(());
            }
            self.gap += framing;
        }
        self.rest = bytes.split_off(self.payload);
        Ok(())
    }

    /// Undoes [`split_off_rest`](Self::split_off_rest).
    fn join_rest(&mut self) {
        let (bytes, _) = self.buffer.parts();
        if !self.rest.is_empty() {
            bytes.unsplit(std::mem::take(&mut self.rest));
        }
    }

    /// Returns about how many bytes are missing of a frame or a chunk that has begun, or `None` if neither has.
    pub(super) fn missing_bytes(&self) -> Option<usize> {
        let of_chunk = usize::try_from(self.body.payload_left()).ok().filter(|bytes| *bytes > 0);
        self.missing_of_frame().max(of_chunk)
    }

    fn missing_of_frame(&self) -> Option<usize> {
        let Need::Bytes(needed) = self.frames.needed() else {
            return None;
        };
        let later = match &self.frames {
            AnyDecoder::MsgAppV2(decoder) => decoder.predicted_bytes(),
            _ => 0,
        };
        self.is_within_frame().then(|| needed.saturating_sub(self.payload).saturating_add(later))
    }

    fn is_within_frame(&self) -> bool {
        let is_within_entries = match &self.frames {
            AnyDecoder::MsgAppV2(decoder) => decoder.is_within_entries(),
            AnyDecoder::Message(_) => false,
            AnyDecoder::Groups(decoder) => decoder.is_within_frame(),
            AnyDecoder::Etcd2(decoder) => decoder.is_within_entries(),
        };
        self.payload > 0 || is_within_entries
    }

    /// Whether all received bytes are decoded, and they end with a frame and a chunk.
    #[inline]
    pub(super) fn is_drained(&self) -> bool {
        self.body.is_between_chunks() && self.is_between_frames()
    }

    /// Whether all received frames are decoded, and no further one has begun.
    #[inline]
    pub(super) fn is_between_frames(&self) -> bool {
        !self.is_decoding && !self.is_within_frame()
    }

    /// Whether the HTTP body has ended and all its messages are decoded.
    pub(super) fn is_over(&self) -> bool {
        // Payload that waits for memory still has to be decoded.
        self.body.is_over() && !self.is_decoding
    }

    /// Returns how the stream ended. Call it after the last read.
    pub(super) fn finish(&self) -> ConnectionError {
        let body = self.body.finish().map_err(ConnectionError::Body);
        match body.and_then(|()| Ok(self.frames.finish(&self.buffer)?)) {
            Ok(()) => ConnectionError::Closed,
            Err(error) => error,
        }
    }
}

/// The decoder of a stream.
#[allow(
    clippy::large_enum_variant,
    reason = "a stream has only one, and a box would slow each append"
)]
enum AnyDecoder<M: RaftMessage> {
    MsgAppV2(msgappv2::Decoder<M>),
    Message(message::Decoder<M>),
    Groups(Box<groups::Decoder<M>>),
    Etcd2(etcd_2::Decoder<M>),
}

impl<M: RaftMessage> AnyDecoder<M> {
    fn needed(&self) -> Need {
        match self {
            Self::MsgAppV2(decoder) => decoder.needed(),
            Self::Message(decoder) => decoder.needed(),
            Self::Groups(decoder) => decoder.needed(),
            Self::Etcd2(decoder) => decoder.needed(),
        }
    }

    #[inline]
    fn decode(&mut self, buffer: &mut ReceiveBuffer) -> Result<Option<Frame<M>>, DecodeError> {
        match self {
            Self::MsgAppV2(decoder) => decoder.decode(buffer),
            Self::Message(decoder) => decoder.decode(buffer),
            Self::Groups(decoder) => decoder.decode(buffer),
            Self::Etcd2(decoder) => decoder.decode(buffer),
        }
    }

    fn finish(&self, buffer: &ReceiveBuffer) -> Result<(), DecodeError> {
        match self {
            Self::MsgAppV2(decoder) => decoder.finish(buffer).map(drop),
            Self::Message(decoder) => decoder.finish(buffer).map(drop),
            Self::Groups(decoder) => decoder.finish(buffer),
            Self::Etcd2(decoder) => decoder.finish(buffer).map(drop),
        }
    }
}

#[cfg(test)]
mod tests;
