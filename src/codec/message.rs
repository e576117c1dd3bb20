//! The message stream. Each frame is a length followed by a whole message.
//!
//! ```text
//! u64 length | length bytes: Message
//! ```
//!
//! The stream has no state. A link heartbeat is an ordinary message. The decoder recognises it by
//! its fields ([`Head::is_link_heartbeat`](crate::raftpb::Head::is_link_heartbeat)), because its
//! length differs between releases.
//!
//! ```
//! use raftwire::MemberId;
//! use raftwire::buf::WriteQueue;
//! use raftwire::codec::{CodecConfig, message::Encoder};
//! use raftwire::raftpb::{Dialect, Message, MessageType};
//! # use bytes::Buf;
//!
//! let heartbeat = Message {
//!     message_type: MessageType::HEARTBEAT,
//!     to: MemberId(2), from: MemberId(1), term: 2, commit: 15,
//!     ..Message::default()
//! };
//! let (mut config, mut queue) = (CodecConfig::default(), WriteQueue::new());
//! config.dialect = Dialect::V3_7;
//! Encoder::new(config).encode(&heartbeat, &mut queue)?;
//! let frame = queue.copy_to_bytes(queue.remaining());
//! assert_eq!(frame[..8], [0, 0, 0, 0, 0, 0, 0, 10]);
//! //                      type     to       from     term     commit
//! assert_eq!(frame[8..], [0x08, 8, 0x10, 2, 0x18, 1, 0x20, 2, 0x40, 15]);
//! # Ok::<(), raftwire::error::EncodeError>(())
//! ```
//!
//! Source: etcd 3.7.4, `server/etcdserver/api/rafthttp/msg_codec.go:34-70`. The frame is the same since 3.4.

use super::whole_message::{self, LENGTH_BYTES, check_length, peek_length};
use super::{CodecConfig, Deviations, Frame, FrameKind};
use crate::buf::{Need, PayloadSlicer, ReceiveBuffer, WriteQueue};
use crate::error::{DecodeError, DecodeErrorKind, EncodeError};
use crate::raftpb::{DecodeFailure, EntrylessMessage, Parts, RaftMessage, read_entryless};
use bytes::{Buf, Bytes, BytesMut};
use std::fmt;
use std::marker::PhantomData;

/// Encodes the message stream of one connection.
#[derive(Clone, Debug)]
pub struct Encoder {
    config: CodecConfig,
}

impl Encoder {
    /// Creates the encoder of a new connection.
    #[must_use]
    pub fn new(config: CodecConfig) -> Self {
        Self { config }
    }

    /// Queues `message`.
    ///
    /// # Errors
    ///
    /// The message is longer than [`message_bytes_max`](super::Limits::message_bytes_max), is
    /// nested too deep, or has a field that the [dialect](crate::raftpb::Dialect) lacks. Then
    /// nothing is queued.
    pub fn encode<M: RaftMessage>(
        &mut self,
        message: &M,
        queue: &mut WriteQueue,
    ) -> Result<FrameKind, EncodeError> {
        whole_message::encode(message, &self.config, queue)?;
        Ok(FrameKind::Message)
    }
}

#[cfg(feature = "net")]
pub(crate) use super::whole_message::encode_bare;

/// Decodes the message stream of one connection.
pub struct Decoder<M: RaftMessage> {
    config: CodecConfig,
    messages: PhantomData<fn() -> M>,
    /// The stream offset of the first unparsed byte.
    offset: u64,
    /// A whole frame that waits for memory.
    waiting_frame: Option<Bytes>,
    needed: Need,
    failed: Option<DecodeError>,
}

impl<M: RaftMessage> Decoder<M> {
    /// Creates the decoder of a new connection.
    #[must_use]
    pub fn new(config: CodecConfig) -> Self {
        Self {
            config: config.with_sane_limits(),
            messages: PhantomData,
            offset: 0,
            waiting_frame: None,
            needed: Need::Bytes(1),
            failed: None,
        }
    }

    /// Returns what [`decode`](Self::decode) needs before it can continue.
    ///
    /// Pass it to [`ReceiveBuffer::space`].
    #[must_use]
    pub fn needed(&self) -> Need {
        self.needed
    }

