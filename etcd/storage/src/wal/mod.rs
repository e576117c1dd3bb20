//! The write-ahead log, in etcd's format. A member acknowledges an entry only once the log has it
//! on disk.
//!
//! ```text
//! DIR/                                             segments are locked while the log is open
//!   0000000000000000-0000000000000000.wal   crc metadata snapshot(0) ...
//!   0000000000000001-00000000000153a2.wal   crc metadata hard-state entry entry hard-state ...
//!   0.tmp                                   a spare segment, full of zeros
//!   0-raftwire-durable.tmp                  the witness of a member's log: how far it is durable
//! ```
//!
//! A segment has 64 000 000 bytes. All of them read as zero before the first record is written
//! (`spare.rs`, `zeros.rs`). Each record is in a frame (`record.rs`, `frame.rs`). A batch of frames is one
//! write of whole blocks, which waits for the disk (`batch.rs`). When a batch fills a segment, the
//! segment is truncated to its content. The next segment begins with the running CRC, the metadata
//! and the hard state.
//!
//! # The end of the log
//!
//! A crash may leave any sectors of the last batch unwritten. These are still zero, so the log ends
//! early or with a *torn* record. The [`WalReader`] distinguishes these cases (`recovery.rs`):
//!
//! | at the next frame | in the last segment | in other segments |
//! |---|---|---|
//! | end of the file, or a length of 0 | end of the log | end of the segment |
//! | a partial length, or a frame that is longer than the rest of the file | torn | `Overrun` |
//! | malformed protobuf, and a sector of the frame after its length is all zero | torn | `Protobuf` |
//! | malformed protobuf, without such a sector | `Protobuf` | `Protobuf` |
//! | a wrong CRC, and a sector of the frame after its length is all zero | torn | `Crc` |
//! | a wrong CRC, without such a sector | `Crc` | `Crc` |
//! | a CRC record that differs from the running CRC, unless that is 0 | `Chain` | `Chain` |
//! | an unknown kind of record, or malformed data | `Kind`, `Data` | `Kind`, `Data` |
//! | an entry after the snapshot that leaves a gap | `Gap` | `Gap` |
//! | different metadata, or a different term for the snapshot | `Metadata`, `SnapshotTerm` | the same |
//!
//! The CRC does not cover the kind of a record. An entry that has the kind of a hard state is
//! malformed data, and so is the reverse.
//!
//! # Lost records
//!
//! Durable bytes that became zeros, or were cut off, look like such an end too. So [`Wal::open`]
//! looks for a proof that the log was durable beyond it (`loss.rs`):
//!
//! | proof | why it holds |
//! |---|---|
//! | the witness names a later place | a member writes it after each batch is durable, and before it acknowledges the batch (`witness.rs`) |
//! | an entry, a hard state and the length of another frame follow the end | a hard state after an entry ends a batch, in etcd too. The next batch begins only when that one is durable |
//! | a segment has no record | a segment gets its name once its first records are durable |
//!
//! With a proof, the log does not open, and stays as it is. Without one, a torn record is cut off
//! ([`Repair`]), and everything after the end becomes zero.
//!
//! The witness is no proof for a log that is exactly as `etcdutl snapshot restore` leaves it. It may be
//! that of an earlier log with the same ids.
//!
//! A loss has no proof if both of these hold:
//!
//! - The witness is older than the lost records. It is missing or damaged, another program wrote
//!   them, or the machine crashed before the system wrote the witness to the disk. The log itself
//!   syncs the witness only for a new segment, and when it is closed.
//! - No batch with an entry and a hard state is left between the damage and a later batch.
//!
//! # Replaced entries
//!
//! Two kinds of entries are not replayed, although etcd's reader keeps them:
//!
//! - Entries that a leader's snapshot replaced. A snapshot came from a leader if the log has no
//!   entry with its index and term.
//! - Entries after a replaced entry. This also holds if the replaced entry is not after the
//!   snapshot.

mod batch;
mod create;
mod directory;
mod error;
mod frame;
mod loss;
mod marks;
mod open;
mod options;
mod reader;
mod record;
mod recovery;
mod removed;
mod repair;
mod replay;
mod segment;
mod spare;
mod witness;
mod writer;
mod zeros;

pub use create::obstacles;
pub use directory::sync_name;
pub use error::{Corruption, CorruptionKind, WalError};
pub use marks::EntryRead;
pub use open::dry_run;
pub use options::WalOptions;
pub use reader::{Record, Tail, WalReader};
pub use record::{DataError, Metadata, RecordKind, SnapshotRecord};
pub use repair::Repair;
pub use replay::{Replay, usable_snapshots};
pub use segment::SegmentName;
pub(crate) use segment::parse_hex_digits;
pub use spare::PrepareSpares;
pub use witness::WITNESS_NAME;
pub use writer::{Wal, WalStats};

use crate::disk::Disk;
use std::path::Path;

/// The size of a segment, as in etcd.
pub const SEGMENT_BYTES: u64 = 64_000_000;

/// Returns the owner of the log in `dir`, or `None` if there is no log.
///
/// # Errors
///
/// [`WalError::Disk`], or [`WalError::Corrupt`] if the log does not begin with its owner.
pub fn owner(disk: &dyn Disk, dir: &Path) -> Result<Option<Metadata>, WalError> {
    if !exists(disk, dir)? {
        return Ok(None);
    }
    let mut reader = WalReader::open(disk, dir)?;
    while let Some(record) = reader.next_record()? {
        if record.kind == RecordKind::METADATA {
            return Ok(Metadata::decode(&record.data).ok());
        }
    }
    Ok(None)
}

/// Returns whether there is a log in `dir`.
///
/// # Errors
///
/// [`WalError::Disk`].
pub fn exists(disk: &dyn Disk, dir: &Path) -> Result<bool, WalError> {
    Ok(!directory::segments(disk, dir)?.is_empty())
}
