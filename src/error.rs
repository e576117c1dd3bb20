//! Errors of encoders and decoders.
//!
//! [`DecodeError`] reports received bytes that are invalid, or memory that did not become free in
//! time. [`EncodeError`] reports a message that cannot be sent. Both are `Copy` and contain no text
//! from the peer. Match on their kind, not on their text.
//!
//! | error | what to do |
//! |---|---|
//! | [`DecodeError`] with [`Fault::Peer`] | Close the connection and connect again. The stream cannot be resumed. |
//! | [`DecodeError`] with [`Fault::Settings`] | Close the connection. Change what the text of the error names. |
//! | [`DecodeError`] with [`Fault::Local`] | The same. Then find out which consumer holds the blocks of the pool. |
//! | [`EncodeError`] | Drop the message. Nothing of it was queued, and the stream continues. |
//!
//! The errors of HTTP are in `http`, and those of connections in `transport`. Each type there says what to do.

use crate::dialect::Dialect;
use crate::enums::{EntryType, MessageType};
use std::fmt;
use std::time::Duration;

/// Where the cause of an error is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The peer or a proxy on the way has sent invalid bytes, or the peer is not ready.
    Peer,
    /// The caller: its message is invalid, or its handler has panicked.
    Caller,
    /// This process: its memory budget was exhausted for too long, or it cannot read a snapshot.
    Local,
    /// The network, or a peer that is down.
    Network,
    /// The settings of either member, such as a secret, a certificate, an id or an address.
    Settings,
}

impl Fault {
    /// Returns whether another attempt can succeed without a change of the program or its settings.
    #[must_use]
    pub const fn is_transient(self) -> bool {
        !matches!(self, Self::Caller | Self::Settings)
    }
}

/// Received bytes cannot be decoded.
///
/// The stream cannot be resumed. The decoder keeps returning the same error. An error from
/// [`ReceiveBuffer::space`](crate::buf::ReceiveBuffer::space) ends the stream too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DecodeError {
    /// What is wrong.
    pub kind: DecodeErrorKind,
    /// The field with the error, such as `Message.entries` or `AppEntries.count`.
    pub field: &'static str,
    /// The offset from the start of the stream, in bytes.
    ///
    /// This is usually the first byte of the field's value. If a field key is malformed, it is the
    /// offset of the key. For the type, term and index checks of strict mode, it is the start of
    /// the entry or message.
    pub offset: u64,
}

/// The kind of a [`DecodeError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum DecodeErrorKind {
    /// The first byte of a `msgappv2` frame is not 0, 1 or 2.
    FrameKind(u8),
    /// The first byte of a frame is not a frame kind of [`Codec`](crate::codec::Codec).
    OtherCodec(u8),
    /// A length or a count is above its limit.
    Limit {
        /// The announced length or count.
        announced: u64,
        /// The limit, in the same unit.
        limit: u64,
    },
    /// A field extends beyond the end of its message.
    Overrun,
    /// A varint has more than 64 bits.
    Varint,
    /// A field key has number 0, a number above 2^29-1, or a wire type that does not exist.
    Key,
    /// A known field has the wrong wire type.
    WireType(u8),
    /// A group has a start without an end, or an end without a start.
    Group,
    /// Messages or groups are nested deeper than [`NESTING_MAX`](crate::raftpb::NESTING_MAX).
    Nesting,
    /// The receiver does not know this message type. For example, raft-rs lacks the newest types of
    /// etcd.
    MessageType(MessageType),
    /// The receiver does not know this entry type.
    EntryType(EntryType),
    /// A `MsgApp` frame contains a message of another type (strict mode).
    NotMsgApp(MessageType),
    /// The index of an entry does not follow the previous one (strict mode).
    EntryIndex {
        /// The previous index plus one.
        expected: u64,
        /// The value in the entry.
        found: u64,
    },
    /// An entry of an `AppEntries` frame has another term than the stream (strict mode).
    EntryTerm {
        /// The term of the stream.
        expected: u64,
        /// The value in the entry.
        found: u64,
    },
    /// An index is above 2^64-1 (strict mode).
    IndexWrap,
    /// A `msgappv2` stream begins with an `AppEntries` frame without entries (strict mode).
    ///
    /// The frame continues a state that the decoder never had. Usually the encoder belongs to an earlier connection.
    NoState,
    /// A frame of the message stream has the length 0 (strict mode). Usually the other end writes `msgappv2`.
    Empty,
    /// The field exists only in a dialect that the decoder is not set to (strict mode).
    OtherDialect,
    /// The receiver's [message type](crate::raftpb::RaftMessage) does not keep the field (strict mode).
    NoField,
    /// The decoder of etcd 2's stream lacks a member id, and the frames carry none (strict mode).
    NoIds,
    /// The stream ended inside a frame.
    Truncated,
    /// The memory budget was exhausted for too long.
    Budget {
        /// How long the reader waited.
        waited: Duration,
    },
}