    /// Returns the offset of the next frame from the start of the stream.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset - self.waiting_frame.as_ref().map_or(0, Bytes::len) as u64
    }

    /// Lets the next frame begin at `offset` of the stream.
    pub(super) fn begin(&mut self, offset: u64) {
        self.offset = offset;
    }

    /// Decodes the next frame.
    ///
    /// Returns `None` if it needs more bytes or more memory; see [`needed`](Self::needed).
    ///
    /// # Errors
    ///
    /// A length is above its limit, or the protobuf is malformed. The stream cannot be resumed, and
    /// every further call returns the same error.
    #[inline]
    pub fn decode(
        &mut self,
        received: &mut ReceiveBuffer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        let (input, slicer) = received.parts();
        self.decode_from(input, slicer)
    }

    #[inline]
    pub(crate) fn decode_from(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        let Some((count, entryless)) = self.read_entryless(input) else {
            return self.decode_any(input, slicer);
        };
        let context = match entryless.context {
            Some(span) => Some(slicer.only_payload(input, count, span)),
            None => {
                input.advance(count);
                None
            }
        };
        let (offset, len) = (self.offset, count as u64);
        self.offset += len;
        self.needed = Need::Bytes(LENGTH_BYTES);
        slicer.record_parsed(count);
        slicer.record_item(count);
        let message = M::from_parts(Parts {
            head: entryless.head,
            entries: Vec::new(),
            charge: None,
            context,
            snapshot: None,
            responses: Vec::new(),
        });
        let deviations = Deviations::default();
        Ok(Some(Frame { kind: FrameKind::Message, offset, len, message, deviations }))
    }

    /// Reads the next frame if it has arrived and its message has no entries. Also returns the
    /// length of the frame.
    #[inline]
    fn read_entryless(&self, input: &[u8]) -> Option<(usize, EntrylessMessage)> {
        if self.failed.is_some() || self.waiting_frame.is_some() {
            return None;
        }
        let length = peek_length(input, 0)?;
        if length > self.config.limits.message_bytes_max {
            return None;
        }
        let frame = input.get(..LENGTH_BYTES + usize::try_from(length).ok()?)?;
        let message = read_entryless(frame, LENGTH_BYTES, self.config.dialect)?;
        // The general decoder returns the error for a type that `M` does not know.
        M::knows_message_type(message.head.message_type).then_some((frame.len(), message))
    }

    #[inline(never)]
    fn decode_any(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let decoded = self.decode_frame(input, slicer);
        if let Err(error) = &decoded {
            self.failed = Some(*error);
        }
        decoded
    }

    fn decode_frame(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        let frame = match self.waiting_frame.take() {
            Some(frame) => frame,
            None => {
                let Some(length) = peek_length(input, 0) else {
                    self.needed = Need::Bytes(LENGTH_BYTES);
                    return Ok(None);
                };
                let limit = self.config.limits.message_bytes_max;
                let len =
                    LENGTH_BYTES + check_length(length, limit, "message.length", self.offset)?;
                if input.len() < len {
                    self.needed = Need::Bytes(len);
                    return Ok(None);
                }
                self.offset += len as u64;
                input.split_to(len).freeze()
            }
        };
        let len = frame.len() as u64;
        let offset = self.offset - len;
        let message =
            match whole_message::decode(&frame, LENGTH_BYTES, offset, &self.config, slicer) {
                Ok(message) => message,
                Err(DecodeFailure::Invalid(error)) => return Err(error),
                Err(DecodeFailure::NoMemory { list_bytes }) => {
                    self.needed = Need::Memory(list_bytes);
                    self.waiting_frame = Some(frame);
                    return Ok(None);
                }
            };
        slicer.record_parsed(frame.len());
        slicer.record_item(frame.len());
        self.needed = Need::Bytes(LENGTH_BYTES);
        let deviations = Deviations::default();
        Ok(Some(Frame { kind: FrameKind::Message, offset, len, message, deviations }))
    }

    /// Checks how the stream ended.
    ///
    /// Call it after the peer closed the connection and [`decode`](Self::decode) returned `None`.
    /// It returns deviations only in [`Mode::AsEtcd`](super::Mode::AsEtcd).
    ///
    /// # Errors
    ///
    /// [`DecodeErrorKind::Truncated`] if the stream ended inside a frame, or the error that
    /// [`decode`](Self::decode) returned.
    pub fn finish(&self, received: &ReceiveBuffer) -> Result<Deviations, DecodeError> {
        self.finish_from(received.unparsed())
    }

    pub(crate) fn finish_from(&self, rest: &[u8]) -> Result<Deviations, DecodeError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let mut deviations = Deviations::default();
        match rest.len() {
            0 if self.waiting_frame.is_none() => {}
            // Go's reader treats an end between length and message as the end of the stream.
            LENGTH_BYTES if !self.config.is_strict() => {
                deviations.add(Deviations::END_INSIDE_FRAME);
            }
            read => {
                let offset = self.offset + read as u64;
                let field = if read < LENGTH_BYTES { "message.length" } else { "message" };
                return Err(DecodeError::new(DecodeErrorKind::Truncated, field, offset));
            }
        }
        Ok(deviations)
    }
}

impl<M: RaftMessage> fmt::Debug for Decoder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder")
            .field("config", &self.config)
            .field("offset", &self.offset)
            .field("needed", &self.needed)
            .field("failed", &self.failed)
            .finish_non_exhaustive()
    }
}
