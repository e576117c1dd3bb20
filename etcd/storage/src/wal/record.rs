//! Records and their data.
//!
//! ```text
//! Record (protobuf)   1: kind   2: CRC-32C   3: data, missing in a CRC record
//! ```
//!
//! The running CRC covers the data of all records in all segments. Each record stores the running
//! CRC after its own data. Each segment begins with a CRC record, which stores the current value.

use super::frame::{LENGTH_BYTES, Lengths};
use crate::disk::AlignedBuffer;
use bytes::Bytes;
use prost::Message;
use raftwire::error::DecodeError;
use raftwire::raftpb::{ConfState, Dialect, EntryRef, HardState, Wire};
use std::fmt;
use thiserror::Error;

/// The kind of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordKind(pub i64);

impl RecordKind {
    /// [`Metadata`].
    pub const METADATA: Self = Self(1);
    /// A [`raftpb::Entry`](raftwire::raftpb::Entry).
    pub const ENTRY: Self = Self(2);
    /// A [`HardState`].
    pub const HARD_STATE: Self = Self(3);
    /// The running CRC, without data.
    pub const CRC: Self = Self(4);
    /// A [`SnapshotRecord`].
    pub const SNAPSHOT: Self = Self(5);
}

impl fmt::Display for RecordKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::METADATA => f.write_str("metadata"),
            Self::ENTRY => f.write_str("entry"),
            Self::HARD_STATE => f.write_str("hard state"),
            Self::CRC => f.write_str("crc"),
            Self::SNAPSHOT => f.write_str("snapshot"),
            Self(kind) => write!(f, "kind {kind}"),
        }
    }
}

/// The owner of a log. Each segment begins with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The id of the member.
    pub member: u64,
    /// The id of the cluster.
    pub cluster: u64,
}

/// Makes a snapshot file usable.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotRecord {
    /// The index of the last entry in the snapshot. A log begins with an empty snapshot at index 0.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// The configuration. etcd writes it since 3.5, except for the empty snapshot.
    pub conf_state: Option<ConfState>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct RecordFields {
    #[prost(int64, optional, tag = "1")]
    pub(super) kind: Option<i64>,
    #[prost(uint32, optional, tag = "2")]
    pub(super) crc: Option<u32>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub(super) data: Option<Bytes>,
}

#[derive(Clone, PartialEq, Message)]
struct MetadataFields {
    #[prost(uint64, optional, tag = "1")]
    member: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    cluster: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotFields {
    #[prost(uint64, optional, tag = "1")]
    index: Option<u64>,
    #[prost(uint64, optional, tag = "2")]
    term: Option<u64>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    conf_state: Option<Bytes>,
}

/// Why the data of a record cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DataError {
    /// An invalid entry, hard state or configuration.
    #[error(transparent)]
    Raft(#[from] DecodeError),
    /// Invalid metadata, or an invalid snapshot record.
    #[error("malformed protobuf")]
    Protobuf,
}

impl From<prost::DecodeError> for DataError {
    fn from(_: prost::DecodeError) -> Self {
        Self::Protobuf
    }
}

impl Metadata {
    /// Decodes the data of a record.
    ///
    /// # Errors
    ///
    /// See [`DataError`].
    pub fn decode(data: &Bytes) -> Result<Self, DataError> {
        let fields = MetadataFields::decode(data.clone())?;
        Ok(Self { member: fields.member(), cluster: fields.cluster() })
    }

    pub(super) fn encode(self) -> Vec<u8> {
        let Self { member, cluster } = self;
        MetadataFields { member: Some(member), cluster: Some(cluster) }.encode_to_vec()
    }
}

impl SnapshotRecord {
    /// Decodes the data of a record.
    ///
    /// # Errors
    ///
    /// See [`DataError`].
    pub fn decode(data: &Bytes) -> Result<Self, DataError> {
        let fields = SnapshotFields::decode(data.clone())?;
        let conf_state = fields.conf_state.as_ref().map(ConfState::decode).transpose()?;
        Ok(Self { index: fields.index(), term: fields.term(), conf_state })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let conf_state = self.conf_state.as_ref().map(|state| state.encode(Dialect::V3_6).into());
        let (index, term) = (Some(self.index), Some(self.term));
        SnapshotFields { index, term, conf_state }.encode_to_vec()
    }
}

/// Enough for the four fields of an entry.
const FIELDS_BYTES_MAX: usize = 48;

/// A few encoded fields on the stack.
#[derive(Debug)]
pub(super) struct EncodedFields {
    bytes: [u8; FIELDS_BYTES_MAX],
    len: usize,
}

impl EncodedFields {
    const fn new() -> Self {
        Self { bytes: [0; FIELDS_BYTES_MAX], len: 0 }
    }

