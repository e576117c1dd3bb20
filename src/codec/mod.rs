//! Encoders and decoders for the messages of a raft.
//!
//! Between your own programs, use [`Codec`]. It carries all messages of any raft on one connection, with tokio or
//! with threads. The other codecs speak etcd's peer protocol, and the transport uses only these:
//!
//! - [`msgappv2`]: carries `MsgApp`s. In steady state a leader sends compressed `AppEntries`
//!   frames.
//! - [`message`]: carries all other messages.
//! - [`groups`]: carries the messages of many raft groups. etcd does not know it.
//! - `msgapp`: carried the `MsgApp`s of etcd 2 (feature `etcd-2`).
//! - [`framed`]: both streams as `tokio_util::codec` traits (feature `framed`, on by default).
//!
//! In these, all integers are unsigned, 8 bytes long and big-endian. Frames follow one another without
//! padding, and are not aligned with HTTP chunks. An encoder writes to a
//! [`WriteQueue`](crate::buf::WriteQueue), and a decoder reads from a
//! [`ReceiveBuffer`](crate::buf::ReceiveBuffer). Both hold the state of one connection, so create
//! new ones for the next connection.
//!
//! # What goes in comes out
//!
//! Whatever the settings at the two ends, a decoder returns the message that the encoder accepted.
//! Otherwise one of them fails, with an error that names the remedy. That also holds for another
//! dialect, a receiver whose type lacks a field, and an encoder that was kept from an earlier
//! connection. An empty payload or snapshot counts as an absent one.
//!
//! [`Mode::AsEtcd`] at either end turns the rule off, and loses what etcd loses.
//! [`CodecConfig::may_drop_fields`] only permits the loss of fields that the stream or the receiver's type lacks.
//! There are three further exceptions:
//!
//! - raft-rs's hint [`commit_term`](crate::raftpb::Dialect#raft-rs) may be dropped, to talk to etcd.
//! - The decoder of etcd 2's stream cannot check the member ids that it is given.
//! - A `msgappv2` decoder that is kept after its connection broke cannot know that the stream is a new one.
//!   An append may then get an old index, or the ids of the decoder's settings. Only `decode_eof` resets the decoder.
//!
//! # Strict mode
//!
//! etcd's own decoder does not validate what it reads. [`Mode::AsEtcd`] does the same, for captures
//! and test vectors: it reads and writes what etcd does, and reports each deviation. The default is
//! [`Mode::Strict`], which rejects these:
//!
//! | what | etcd |
//! |---|---|
//! | another message than `MsgApp` on `msgappv2` | decodes it; may encode it as a `MsgApp` |
//! | entries whose indexes are not `index`+1, +2, ... | counts the entries, so the stream gets out of step |
//! | entries of an `AppEntries` frame with another term than the stream ([`CodecConfig::check_entry_terms`]) | does not check |
//! | indexes above 2^64-1 | wraps |
//! | an `AppEntries` frame without entries at the start of a stream | decodes it with term 0 and index 0 |
//! | a frame of length 0 on the message stream | decodes an empty `MsgHup` |
//! | the end of the stream inside a frame, between two fields | closes the stream without an error |
//!
//! Both modes reject malformed protobuf, lengths above the [`Limits`], and the end of the stream
//! inside a field. etcd panics, allocates the announced length, or gives up. `docs/conformance.md` lists the other differences.

mod blocking;
mod config;
#[cfg(feature = "framed")]
pub mod framed;
pub mod groups;
pub mod message;
#[cfg(feature = "etcd-2")]
pub mod msgapp;
pub mod msgappv2;
mod own;
mod progress;
mod whole_message;

pub use config::{CodecConfig, Limits, Mode};
#[cfg(feature = "net")]
pub(crate) use own::Received;
pub use own::{Append, BoxError, Codec, EntryView, OwnMessage, Payload};

use crate::raftpb::{RaftMessage, is_bare_link_heartbeat};
use std::fmt;

/// A decoded frame.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Frame<M> {
    /// The kind of frame. On the message stream it is always [`FrameKind::Message`], also for link
    /// heartbeats; see [`is_link_heartbeat`](Self::is_link_heartbeat).
    pub kind: FrameKind,
    /// The offset of the frame from the start of the stream, in bytes.
    pub offset: u64,
    /// The length of the frame, in bytes.
    pub len: u64,
    /// The message.
    pub message: M,
    /// What strict mode would have rejected. Always empty in strict mode.
    pub deviations: Deviations,
}

impl<M: RaftMessage> Frame<M> {
    /// Returns whether this frame only keeps the connection alive, on either stream.
    ///
    /// Its message is a `MsgHeartbeat` without any other field. Do not pass that to raft.
    #[must_use]
    pub fn is_link_heartbeat(&self) -> bool {
        self.kind == FrameKind::LinkHeartbeat || is_bare_link_heartbeat(&self.message)
    }
}

/// The kind of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(clippy::exhaustive_enums, reason = "the wire format has no more")]
pub enum FrameKind {
    /// `msgappv2`, kind 0: keeps the connection alive.
    LinkHeartbeat,
    /// `msgappv2`, kind 1: entries that follow the last ones on the stream.
    AppEntries,
    /// `msgappv2`, kind 2: a whole message.
    MsgApp,
    /// A frame of the message stream.
    Message,
}

impl FrameKind {
    /// Returns the name of the kind, such as `AppEntries`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::LinkHeartbeat => "linkHeartbeat",
            Self::AppEntries => "AppEntries",
            Self::MsgApp => "MsgApp",
            Self::Message => "message",
        }
    }
}

impl fmt::Display for FrameKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The deviations of a stream that etcd accepts and strict mode rejects.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Deviations(u8);

impl Deviations {
    /// A `msgappv2` frame contains another message than a `MsgApp`.
    pub const NOT_MSG_APP: Self = Self(1);
    /// The indexes of the entries do not follow the index of the message.
    pub const ENTRY_INDEX: Self = Self(1 << 1);
    /// An entry of an `AppEntries` frame has another term than the stream.
    pub const ENTRY_TERM: Self = Self(1 << 2);
    /// An index is above 2^64-1.
    pub const INDEX_WRAP: Self = Self(1 << 3);
    /// The stream ended inside a frame, between two fields.
    pub const END_INSIDE_FRAME: Self = Self(1 << 4);
    /// A `msgappv2` stream begins with an `AppEntries` frame without entries.
    pub const NO_STATE: Self = Self(1 << 5);
    /// A frame of the message stream has the length 0.
    pub const EMPTY: Self = Self(1 << 6);

    const NAMES: [(Self, &'static str); 7] = [
        (Self::NOT_MSG_APP, "not-msgapp"),
        (Self::ENTRY_INDEX, "entry-index"),
        (Self::ENTRY_TERM, "entry-term"),
        (Self::INDEX_WRAP, "index-wrap"),
        (Self::END_INSIDE_FRAME, "end-inside-frame"),
        (Self::NO_STATE, "no-state"),
        (Self::EMPTY, "empty"),
    ];

    /// Returns whether there are no deviations.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns whether all deviations of `other` are present.
    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns the names of the deviations.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let present = move |(deviation, _): &&(Self, _)| self.contains(*deviation);
        Self::NAMES.iter().filter(present).map(|(_, name)| *name)
    }

    pub(crate) const fn add(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

impl fmt::Debug for Deviations {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.names()).finish()
    }
}