impl DecodeError {
    pub(crate) const fn new(kind: DecodeErrorKind, field: &'static str, offset: u64) -> Self {
        Self { kind, field, offset }
    }

    /// Adds `base`, the offset of the decoded bytes in the stream.
    pub(crate) const fn shifted(self, base: u64) -> Self {
        Self { offset: self.offset.saturating_add(base), ..self }
    }

    /// Returns where the cause is: at the peer, in the settings, or in an exhausted memory budget.
    #[must_use]
    pub const fn fault(&self) -> Fault {
        match self.kind {
            DecodeErrorKind::Budget { .. } => Fault::Local,
            DecodeErrorKind::OtherDialect | DecodeErrorKind::NoField | DecodeErrorKind::NoIds => {
                Fault::Settings
            }
            _ => Fault::Peer,
        }
    }

    /// Returns advice for the user. Returns `None` if only a faulty peer can have caused the error.
    fn remedy(&self) -> Option<&'static str> {
        use DecodeErrorKind as Kind;
        const SAME_CODEC: &str = "use the same codec at both ends";
        Some(match (self.kind, self.field) {
            (Kind::FrameKind(_) | Kind::Empty, _) => SAME_CODEC,
            // Another protocol's first eight bytes decode as a huge length, so the peer probably uses another codec.
            (Kind::Limit { announced: 0x1_0000_0000.., .. }, "message.length")
                if self.offset == 0 =>
            {
                SAME_CODEC
            }
            (Kind::Limit { .. }, field)
                if field == "Message.responses" || field.starts_with("ConfState.") =>
            {
                "send fewer in one message"
            }
            (Kind::Limit { .. }, _) => "send less, or raise the receiver's `Limits`",
            (Kind::Budget { .. }, _) => {
                "this process has used up its pool. Handle received messages sooner, move the entries out of \
                 messages that you keep (`into_iter`), or raise PoolConfig::budget_bytes"
            }
            (Kind::Nesting, _) => "nest fewer responses",
            // The dialects use field 14 with different wire types.
            (Kind::OtherDialect, _)
            | (Kind::WireType(0), "Message.responses")
            | (Kind::WireType(2), "Message.deprecated_priority") => {
                "set `Dialect::RaftRs` at both ends, or at neither"
            }
            (Kind::MessageType(_) | Kind::EntryType(_), _) => "decode to a type that knows it",
            (Kind::NoField, _) => {
                "decode to a type that has it, or set `CodecConfig::may_drop_fields`"
            }
            (Kind::NotMsgApp(_), _) => "use `codec::Codec` at both ends to carry all messages",
            (Kind::NoState | Kind::EntryIndex { .. }, _) => {
                "create a new encoder for each connection"
            }
            (Kind::EntryTerm { .. }, _) => {
                "create a new encoder for each connection, with the same `check_entry_terms`"
            }
            (Kind::NoIds, _) => "create the decoder with `CodecConfig::new(local, remote)`",
            _ => return None,
        })
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, field, offset } = *self;
        match (kind, field) {
            (DecodeErrorKind::Budget { .. }, _) | (DecodeErrorKind::Truncated, "frame") => {
                write!(f, "{kind} at byte {offset}")?;
            }
            (DecodeErrorKind::Truncated, _) => write!(f, "{kind} at byte {offset}, in {field}")?,
            _ => write!(f, "{kind} in {field} at byte {offset}")?,
        }
        self.remedy().map_or(Ok(()), |remedy| write!(f, "; {remedy}"))
    }
}