    #[allow(clippy::cast_possible_truncation, reason = "each byte of a varint has seven bits")]
    #[inline(always)]
    fn varint(&mut self, mut value: u64) -> &mut Self {
        while value >= 0x80 {
            self.bytes[self.len] = value as u8 | 0x80;
            self.len += 1;
            value >>= 7;
        }
        self.bytes[self.len] = value as u8;
        self.len += 1;
        self
    }

    /// Adds field `number` (up to 15) with a varint.
    #[inline(always)]
    fn number(&mut self, number: u64, value: u64) -> &mut Self {
        self.varint(number << 3).varint(value)
    }

    /// Adds the key and the length of field `number` (up to 15) with bytes.
    fn length(&mut self, number: u64, len: usize) {
        self.varint(number << 3 | 2).varint(len as u64);
    }

    /// Encodes an entry without the bytes of its data. Like etcd up to 3.6, it writes zeros too.
    pub(super) fn entry(entry: &EntryRef<'_>) -> Self {
        // Protobuf sign-extends an enum.
        let kind = i64::from(entry.entry_type.0).cast_unsigned();
        let mut fields = Self::new();
        fields.number(1, kind).number(2, entry.term).number(3, entry.index);
        if let Some(data) = entry.data {
            fields.length(4, data.len());
        }
        fields
    }

    pub(super) fn hard_state(state: HardState) -> Self {
        let mut fields = Self::new();
        fields.number(1, state.term).number(2, state.vote.0).number(3, state.commit);
        fields
    }

    pub(super) fn as_slice(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

/// Appends a record in its frame to `out`. Its data is the concatenation of `parts`.
pub(super) fn put(out: &mut AlignedBuffer, kind: RecordKind, crc: u32, parts: &[&[u8]]) {
    let mut fields = EncodedFields::new();
    fields.number(1, kind.0.cast_unsigned()).number(2, u64::from(crc));
    let data_bytes = parts.iter().map(|part| part.len()).sum::<usize>();
    if kind != RecordKind::CRC {
        fields.length(3, data_bytes);
    }
    let lengths = Lengths::of_record(fields.len + data_bytes);
    out.extend(&lengths.encode());
    out.extend(fields.as_slice());
    for part in parts {
        out.extend(part);
    }
    out.extend(&[0; LENGTH_BYTES][..usize::from(lengths.padding)]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::MemberId;
    use raftwire::raftpb::{Entry, EntryType};

    #[test]
    fn writes_an_entry_as_the_codec_does() {
        for data in [None, Some(Bytes::new()), Some(Bytes::from(vec![7; 300]))] {
            for (entry_type, term, index) in
                [(0, 0, 0), (1, 1 << 40, 127), (2, u64::MAX, u64::MAX), (-1, 1, 128)]
            {
                let entry =
                    Entry { entry_type: EntryType(entry_type), term, index, data: data.clone() };
                let reference =
                    EntryRef { entry_type: entry.entry_type, term, index, data: data.as_ref() };
                let mut bytes = EncodedFields::entry(&reference).as_slice().to_vec();
                bytes.extend_from_slice(data.as_deref().unwrap_or_default());
                assert_eq!(bytes, entry.encode(Dialect::V3_6));
            }
        }
    }

    #[test]
    fn writes_a_hard_state_as_the_codec_does() {
        for (term, vote, commit) in [(0, 0, 0), (1, 1 << 63, 300), (u64::MAX, u64::MAX, u64::MAX)] {
            let state = HardState { term, vote: MemberId(vote), commit };
            assert_eq!(EncodedFields::hard_state(state).as_slice(), state.encode(Dialect::V3_6));
        }
    }

    #[test]
    fn reads_metadata_and_snapshots_as_they_were_written() {
        let metadata = Metadata { member: u64::MAX, cluster: 1 };
        assert_eq!(Metadata::decode(&metadata.encode().into()), Ok(metadata));
        assert_eq!(Metadata::default().encode(), [0x08, 0, 0x10, 0]);
        let conf_state = ConfState {
            voters: vec![MemberId(1), MemberId(2)],
            learners: vec![MemberId(3)],
            ..ConfState::default()
        };
        for conf_state in [None, Some(ConfState::default()), Some(conf_state)] {
            let record = SnapshotRecord { index: 300, term: 2, conf_state };
            assert_eq!(SnapshotRecord::decode(&record.encode().into()), Ok(record));
        }
        assert_eq!(SnapshotRecord::default().encode(), [0x08, 0, 0x10, 0]);
    }
}
