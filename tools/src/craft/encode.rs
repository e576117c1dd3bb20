//! Chooses the frame for a message, and encodes it.

use crate::frame::Stream;
use bytes::Buf;
use raftwire::MemberId;
use raftwire::buf::WriteQueue;
use raftwire::codec::msgappv2::State;
use raftwire::codec::{CodecConfig, FrameKind, Mode, message, msgappv2};
use raftwire::error::EncodeError;
use raftwire::raftpb::{Dialect, Message, MessageType, RaftMessage};
use std::fmt;

/// Encodes the frames of one stream. By default it encodes as etcd does.
#[derive(Debug)]
pub(crate) struct FrameEncoder {
    stream: Stream,
    config: CodecConfig,
    keep_kind: bool,
    /// The encoder of the `msgappv2` stream, which also knows its state.
    msgappv2: msgappv2::Encoder,
    queue: WriteQueue,
}

/// An encoded frame. It must be written before the next one is encoded.
#[derive(Debug)]
pub(crate) struct Encoded<'a> {
    pub(crate) bytes: bytes::buf::Chain<&'static [u8], &'a mut WriteQueue>,
    pub(crate) lost: Lost,
}

impl FrameEncoder {
    pub(crate) fn new(stream: Stream, dialect: Dialect, keep_kind: bool) -> Self {
        let mut config = CodecConfig::default();
        config.mode = Mode::AsEtcd;
        config.dialect = dialect;
        let msgappv2 = msgappv2::Encoder::new(config.clone());
        Self { stream, config, keep_kind, msgappv2, queue: WriteQueue::new() }
    }

    /// Encodes `message`. `named` is the frame kind that the input line names.
    ///
    /// The frame gets the kind that etcd's encoder would choose. There is one exception: if the line names
    /// `MsgApp` and the chosen kind would lose a part of the message, the frame is a `MsgApp` frame.
    pub(crate) fn encode(
        &mut self,
        message: &Message,
        named: Option<FrameKind>,
    ) -> Result<Encoded<'_>, FrameError> {
        self.queue.clear();
        let kind = self.kind(message, named)?;
        let lost = self.lost(message, kind);
        let prefix: &[u8] = if self.stream == Stream::Message {
            message::Encoder::new(self.config.clone()).encode(message, &mut self.queue)?;
            &[]
        } else if kind == self.msgappv2.kind(message) {
            self.msgappv2.encode(message, &mut self.queue)?;
            &[]
        } else {
            self.encode_as(message, kind)?
        };
        Ok(Encoded { bytes: prefix.chain(&mut self.queue), lost })
    }

    fn kind(&self, message: &Message, named: Option<FrameKind>) -> Result<FrameKind, FrameError> {
        let derived = match self.stream {
            Stream::Message => FrameKind::Message,
            Stream::MsgAppV2 => self.msgappv2.kind(message),
        };
        let Some(named) = named else {
            return Ok(derived);
        };
        if !self.keep_kind {
            let keep = named == FrameKind::MsgApp
                && self.stream == Stream::MsgAppV2
                && !self.lost(message, derived).is_empty();
            return Ok(if keep { named } else { derived });
        }
        if (named == FrameKind::Message) != (self.stream == Stream::Message) {
            return Err(FrameError::Kind(named));
        }
        Ok(named)
    }

    /// Encodes a frame as `kind`, although the encoder would choose another kind.
    ///
    /// Returns bytes that must be written before those in the queue.
    fn encode_as(
        &mut self,
        message: &Message,
        kind: FrameKind,
    ) -> Result<&'static [u8], EncodeError> {
        let State { term, index } = self.msgappv2.state();
        match kind {
            FrameKind::LinkHeartbeat => Ok(&[0]),
            FrameKind::AppEntries => {
                // Use a message with the same entries and commit that continues the stream.
                let mut follows = message.clone();
                (follows.term, follows.log_term, follows.index) = (term, term, index);
                if follows.head().is_link_heartbeat() {
                    follows.message_type = MessageType::APP;
                }
                self.msgappv2.encode(&follows, &mut self.queue)?;
                Ok(&[])
            }
            FrameKind::MsgApp | FrameKind::Message => {
                message::Encoder::new(self.config.clone()).encode(message, &mut self.queue)?;
                let index = message.entries.last().map_or(message.index, |entry| entry.index);
                self.msgappv2 = encoder_at(&self.config, State { term: message.term, index })?;
                // A MsgApp frame is its kind, 2, followed by a frame of the message stream.
                Ok(&[2])
            }
        }
    }

    /// Returns the keys of `message` that a frame of this kind does not carry.
    ///
    /// The member ids of an `AppEntries` frame are not counted, because the receiver knows them from the
    /// connection.
    fn lost(&self, message: &Message, kind: FrameKind) -> Lost {
        let state = self.msgappv2.state();
        let carries_ids_and_entries = kind != FrameKind::LinkHeartbeat;
        let carried = match kind {
            FrameKind::LinkHeartbeat => {
                Message { message_type: MessageType::HEARTBEAT, ..Message::default() }
            }
            FrameKind::AppEntries => Message {
                message_type: MessageType::APP,
                term: state.term,
                log_term: state.term,
                index: state.index,
                ..Message::default()
            },
            FrameKind::MsgApp | FrameKind::Message => {
                let old = self.config.dialect == Dialect::V3_4;
                return Lost::new([
                    ("vote", old && message.vote != MemberId(0)),
                    ("responses", old && !message.responses.is_empty()),
                ]);
            }
        };
        Lost::new([
            ("type", message.message_type != carried.message_type),
            ("to", !carries_ids_and_entries && message.to != MemberId(0)),
            ("from", !carries_ids_and_entries && message.from != MemberId(0)),
            ("term", message.term != carried.term),
            ("logTerm", message.log_term != carried.log_term),
            ("index", message.index != carried.index),
            ("entries", !carries_ids_and_entries && !message.entries.is_empty()),
            ("commit", !carries_ids_and_entries && message.commit != 0),
            ("snapshot", message.snapshot.is_some()),
            ("reject", message.reject),
            ("rejectHint", message.reject_hint != 0),
            ("context", message.context.is_some()),
            ("vote", message.vote != MemberId(0)),
            ("responses", !message.responses.is_empty()),
        ])
    }
}

/// Creates an encoder in the given state. For that, it encodes a message that leads to this state.
fn encoder_at(config: &CodecConfig, state: State) -> Result<msgappv2::Encoder, EncodeError> {
    let leads_there = Message {
        message_type: MessageType::APP,
        term: state.term,
        // The log term differs from the term, so the encoder writes the whole message.
        log_term: !state.term,
        index: state.index,
        ..Message::default()
    };
    let mut encoder = msgappv2::Encoder::new(config.clone());
    encoder.encode(&leads_there, &mut WriteQueue::new())?;
    Ok(encoder)
}

/// The keys of a message that its frame does not carry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lost(Vec<&'static str>);

impl Lost {
    fn new<const N: usize>(keys: [(&'static str, bool); N]) -> Self {
        Self(keys.into_iter().filter(|(_, lost)| *lost).map(|(key, _)| key).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the frame does not carry {}", self.0.join(", "))
    }
}

/// Why a message cannot be sent on the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(clippy::exhaustive_enums, reason = "a release has it like this")]
pub enum FrameError {
    /// The encoder refused the message.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// The stream has no frames of the named kind.
    #[error("`kind`: the stream has no {0} frames")]
    Kind(FrameKind),
}
