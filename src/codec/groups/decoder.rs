//! Decodes the stream of groups: reads the prefix of a frame, and passes the rest to another decoder.

use super::{APP_ENTRIES, LINK_HEARTBEAT, MESSAGE, inner_config};
use crate::buf::{Need, ReceiveBuffer};
use crate::codec::msgappv2::{self, State};
use crate::codec::{CodecConfig, Deviations, Frame, FrameKind, message};
use crate::error::{DecodeError, DecodeErrorKind};
use crate::raftpb::{Head, MessageType, Parts, ProtoReader, RaftMessage};
use crate::{GroupId, MemberId};
use bytes::Buf;
use std::fmt;

/// Decodes the messages of many groups from one connection.
pub struct Decoder<M: RaftMessage> {
    appends: msgappv2::Decoder<M>,
    messages: message::Decoder<M>,
    /// The kind of the frame whose prefix was read, until the frame is complete.
    within: Option<FrameKind>,
    group: GroupId,
    /// The stream offset of the current frame, or else of the next one.
    offset: u64,
    /// How many bytes the prefix needs, at least.
    needed_bytes: usize,
    failed: Option<DecodeError>,
}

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
            offset: 0,
            needed_bytes: 1,
            failed: None,
        }
    }

    /// Returns the group of the frame that [`decode`](Self::decode) has just returned.
    #[must_use]
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// Returns what [`decode`](Self::decode) needs before it can continue.
    ///
    /// Pass it to [`ReceiveBuffer::space`].
    #[must_use]
    pub fn needed(&self) -> Need {
        match self.within {
            Some(FrameKind::AppEntries) => self.appends.needed(),
            Some(_) => self.messages.needed(),
            None => Need::Bytes(self.needed_bytes),
        }
    }

    /// Returns whether part of a frame was decoded.
    pub(crate) fn is_within_frame(&self) -> bool {
        self.within.is_some()
    }

    /// Decodes the next frame.
    ///
    /// Returns `None` if it needs more bytes or more memory; see [`needed`](Self::needed).
    ///
    /// # Errors
    ///
    /// The frame is malformed, or above a limit. The stream cannot be resumed, and every further call
    /// returns the same error.
    pub fn decode(
        &mut self,
        received: &mut ReceiveBuffer,
    ) -> Result<Option<Frame<M>>, DecodeError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        if self.within.is_none() {
            self.within = self.read_prefix(received).inspect_err(|it| self.failed = Some(*it))?;
        }
        let mut decoded = match self.within {
            None => return Ok(None),
            Some(FrameKind::AppEntries) => self.appends.decode(received),
            Some(FrameKind::LinkHeartbeat) => Ok(Some(self.link_heartbeat())),
            Some(_) => self.messages.decode(received),
        };
        match &mut decoded {
            Ok(Some(frame)) => {
                let end = frame.offset + frame.len;
                (frame.offset, frame.len) = (self.offset, end - self.offset);
                (self.offset, self.within, self.needed_bytes) = (end, None, 1);
            }
            Ok(None) => {}
            Err(error) => self.failed = Some(*error),
        }
        decoded
    }

    /// Removes the prefix of the next frame, and returns its kind. Returns `None` if it is incomplete.
    fn read_prefix(
        &mut self,
        received: &mut ReceiveBuffer,
    ) -> Result<Option<FrameKind>, DecodeError> {
        let (input, slicer) = received.parts();
        self.needed_bytes = input.len() + 1;
        let Some((&kind, rest)) = input.split_first() else {
            return Ok(None);
        };
        let unknown =
            |kind, offset| DecodeError::new(DecodeErrorKind::FrameKind(kind), "frame.kind", offset);
        let (kind, fields): (_, &[&str]) = match kind {
            LINK_HEARTBEAT => (FrameKind::LinkHeartbeat, &[]),
            APP_ENTRIES => (FrameKind::AppEntries, &["group", "from", "to", "term", "index"]),
            MESSAGE => (FrameKind::Message, &["group"]),
            _ => return Err(unknown(kind, self.offset)),
        };
        let mut reader = ProtoReader::new(rest);
        let mut numbers = [0; 5];
        for (number, field) in numbers.iter_mut().zip(fields) {
            *number = match reader.varint(field) {
                Ok(number) => number,
                Err(error) if error.kind == DecodeErrorKind::Overrun => return Ok(None),
                Err(error) => return Err(error.shifted(self.offset + 1)),
            };
        }
        let [group, from, to, term, index] = numbers;
        let len = 1 + reader.position();
        let end = self.offset + len as u64;
        match (kind, input.get(len)) {
            (FrameKind::AppEntries, Some(&msgappv2::APP_ENTRIES)) => {
                self.appends.begin(State { term, index }, MemberId(from), MemberId(to), end);
            }
            (FrameKind::AppEntries, Some(&other)) => return Err(unknown(other, end)),
            (FrameKind::AppEntries, None) => return Ok(None),
            _ => self.messages.begin(end),
        }
        self.group = GroupId(group);
        input.advance(len);
        slicer.record_parsed(len);
        Ok(Some(kind))
    }

    fn link_heartbeat(&self) -> Frame<M> {
        let message = M::from_parts(Parts {
            head: Head { message_type: MessageType::HEARTBEAT, ..Head::default() },
            entries: Vec::new(),
            charge: None,
            context: None,
            snapshot: None,
            responses: Vec::new(),
        });
        let (kind, deviations) = (FrameKind::LinkHeartbeat, Deviations::default());
        Frame { kind, offset: self.offset, len: 1, message, deviations }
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
        match self.failed {
            Some(error) => Err(error),
            None if self.is_within_frame() || !received.unparsed().is_empty() => {
                Err(DecodeError::new(DecodeErrorKind::Truncated, "frame", self.offset))
            }
            None => Ok(()),
        }
    }
}

impl<M: RaftMessage> fmt::Debug for Decoder<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decoder")
            .field("group", &self.group)
            .field("offset", &self.offset)
            .field("failed", &self.failed)
            .finish_non_exhaustive()
    }
}
