//! The errors of a log.
//!
//! | error | what to do |
//! |---|---|
//! | [`WalError::Failed`] | Stop the member. Entries that were not acknowledged may be in the log or not. |
//! | [`WalError::Disk`] | Nothing was appended. Repair the disk and open the log again. But with the kind `InvalidData`, the log has lost records: see the last row. |
//! | [`WalError::Locked`] | Another process uses the log. Stop one of the two. |
//! | all others | The log is damaged. Remove the member from the cluster and add a new one, or restore a backup if it is the only one. |

use super::record::{DataError, RecordKind};
use super::segment::SegmentName;
use crate::disk::DiskError;
use std::path::PathBuf;
use std::sync::Arc;
use thiserror::Error;

/// Why a log cannot be opened, read or written.
#[derive(Clone, Debug, Error)]
pub enum WalError {
    /// The disk failed, but not while the log was written.
    ///
    /// The kind `InvalidData` means that durable records are lost.
    #[error("{0}")]
    Disk(Arc<DiskError>),
    /// The disk failed while the log was written.
    ///
    /// All later calls return the same error. A second sync might succeed although the first bytes
    /// are lost, so the log never tries again.
    #[error("cannot write the log any more: {0}")]
    Failed(Arc<DiskError>),
    /// The directory has a log already.
    #[error("{} has a log already", dir.display())]
    Exists {
        /// The directory of the log.
        dir: PathBuf,
    },
    /// The directory is not empty, but has no segment.
    ///
    /// Do not create a new log here. This member may have voted and acknowledged entries, and a new
    /// log has no record of them.
    #[error("{} has no log segments, only {found}", dir.display())]
    SegmentsRemoved {
        /// The directory of the log.
        dir: PathBuf,
        /// A file in the directory.
        found: String,
    },
    /// All segments begin after the snapshot.
    #[error("{} has no segment for the snapshot at index {index}", dir.display())]
    NoSegment {
        /// The directory of the log.
        dir: PathBuf,
        /// The index of the snapshot.
        index: u64,
    },
    /// A segment between two others is missing.
    #[error("{} has no segment between {before} and {after}", dir.display())]
    Missing {
        /// The directory of the log.
        dir: PathBuf,
        /// The segment before the gap.
        before: SegmentName,
        /// The segment after the gap.
        after: SegmentName,
    },
    /// Another process has locked a segment.
    #[error("{} is locked by another process", path.display())]
    Locked {
        /// The segment.
        path: PathBuf,
    },
    /// A record is damaged, or does not fit the records before it.
    #[error(transparent)]
    Corrupt(Corruption),
    /// The log has no record of the snapshot.
    #[error("{} has no record of a snapshot at index {index}", dir.display())]
    NoSnapshot {
        /// The directory of the log.
        dir: PathBuf,
        /// The index of the snapshot.
        index: u64,
    },
    /// The log has no metadata.
    #[error("{} has no metadata, so its member is unknown", dir.display())]
    NoMetadata {
        /// The directory of the log.
        dir: PathBuf,
    },
}

/// A damaged record.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{} at byte {offset}: {kind}", path.display())]
pub struct Corruption {
    /// The segment.
    pub path: PathBuf,
    /// The offset of the record's frame in the segment.
    pub offset: u64,
    /// What is wrong.
    pub kind: CorruptionKind,
}

/// What is wrong with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum CorruptionKind {
    /// The frame is longer than the rest of the segment.
    #[error("the frame has {frame} bytes, but the segment ends after {rest}")]
    Overrun {
        /// The size of the frame, or of its length if that is incomplete.
        frame: u64,
        /// The size of the rest.
        rest: u64,
    },
    /// The record is not a protobuf message.
    #[error("malformed record")]
    Protobuf,
    /// The data does not match the CRC of the record.
    #[error("the record has CRC {stored:08x}, but its data has {computed:08x}")]
    Crc {
        /// The CRC in the record.
        stored: u32,
        /// The CRC of the data.
        computed: u32,
    },
    /// The segment does not continue the one before it.
    #[error(
        "the segment begins with CRC {stored:08x}, but the one before it ends with {computed:08x}"
    )]
    Chain {
        /// The CRC at the beginning of the segment.
        stored: u32,
        /// The CRC at the end of the segment before it.
        computed: u32,
    },
    /// The kind of the record is unknown.
    #[error("unknown record: {0}")]
    Kind(RecordKind),
    /// The data of the record is malformed.
    #[error("{0}: {1}")]
    Data(RecordKind, DataError),
    /// The entry before this one is missing.
    #[error("the next entry has index {found}, but {expected} was expected")]
    Gap {
        /// The highest index that would be valid.
        expected: u64,
        /// The index of the entry.
        found: u64,
    },
    /// The metadata differs from that of an earlier segment.
    #[error("the metadata differs from that of an earlier segment")]
    Metadata,
    /// The record of the snapshot has another term.
    #[error("the snapshot has term {found}, but {expected} was expected")]
    SnapshotTerm {
        /// The term of the snapshot file.
        expected: u64,
        /// The term in the record.
        found: u64,
    },
}

impl From<DiskError> for WalError {
    fn from(error: DiskError) -> Self {
        Self::Disk(Arc::new(error))
    }
}
