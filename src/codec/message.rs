//! The message stream. Each frame is a length followed by a whole message.
//!
//! ```text
//! u64 length | length bytes: Message
//! ```
//!
//! The stream has no state. A link heartbeat is an ordinary message. The decoder recognises it by
//! its fields ([`Frame::is_link_heartbeat`]), because its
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
//! The protobuf of a message is in [`raftpb`](crate::raftpb), and the HTTP around the stream in `http`.
//!
//! Source: etcd 3.7.4, `server/etcdserver/api/rafthttp/msg_codec.go:34-70`. The frame is the same since 3.4.

use super::progress::{Decoded, Progress, decoding_methods, ending_methods};
use super::whole_message::{self, LENGTH_BYTES};
use super::{CodecConfig, Deviations, Frame, FrameKind};
use crate::buf::{Need, PayloadSlicer, Reader, ReceiveBuffer, WriteQueue};
use crate::error::{DecodeError, DecodeErrorKind, EncodeError};
use crate::raftpb::{
    EntrylessMessage, Outline, Parts, RaftMessage, read_entryless, read_single_entry,
};
use bytes::{Buf, BytesMut};
use std::marker::PhantomData;

/// Encodes the message stream of one connection.
///
/// # Order of calls
///
/// Call [`encode`](Self::encode) for any number of messages, and then write the [`WriteQueue`] to the socket.
/// After an error, drop that message and go on.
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
    /// nested too deep, or has a field that the [dialect](crate::raftpb::Dialect) lacks. In strict mode
    /// also: it encodes to no bytes. Then nothing is queued.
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
///
/// # Order of calls
///
/// 1. Create a decoder and a [`ReceiveBuffer`] for each connection.
/// 2. Pass [`needed`](Self::needed) to [`ReceiveBuffer::space`], and do what it returns: read, wait or go on.
/// 3. Call [`decode`](Self::decode) until it returns `None`. Then repeat step 2.
/// 4. When the peer has closed the connection, call [`finish`](Self::finish).
///
/// After an error, close the connection.
/// [`msgappv2::Decoder`](crate::codec::msgappv2::Decoder) has the whole contract, and an example.
pub struct Decoder<M: RaftMessage> {
    pub(super) config: CodecConfig,
    messages: PhantomData<fn() -> M>,
    pub(super) progress: Progress,
}

decoding_methods!(decode_from, debug: config);
ending_methods!();

impl<M: RaftMessage> Decoder<M> {
    /// Creates the decoder of a new connection.
    #[must_use]
    pub fn new(config: CodecConfig) -> Self {
        Self { config: config.for_decoder(), messages: PhantomData, progress: Progress::new(1) }
    }

