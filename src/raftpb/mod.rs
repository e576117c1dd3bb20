//! raft's messages, and their protobuf encoding in the dialects of etcd and raft-rs.
//!
//! The types are plain structs, such as [`Message`], [`Entry`] and [`Snapshot`], with payloads as
//! [`Bytes`](bytes::Bytes). The encoders and decoders are written by hand, because streams spend
//! most of their time there. Property tests and fuzzing compare them with the code that prost
//! generates from the same `raft.proto` (`raftpb::plain`, feature `prost`).
//!
//! To use your own message type, implement [`RaftMessage`]. For raft-rs, see [`Dialect`]. The
//! module [`codec`](crate::codec) has the frames of the streams.
//!
//! Decoders accept all dialects of etcd, unknown fields and enum values, packed and unpacked lists,
//! and repeated fields: the last scalar wins, messages merge, and lists are appended. They reject a
//! known field with the wrong wire type, and drop the fields that neither etcd nor raft-rs has.
//!
//! A field is a key and a value. The key is the field's number times 8, plus 0 for a varint or 2 for a length and bytes:
//!
//! ```text
//! Entry     08 type | 10 term | 18 index | 22 data
//! Message   08 type | 10 to | 18 from | 20 term | 28 logTerm | 30 index | 3a entries... | 40 commit
//!           | 4a snapshot | 50 reject | 58 rejectHint | 62 context | 68 vote | 72 responses...
//!
//! Snapshot           0a data | 12 metadata
//! SnapshotMetadata   0a conf_state | 10 index | 18 term
//! ConfState          08 voters... | 10 learners... | 18 voters_outgoing... | 20 learners_next... | 28 auto_leave
//! HardState          08 term | 10 vote | 18 commit
//! ConfChange         08 id | 10 type | 18 node_id | 22 context
//! ConfChangeSingle   08 type | 10 node_id
//! ConfChangeV2       08 transition | 12 changes... | 1a context
//! ```
//!
//! `testdata/vectors/pb-vectors.json` has etcd's bytes for each type, and `tests/integration/conformance.rs` checks them.
//!
//! ```
//! use bytes::Bytes;
//! use raftwire::raftpb::{Dialect, Entry, Wire};
//!
//! let entry = Entry { term: 2, index: 12, data: Some(Bytes::from("hello")), ..Entry::default() };
//! let bytes = entry.encode(Dialect::V3_4);
//! assert_eq!(bytes[..], [0x08, 0, 0x10, 2, 0x18, 12, 0x22, 5, b'h', b'e', b'l', b'l', b'o']);
//! assert_eq!(entry.encode(Dialect::V3_7)[..], bytes[2..]);
//! assert_eq!(Entry::decode(&bytes.into())?, entry);
//! # Ok::<(), raftwire::error::DecodeError>(())
//! ```

mod decode;
#[allow(clippy::indexing_slicing, reason = "it writes bytes of this member")]
mod encode;
mod entry_template;
mod entryless;
#[cfg(feature = "prost")]
pub mod plain;
mod proto_reader;
mod raft_message;
#[cfg(feature = "raft-rs")]
mod raft_rs;
mod single_entry;
mod types;
#[allow(clippy::indexing_slicing, reason = "it writes bytes of this member")]
mod varint;
mod wire;

pub use crate::dialect::Dialect;
pub use crate::enums::{ConfChangeTransition, ConfChangeType, EntryType, MessageType};
pub(crate) use decode::{
    DecodeFailure, PayloadSource, RawEntry, Reading, SharedPayloads, decode_message,
};
pub(crate) use encode::{ENTRY_PREFIX_BYTES_MAX, EntryForm, NewFields, encode_message};
pub(crate) use entry_template::EntryTemplate;
pub(crate) use entryless::{ENTRYLESS_ROOM, EntrylessMessage, put_entryless, read_entryless};
pub(crate) use proto_reader::ProtoReader;
pub use raft_message::{EntryExtras, EntryRef, Extras, Head, Parts, RaftMessage};
pub(crate) use raft_message::{Outline, is_bare_link_heartbeat};
pub(crate) use single_entry::{SINGLE_ENTRY_ROOM, put_single_entry, read_single_entry};
pub use types::{
    ConfChange, ConfChangeSingle, ConfChangeV2, ConfState, Entries, Entry, HardState, IntoEntries,
    Message, Snapshot, SnapshotMetadata,
};
pub(crate) use varint::{VARINT_BYTES_MAX, put_varint};
#[cfg(feature = "net")]
pub(crate) use wire::EncodedMessage;
pub use wire::Wire;

/// How deeply messages and groups may be nested. prost has the same limit.
pub const NESTING_MAX: u32 = 100;

/// The maximum number of messages in the `responses` of one message, at all depths together.
///
/// Members never send `responses`. Without this limit, 2 bytes on the wire could cost a hundred
/// times as much memory.
pub const RESPONSES_MAX: usize = 4096;

/// The maximum number of ids in all `ConfState`s of one message.
///
/// No cluster has as many members. Without this limit, a peer could make a member allocate much
/// more memory than it sends.
pub const CONF_STATE_IDS_MAX: usize = 1 << 16;
