//! Decodes the stream of groups: reads the prefix of a frame, and passes the rest to another decoder.
//!
//! `mod.rs` draws the frames. `transport/handler/group_router.rs` passes the messages to their groups.

use super::{APP_ENTRIES, LINK_HEARTBEAT, MESSAGE, inner_config, short};
use crate::buf::{Need, PayloadSlicer, Reader, ReceiveBuffer};
use crate::codec::config::Members;
use crate::codec::msgappv2::{self, State};
use crate::codec::progress::{Decoded, Progress, decoding_methods};
use crate::codec::{CodecConfig, Deviations, Frame, FrameKind, message};
use crate::error::{DecodeError, DecodeErrorKind};
use crate::raftpb::{Head, Parts, ProtoReader, RaftMessage};
use crate::{GroupId, MemberId};
use bytes::{Buf, BytesMut};

/// Decodes the messages of many groups from one connection.
///
/// # Order of calls
///
/// 1. Create a decoder and a [`ReceiveBuffer`] for each connection.
/// 2. Pass [`needed`](Self::needed) to [`ReceiveBuffer::space`], and do what it returns: read, wait or go on.
/// 3. Call [`decode`](Self::decode) until it returns `None`. Then repeat step 2.
///    After each frame, [`group`](Self::group) returns its group.
/// 4. When the peer has closed the connection, call [`finish`](Self::finish).
///
/// After an error, close the connection.
/// [`msgappv2::Decoder`] has the whole contract, and an example.
pub struct Decoder<M: RaftMessage> {
    appends: msgappv2::Decoder<M>,
    messages: message::Decoder<M>,
    /// The kind of the frame whose prefix was read, until the frame is complete.
    within: Option<FrameKind>,
    group: GroupId,
    progress: Progress,
}

decoding_methods!(decode_any, debug: group);

impl<M: RaftMessage> Decoder<M> {
    /// Creates the decoder of a new connection. It ignores the mode and the member ids of `config`.
    #[must_use]
    pub fn new(config: CodecConfig) -> Self {
        let config = inner_config(config);
        Self {
            appends: msgappv2::Decoder::new(config.clone()),
            messages: message::Decoder::new(config),
            within: None,
            group: GroupId(0),
            progress: Progress::new(1),
        }
    }

    /// Returns the group of the frame that [`decode`](Self::decode) has just returned.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Returns whether part of a frame was decoded.
    pub(crate) fn is_within_frame(&self) -> bool {
        self.within.is_some()
    }

    /// Adds messages to `batch` until it has `len_max`, or [`decode`](Self::decode) would return `None`.
    #[cfg(any(feature = "net", feature = "__fuzzing"))]
    pub(crate) fn decode_batch(
        &mut self,
        received: &mut ReceiveBuffer,
        batch: &mut Vec<(GroupId, M)>,
        len_max: usize,
    ) -> Result<(), DecodeError> {
        let (input, slicer) = received.parts();
        loop {
            if self.within.is_none() && self.progress.failed.is_none() {
                let (mut reader, mut len) = (Reader::new(input), 0);
                // If a frame is invalid, this loop stops before it. `decode_any` then reads it again, and returns the error.
                while batch.len() < len_max
                    && let Some((group, head)) = short::read(&mut reader)
                    && let Ok(message) = short::message(head, &self.messages.config, 0)
                {
                    batch.push((group, message));
                    len = reader.span().start;
                }
                self.skip(len, input, slicer);
                self.progress.end_frame(1);
            }
            if batch.len() >= len_max {
                return Ok(());
            }
            match self.decode_any(input, slicer) {
                Ok(Some(frame)) => batch.push((self.group, frame.message)),
                other => return other.map(drop),
            }
        }
    }

    #[inline]
    fn skip(&mut self, len: usize, input: &mut BytesMut, slicer: &mut PayloadSlicer) {
        input.advance(len);
        self.progress.parsed(len, slicer);
    }

