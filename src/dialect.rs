//! The encodings of the same message by different releases of etcd, and by raft-rs.
//!
//! This file only names the differences. `raftpb/encode.rs` writes them.
//!
//! Source: `Entry.MarshalToSizedBuffer` and `Message.MarshalToSizedBuffer` in `raftpb/raft.pb.go`, at lines 781 and 899 in
//! etcd 3.5.36, and at 819 and 937 in raft 3.6.0. raft 3.7.0 uses Google's protobuf with its `raftpb/raft.proto`.

/// The encoding that an encoder writes.
///
/// | | `V3_4` | `V3_6` | `V3_7` | `RaftRs` |
/// |---|---|---|---|---|
/// | scalar fields | always, even 0 | always, even 0 | only those that raft sets | if not 0 |
/// | `Message.snapshot` | always; an empty one if there is none | if there is one | if there is one | if there is one |
/// | `Message.vote` | no such field | always | if not 0 | no such field |
/// | `Message.responses` | no such field | if there are any | if there are any | no such field |
///
/// 3.7 writes the fields that are set, even to 0. A [`Message`](crate::raftpb::Message) does not
/// record which fields are set. So the encoder writes the fields that raft 3.7 sets for a message
/// of that type, and all fields that are not 0.
///
/// Every etcd and every decoder of this crate reads all dialects of etcd. [`RaftRs`](Self::RaftRs)
/// is different: it uses the field numbers 13 and 14 for other fields, so both ends of a stream
/// must be set to it. Otherwise the decoder fails at the first field of the other dialect. The transport
/// opens no stream between members that differ in this.
///
/// Field 13 is raft-rs's `request_snapshot` in a `MsgAppResp`, and etcd's `vote` in any other message.
/// Neither raft uses it otherwise. The codecs refuse any other use, so that no receiver takes one for the other.
///
/// # raft-rs
///
/// These fields of raft-rs's `eraftpb::Message` are encoded:
///
/// | field | `RaftRs` | etcd's dialects |
/// |---|---|---|
/// | `Message.request_snapshot`, `priority`, `deprecated_priority` | yes | rejected |
/// | `Entry.context`, `sync_log` | yes | rejected |
/// | `Message.commit_term` | yes | yes, as a field that etcd skips |
/// | all other fields | yes | yes |
/// | unknown fields (`unknown_fields`) | no | no |
///
/// *Rejected* means that the encoder returns
/// [`EncodeErrorKind::NoField`](crate::error::EncodeErrorKind::NoField) with the name of the field.
/// So a cluster of raft-rs can use etcd's dialects if it proposes without a context, sets no
/// priorities and requests no snapshots. Use `RaftRs` if all members run raft-rs. Use one of
/// etcd's dialects if any member is an etcd.
///
/// `commit_term` is a hint that raft-rs sets in votes, and works without. So in etcd's dialects a receiver
/// drops it if its type lacks it, and a transport leaves it out if the peer may be an etcd.
///
/// The data of an entry is never changed. raft-rs and etcd number the types of membership changes
/// differently, so a mixed cluster must translate them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[allow(clippy::exhaustive_enums, reason = "callers must handle a new dialect")]
pub enum Dialect {
    /// etcd 3.4 and 3.5, written by gogo protobuf.
    #[default]
    V3_4,
    /// etcd 3.6, written by gogo protobuf from raft 3.6.
    V3_6,
    /// etcd 3.7, written by Google's protobuf from raft 3.7.
    V3_7,
    /// raft-rs 0.7, for clusters in which all members run it.
    ///
    /// The bytes are exactly those that rust-protobuf writes.
    RaftRs,
}

impl Dialect {
    /// The dialects of etcd, oldest first.
    pub const ETCD: [Self; 3] = [Self::V3_4, Self::V3_6, Self::V3_7];

    /// Returns whether scalar fields are written even if they are 0, as gogo protobuf does.
    pub(crate) const fn writes_zeros(self) -> bool {
        matches!(self, Self::V3_4 | Self::V3_6)
    }

    /// Returns whether messages have the fields `vote` and `responses`.
    pub(crate) const fn has_vote(self) -> bool {
        matches!(self, Self::V3_6 | Self::V3_7)
    }

    /// Returns whether messages and entries have the fields of [`Extras`](crate::raftpb::Extras)
    /// and [`EntryExtras`](crate::raftpb::EntryExtras).
    pub(crate) const fn has_extras(self) -> bool {
        matches!(self, Self::RaftRs)
    }

    /// Returns the name of the dialect in a transport's headers, or `None` if etcd can read it.
    #[cfg(feature = "net")]
    pub(crate) const fn header_name(self, has_groups: bool) -> Option<&'static str> {
        match (self, has_groups) {
            (Self::RaftRs, false) => Some("raft-rs"),
            (Self::RaftRs, true) => Some("raft-rs, groups"),
            (_, true) => Some("groups"),
            (_, false) => None,
        }
    }
}
