//! Encodes and decodes a single message outside the streams, such as a WAL record.
//!
//! There is no length in front, and no memory budget. `codec` adds both for the streams.

use super::decode::{DecodeFailure, Merge, Reading, SharedPayloads, decode_message, read_entry};
use super::encode::{Body, EntryForm, NewFields, encode_message};
use super::proto_reader::ProtoReader;
use super::{
    ConfChange, ConfChangeSingle, ConfChangeV2, ConfState, Dialect, Entry, HardState, Message,
    MessageType, RaftMessage, Snapshot, SnapshotMetadata,
};
use crate::buf::Reader;
use crate::error::DecodeError;
use bytes::Bytes;

/// A raftpb message that can be encoded and decoded outside a stream.
pub trait Wire: Sized {
    /// Encodes the message in this dialect.
    ///
    /// Leaves out fields that the dialect lacks: `Message.vote` and `Message.responses` in the
    /// dialects of etcd 3.4 and raft-rs.
    ///
    /// # Panics
    ///
    /// If `responses` are nested deeper than [`NESTING_MAX`](super::NESTING_MAX). Decoded messages
    /// never are.
    fn encode(&self, dialect: Dialect) -> Vec<u8>;

    /// Decodes all of `bytes`, in any dialect of etcd. Payloads are slices of `bytes`.
    ///
    /// # Errors
    ///
    /// The protobuf is malformed; see [`DecodeErrorKind`](crate::error::DecodeErrorKind).
    fn decode(bytes: &Bytes) -> Result<Self, DecodeError>;
}

fn fields(bytes: &[u8]) -> ProtoReader<'_> {
    ProtoReader::new(Reader::new(bytes))
}

impl Wire for Message {
    fn encode(&self, dialect: Dialect) -> Vec<u8> {
        let mut out = Vec::new();
        let encoded = encode_message(self, dialect, NewFields::LeaveOut, &mut out);
        assert!(encoded.is_ok(), "message responses are nested too deep");
        out
    }

    fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let dialect = Dialect::default();
        match decode_message(fields(bytes), dialect, &mut SharedPayloads::new(bytes)) {
            Ok(message) => Ok(message),
            Err(DecodeFailure::Invalid(error)) => Err(error),
            Err(DecodeFailure::NoMemory { .. }) => unreachable!("`SharedPayloads` has no budget"),
        }
    }
}

/// A message of any type in one allocation of its own. It keeps no receive block alive.
#[cfg(feature = "net")]
pub(crate) struct EncodedMessage {
    bytes: Bytes,
    dialect: Dialect,
}

#[cfg(feature = "net")]
impl EncodedMessage {
    /// Copies a message that was received in `dialect`.
    pub(crate) fn new<M: RaftMessage>(message: &M, dialect: Dialect) -> Option<Self> {
        // The dialect of 3.6 has all fields that etcd's dialects have.
        let dialect = if dialect.has_extras() { dialect } else { Dialect::V3_6 };
        let mut out = Vec::new();
        encode_message(message, dialect, NewFields::LeaveOut, &mut out).ok()?;
        Some(Self { bytes: out.into_boxed_slice().into(), dialect })
    }

    /// Takes a message that was encoded in `dialect`.
    pub(crate) const fn from_bytes(bytes: Bytes, dialect: Dialect) -> Self {
        Self { bytes, dialect }
    }

    pub(crate) const fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn decode<M: RaftMessage>(&self) -> Option<M> {
        let Self { bytes, dialect } = self;
        decode_message(fields(bytes), *dialect, &mut SharedPayloads::detached(bytes, u64::MAX)).ok()
    }
}

impl Entry {
    /// Returns the size of the entry in a `MsgApp` of this dialect, without its length.
    #[must_use]
    pub fn encoded_len(&self, dialect: Dialect) -> usize {
        EntryForm::of(dialect, MessageType::APP).len(&Message::entry(self))
    }
}

impl Wire for Entry {
    fn encode(&self, dialect: Dialect) -> Vec<u8> {
        let of = if *self == Self::default() { MessageType::PROP } else { MessageType::APP };
        let form = EntryForm::of(dialect, of);
        let entry = Message::entry(self);
        let mut out = Vec::with_capacity(form.len(&entry));
        form.put(&entry, &mut out);
        out
    }

    fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
        let raw = read_entry(fields(bytes), Reading::default())?;
        let data = raw.data.map(|span| bytes.slice(span.start..span.end));
        Ok(Self { entry_type: raw.entry_type, term: raw.term, index: raw.index, data })
    }
}

macro_rules! wire {
    ($($type:ty),*) => { $(
        impl Wire for $type {
            fn encode(&self, dialect: Dialect) -> Vec<u8> {
                let mut out = Vec::with_capacity(self.body_len(dialect));
                self.put_body(dialect, &mut out);
                out
            }

            fn decode(bytes: &Bytes) -> Result<Self, DecodeError> {
                let mut message = <$type as Default>::default();
                message.merge(fields(bytes), &mut SharedPayloads::new(bytes))?;
                Ok(message)
            }
        }
    )* };
}

wire!(Snapshot, SnapshotMetadata, ConfState, HardState, ConfChange, ConfChangeSingle, ConfChangeV2);