    fn decode_frame(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Decoded<Frame<M>> {
        if self.within.is_none() {
            let mut reader = Reader::new(input);
            if let Some((group, head)) = short::read(&mut reader) {
                let message = short::message(head, &self.messages.config, self.progress.offset)?;
                self.group = group;
                self.skip(reader.span().start, input, slicer);
                return Ok(Some(self.progress.frame(
                    FrameKind::Message,
                    message,
                    Deviations::default(),
                    1,
                )));
            }
            self.within = self.read_prefix(input, slicer)?;
        }
        let mut decoded = match self.within {
            None => return self.progress.wait_for(Need::Bytes(input.len() + 1)),
            Some(FrameKind::AppEntries) => self.appends.decode_from(input, slicer),
            Some(kind @ FrameKind::LinkHeartbeat) => {
                let message = Parts::plain(Head::link_heartbeat(), Vec::new(), None);
                self.within = None;
                return Ok(Some(self.progress.frame(kind, message, Deviations::default(), 1)));
            }
            Some(_) => self.messages.decode_from(input, slicer),
        };
        self.progress.needed = match (&mut decoded, self.within) {
            (Ok(Some(frame)), _) => {
                let (offset, end) = (self.progress.offset, frame.offset + frame.len);
                (frame.offset, frame.len, self.within) = (offset, end - offset, None);
                self.progress.begin(end);
                Need::Bytes(1)
            }
            (_, Some(FrameKind::AppEntries)) => self.appends.needed(),
            _ => self.messages.needed(),
        };
        decoded
    }

    /// Removes the prefix of the next frame, and returns its kind. Returns `None` if it is incomplete.
    fn read_prefix(
        &mut self,
        input: &mut BytesMut,
        slicer: &mut PayloadSlicer,
    ) -> Decoded<FrameKind> {
        let (mut reader, offset) = (ProtoReader::new(Reader::new(input)), self.progress.offset);
        let Some(kind) = reader.input.u8() else {
            return Ok(None);
        };
        let unknown =
            |kind, offset| DecodeError::new(DecodeErrorKind::FrameKind(kind), "frame.kind", offset);
        let (kind, fields): (_, &[&str]) = match kind {
            LINK_HEARTBEAT => (FrameKind::LinkHeartbeat, &[]),
            APP_ENTRIES => (FrameKind::AppEntries, &["group", "from", "to", "term", "index"]),
            MESSAGE => (FrameKind::Message, &["group"]),
            // `decode_frame` handles valid short frames. So this one has an incomplete or malformed varint.
            _ if short::is_short(kind) => (FrameKind::Message, &short::FIELDS),
            _ => return Err(unknown(kind, offset)),
        };
        let mut numbers = [0; short::FIELDS.len()];
        for (number, field) in numbers.iter_mut().zip(fields) {
            *number = match reader.varint(field) {
                Ok(number) => number,
                Err(error) if error.kind == DecodeErrorKind::Overrun => return Ok(None),
                Err(error) => return Err(error.shifted(offset)),
            };
        }
        let [group, from, to, term, index, ..] = numbers;
        let len = reader.input.span().start;
        let end = offset + len as u64;
        match (kind, reader.input.u8()) {
            (FrameKind::AppEntries, Some(msgappv2::APP_ENTRIES)) => {
                let members = Members { from: MemberId(from), to: MemberId(to) };
                self.appends.begin(State { term, index }, members, end);
            }
            (FrameKind::AppEntries, Some(other)) => return Err(unknown(other, end)),
            (FrameKind::AppEntries, None) => return Ok(None),
            _ => self.messages.progress.begin(end),
        }
        self.group = GroupId(group);
        self.skip(len, input, slicer);
        Ok(Some(kind))
    }

    /// Checks how the stream ended.
    ///
    /// Call it after the peer closed the connection and [`decode`](Self::decode) returned `None`.
    ///
    /// # Errors
    ///
    /// [`DecodeErrorKind::Truncated`] if the stream ended inside a frame, or the error that
    /// [`decode`](Self::decode) returned.
    pub fn finish(&self, received: &ReceiveBuffer) -> Result<(), DecodeError> {
        match self.progress.failed {
            Some(error) => Err(error),
            None if self.is_within_frame() || !received.unparsed().is_empty() => {
                Err(DecodeError::new(DecodeErrorKind::Truncated, "frame", self.progress.offset))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::buf::Pool;
    use crate::raftpb::Message;

    #[test]
    fn needs_the_next_byte_of_a_prefix_and_then_what_the_inner_frame_needs() {
        for (bytes, needed) in [
            (&[APP_ENTRIES, 9, 3][..], 4),
            (&[APP_ENTRIES, 9, 3, 4, 2, 12, msgappv2::APP_ENTRIES], 9),
            (&[MESSAGE, 9], 8),
        ] {
            let mut decoder = Decoder::<Message>::new(CodecConfig::default());
            let mut slicer = PayloadSlicer::new(Pool::default());
            assert_eq!(decoder.decode_any(&mut bytes.into(), &mut slicer), Ok(None));
            assert_eq!(decoder.needed(), Need::Bytes(needed));
        }
    }

    #[test]
    fn a_stream_that_ends_after_a_prefix_is_truncated() {
        let mut decoder = Decoder::<Message>::new(CodecConfig::default());
        let mut received = ReceiveBuffer::new(Pool::default());
        received.parts().0.extend([MESSAGE, 9]);
        assert_eq!(decoder.decode(&mut received), Ok(None));
        assert_eq!(decoder.finish(&received).unwrap_err().kind, DecodeErrorKind::Truncated);
    }
}