impl fmt::Display for DecodeErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::FrameKind(kind) => write!(f, "unknown frame kind {kind:#04x}"),
            Self::OtherCodec(kind) => {
                write!(f, "both ends must use raftwire's `Codec`, but found the kind {kind:#04x}")
            }
            Self::Limit { announced, limit } => write!(f, "{announced} is above the limit {limit}"),
            Self::Overrun => f.write_str("field extends beyond the end of its message"),
            Self::Varint => f.write_str("varint longer than 64 bits"),
            Self::Key => f.write_str("malformed field key"),
            Self::WireType(found) => write!(f, "unexpected wire type {found}"),
            Self::Group => f.write_str("unbalanced group"),
            Self::Nesting => f.write_str("messages nested too deep"),
            Self::MessageType(found) => write!(f, "unknown message type {found}"),
            Self::EntryType(found) => write!(f, "unknown entry type {found}"),
            Self::NotMsgApp(found) => write!(f, "frame holds a {found}, not a MsgApp"),
            Self::EntryIndex { expected, found } => {
                write!(f, "entry index {found} instead of {expected}")
            }
            Self::EntryTerm { expected, found } => {
                write!(f, "entry term {found} instead of the stream's term {expected}")
            }
            Self::IndexWrap => f.write_str("index above 2^64-1"),
            Self::NoState => f.write_str("no entries and no earlier MsgApp"),
            Self::Empty => f.write_str("empty message"),
            Self::OtherDialect => f.write_str("value of another dialect"),
            Self::NoField => f.write_str("the message type loses the value"),
            Self::NoIds => f.write_str("no member ids"),
            Self::Truncated => f.write_str("stream ended inside a frame"),
            Self::Budget { waited } if waited.as_millis() == 0 => f.write_str("no free memory"),
            Self::Budget { waited } => {
                write!(f, "no free memory after {} ms", waited.as_millis())
            }
        }
    }
}

impl std::error::Error for DecodeError {}

/// A message cannot be encoded. Nothing was queued, and the state of the stream did not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct EncodeError {
    /// What is wrong.
    pub kind: EncodeErrorKind,
    /// The position of the entry with the error, if the error is in an entry.
    pub entry: Option<usize>,
}

/// The kind of an [`EncodeError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum EncodeErrorKind {
    /// The `msgappv2` stream carries only `MsgApp` and link heartbeats (strict mode).
    NotMsgApp(MessageType),
    /// The indexes of the entries do not follow the index of the message (strict mode).
    EntryIndex {
        /// The previous index plus one.
        expected: u64,
        /// The value in the entry.
        found: u64,
    },
    /// An entry of an `AppEntries` frame has another term than the stream (strict mode).
    EntryTerm {
        /// The term of the stream.
        expected: u64,
        /// The value in the entry.
        found: u64,
    },
    /// An index is above 2^64-1 (strict mode).
    IndexWrap,
    /// An encoded entry, message or frame is above its limit. Receivers would reject it.
    Limit {
        /// The encoded size.
        bytes: u64,
        /// The limit.
        limit: u64,
    },
    /// The message has more entries than [`entries_max`](crate::codec::Limits::entries_max).
    /// Receivers would reject it.
    Entries {
        /// The number of entries.
        count: u64,
        /// The limit.
        limit: u64,
    },
    /// Messages are nested deeper than [`NESTING_MAX`](crate::raftpb::NESTING_MAX).
    Nesting,
    /// The dialect lacks a field that the message uses. [`Dialect`] lists the fields of each
    /// dialect.
    NoField {
        /// The field that would be lost, such as `Message.priority`.
        field: &'static str,
        /// The dialect of the encoder.
        dialect: Dialect,
    },
    /// The other dialects would read this field as another one, in a message of this type (strict mode).
    ///
    /// [`Dialect`] explains field 13.
    AmbiguousField {
        /// `Message.vote` or `Message.request_snapshot`.
        field: &'static str,
        /// The type of the message.
        message_type: MessageType,
    },
    /// The message encodes to no bytes, which a receiver takes for another codec (strict mode).
    Empty,
    /// A transport would take the message for a link heartbeat: it is a `MsgHeartbeat` from member 0 to member 0.
    NoIds,
    /// The `msgapp` stream of etcd 2 cannot carry all fields of the message. Usually the message has
    /// another term, or a commit index.
    NotCarried {
        /// The term of the stream.
        stream_term: u64,
    },
}