    #[inline]
    pub(crate) fn decode_from(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Decoded<Frame<M>> {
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
        self.progress.parsed(count, slicer);
        let message = M::from_parts(Parts {
            head: entryless.head,
            entries: Vec::new(),
            charge: context.as_ref().and_then(|_| slicer.charge(None)),
            context,
            snapshot: None,
            responses: Vec::new(),
        });
        let context_len = entryless.context.map_or(0, |span| span.len());
        let outline = Outline { head: entryless.head, entry_count: 0, context_len };
        let offset = self.progress.offset + LENGTH_BYTES as u64;
        whole_message::check_kept(&message, &outline, &self.config, offset)
            .inspect_err(|error| self.progress.failed = Some(*error))?;
        Ok(Some(self.frame(message)))
    }

    /// Reads the next frame if it has arrived and its message has no entries. Also returns the
    /// length of the frame.
    #[inline]
    fn read_entryless(&self, input: &[u8]) -> Option<(usize, EntrylessMessage)> {
        let body = self.whole_body(input)?;
        let message = read_entryless(body)?;
        // The general decoder returns the error for a type that `M` does not know.
        M::knows_message_type(message.head.message_type).then_some((body.span().end, message))
    }

    /// Returns the message of the next frame, if all of it has arrived and its length is valid.
    #[inline(always)]
    fn whole_body<'a>(&self, input: &'a [u8]) -> Option<Reader<'a>> {
        if !self.progress.is_between_frames() {
            return None;
        }
        let mut input = Reader::new(input);
        // The general path checks the length 0.
        let limit = self.config.limits.message_bytes_max;
        let length = input.u64().filter(|length| length.wrapping_sub(1) < limit)?;
        input.take(usize::try_from(length).ok()?)
    }

    /// Decodes the next frame if it has arrived, and is a valid message with one entry. Otherwise it changes nothing.
    #[inline]
    fn take_single_entry(&mut self, input: &mut BytesMut, slicer: &mut PayloadSlicer) -> Option<M> {
        // Only the general decoder detects fields that the type `M` cannot store.
        let is_allowed = M::KEEPS_ETCD_FIELDS && self.config.limits.entries_max > 0;
        let body = self.whole_body(input).filter(|_| is_allowed)?;
        let (count, (head, entry)) = (body.span().end, read_single_entry(body)?);
        let is_known =
            M::knows_message_type(head.message_type) && M::knows_entry_type(entry.entry_type);
        let data = slicer.only_payload(input, count, entry.data.filter(|_| is_known)?);
        self.progress.parsed(count, slicer);
        slicer.record_item(count);
        let mut entries = M::vec_pool().take(1);
        entries.push(M::make_entry(entry.entry_type, entry.term, entry.index, Some(data)));
        Some(Parts::plain(head, entries, slicer.charge(None)))
    }

    fn decode_frame(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Decoded<Frame<M>> {
        if let Some(message) = self.take_single_entry(input, slicer) {
            return Ok(Some(self.frame(message)));
        }
        let prefix = (LENGTH_BYTES, "message.length");
        let message = self.progress.whole_message(prefix, &self.config, input, slicer)?;
        let Some(message) = message else { return Ok(None) };
        if self.progress.position - self.progress.offset == LENGTH_BYTES as u64 {
            return self.empty_frame(message).map(Some);
        }
        Ok(Some(self.frame(message)))
    }

    /// Handles the length 0. Eight link heartbeats of `msgappv2` have the same bytes.
    #[cold]
    fn empty_frame(&mut self, message: M) -> Result<Frame<M>, DecodeError> {
        if self.config.is_strict() {
            let offset = self.progress.offset;
            return Err(DecodeError::new(DecodeErrorKind::Empty, "message.length", offset));
        }
        Ok(Frame { deviations: Deviations::EMPTY, ..self.frame(message) })
    }

    #[inline]
    fn frame(&mut self, message: M) -> Frame<M> {
        self.progress.frame(FrameKind::Message, message, Deviations::default(), LENGTH_BYTES)
    }

    /// Returns the field in which the unparsed bytes end, and whether they end right before it.
    fn field_at(&self, unparsed: usize) -> (&'static str, bool) {
        let field = if unparsed < LENGTH_BYTES { "message.length" } else { "message" };
        (field, unparsed == LENGTH_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buf::Pool;
    use crate::raftpb::{Entry, Message, MessageType};

    #[test]
    fn one_entry_takes_the_fast_paths_only_within_the_limits() {
        let entries = vec![Entry { data: Some("value".into()), ..Entry::default() }].into();
        let proposal = Message { message_type: MessageType::PROP, entries, ..Message::default() };
        let mut queue = WriteQueue::new();
        Encoder::new(CodecConfig::default()).encode(&proposal, &mut queue).unwrap();
        let frame = queue.copy_to_bytes(queue.len());
        let len = (frame.len() - LENGTH_BYTES) as u64;
        for (entries_max, bytes_max, fits) in [(1, len, true), (0, len, false), (1, len - 1, false)]
        {
            let mut config = CodecConfig::default();
            (config.limits.entries_max, config.limits.message_bytes_max) = (entries_max, bytes_max);
            assert_eq!(Encoder::new(config.clone()).encode(&proposal, &mut queue).is_ok(), fits);
            assert_eq!(queue.copy_to_bytes(queue.len()).len(), usize::from(fits) * frame.len());

            let mut decoder = Decoder::<Message>::new(config);
            let (input, slicer) = (&mut frame[..].into(), &mut PayloadSlicer::new(Pool::default()));
            assert_eq!(decoder.take_single_entry(input, slicer), fits.then(|| proposal.clone()));
            assert!(fits || decoder.decode_from(input, slicer).is_err());
        }
    }

    #[test]
    fn an_answer_takes_the_fast_path_until_an_error() {
        let answer = [0, 0, 0, 0, 0, 0, 0, 2, 0x08, 4];
        let mut decoder = Decoder::<Message>::new(CodecConfig::default());
        assert!(decoder.read_entryless(&answer).is_some());
        let mut too_long = BytesMut::from(&[0xff; 8][..]);
        decoder.decode_from(&mut too_long, &mut PayloadSlicer::new(Pool::default())).unwrap_err();
        assert!(decoder.read_entryless(&answer).is_none());
    }
}