impl EncodeError {
    pub(crate) const fn new(kind: EncodeErrorKind) -> Self {
        Self { kind, entry: None }
    }

    pub(crate) const fn in_entry(kind: EncodeErrorKind, entry: usize) -> Self {
        Self { kind, entry: Some(entry) }
    }

    /// Returns where the cause is: always at the caller.
    #[must_use]
    pub const fn fault(&self) -> Fault {
        Fault::Caller
    }

    fn remedy(&self) -> &'static str {
        use EncodeErrorKind as Kind;
        match self.kind {
            Kind::NotMsgApp(_) => "use `codec::Codec`, which carries all messages",
            Kind::EntryIndex { .. } => "number the entries from the message's `index` plus 1",
            Kind::EntryTerm { .. } => "turn off `check_entry_terms` at both ends to allow that",
            Kind::IndexWrap => "use lower indexes",
            Kind::Limit { .. } | Kind::Entries { .. } => {
                "send less, or raise the `Limits` at both ends"
            }
            Kind::Nesting => "nest fewer responses",
            Kind::NoField { field: "Message.vote" | "Message.responses", .. } => {
                "set `Dialect::V3_6` or `V3_7`"
            }
            Kind::NoField { .. } => "set `Dialect::RaftRs` at both ends",
            Kind::AmbiguousField { .. } => "set that field to 0",
            Kind::Empty | Kind::NoIds => "set `from` or `to`",
            Kind::NotCarried { .. } => {
                "send only entries of that term, or set `CodecConfig::may_drop_fields` to drop the commit index"
            }
        }
    }
}

impl fmt::Display for EncodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            EncodeErrorKind::NotMsgApp(found) => {
                write!(f, "msgappv2 carries MsgApp only, not {found}")?;
            }
            EncodeErrorKind::EntryIndex { expected, found } => {
                write!(f, "entry index {found} instead of {expected}")?;
            }
            EncodeErrorKind::EntryTerm { expected, found } => {
                write!(f, "entry term {found} instead of the stream's term {expected}")?;
            }
            EncodeErrorKind::IndexWrap => f.write_str("index above 2^64-1")?,
            EncodeErrorKind::Limit { bytes, limit } => {
                write!(f, "{bytes} encoded bytes are above the limit {limit}")?;
            }
            EncodeErrorKind::Entries { count, limit } => {
                write!(f, "{count} entries are above the limit {limit}")?;
            }
            EncodeErrorKind::Nesting => f.write_str("messages nested too deep")?,
            EncodeErrorKind::NoField { field, dialect } => {
                write!(f, "dialect {dialect:?} has no field for {field}")?;
            }
            EncodeErrorKind::AmbiguousField { field, message_type } => {
                write!(f, "{field} is ambiguous in a {message_type}")?;
            }
            EncodeErrorKind::Empty => f.write_str("the message is empty")?,
            EncodeErrorKind::NoIds => {
                f.write_str("a MsgHeartbeat from 0 to 0 is a link heartbeat")?;
            }
            EncodeErrorKind::NotCarried { stream_term } => {
                write!(f, "the msgapp stream of term {stream_term} cannot carry the message")?;
            }
        }
        if let Some(entry) = self.entry {
            write!(f, " in entries[{entry}]")?;
        }
        write!(f, "; {}", self.remedy())
    }
}

impl std::error::Error for EncodeError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_names_the_field_only_if_that_helps() {
        let text = |kind, field| DecodeError::new(kind, field, 6).to_string();
        assert_eq!(
            text(DecodeErrorKind::Truncated, "frame"),
            "stream ended inside a frame at byte 6"
        );
        assert!(text(DecodeErrorKind::Truncated, "message").ends_with("at byte 6, in message"));
        let budget = text(DecodeErrorKind::Budget { waited: Duration::ZERO }, "memory budget");
        assert!(budget.starts_with("no free memory at byte 6; "), "{budget}");
        assert!(
            budget.contains("keep (`into_iter`), or raise PoolConfig::budget_bytes"),
            "{budget}"
        );
    }
}
