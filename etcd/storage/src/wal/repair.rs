//! Repairs the last segment when the log is opened: cuts off a torn record, and fills the rest with
//! zeros.

use super::reader::Tail;
use super::segment::Segment;
use crate::disk::{BLOCK_BYTES, Disk, DiskError, DiskOperation, File};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The size of a read.
const PIECE_BYTES: usize = 256 << 10;

/// How a torn record was cut off.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repair {
    /// The segment. It now ends with its last intact record.
    pub path: PathBuf,
    /// A copy of the segment before the repair.
    pub broken: PathBuf,
    /// The new end of the segment.
    pub offset: u64,
}

/// Makes a copy of the segment, and then truncates it to `tail.offset`.
pub(super) fn cut_off(
    disk: &dyn Disk,
    dir: &Path,
    segment: &mut Segment,
    tail: &Tail,
) -> Result<Repair, DiskError> {
    let broken = dir.join(format!("{}.broken", segment.name));
    disk.remove_if_exists(&broken)?;
    copy(&*segment.file, &mut *disk.create(&broken)?)?;
    disk.sync_dir(dir)?;
    segment.file.truncate(tail.offset)?;
    segment.file.sync()?;
    Ok(Repair { path: segment.path.clone(), broken, offset: tail.offset })
}

fn copy(from: &dyn File, to: &mut dyn File) -> Result<(), DiskError> {
    let mut offset = 0;
    loop {
        let piece = from.read_at(offset, PIECE_BYTES)?;
        if piece.is_empty() {
            return to.sync();
        }
        to.write_at(&piece, offset)?;
        offset += piece.len() as u64;
    }
}

/// Writes everything up to `end` again, durably.
///
/// An earlier process may have ended before these bytes were durable. Then they may exist only in
/// the system's cache, which drops data that it cannot write. All other segments are durable.
pub(super) fn rewrite(segment: &mut Segment, end: u64) -> Result<(), DiskError> {
    let file = &mut *segment.file;
    let mut offset = 0;
    while offset < end {
        let left = usize::try_from(end - offset).unwrap_or(usize::MAX);
        let piece = file.read_at(offset, left.min(PIECE_BYTES))?;
        if piece.is_empty() {
            break;
        }
        file.write_at(&piece, offset)?;
        offset += piece.len() as u64;
    }
    file.sync()
}

/// Fills the segment after `end` with zeros, up to at least `segment_bytes`, durably.
///
/// Otherwise a reader could mistake old bytes after the last record for another record. Writes
/// nothing if they are `all_zero` already. Returns the bytes before `end` in the block of `end`.
pub(super) fn zero_after(
    segment: &mut Segment,
    end: u64,
    all_zero: bool,
    segment_bytes: u64,
) -> Result<Vec<u8>, DiskError> {
    let file = &mut *segment.file;
    let length = file.length()?;
    let block = BLOCK_BYTES as u64;
    let head_offset = end - end % block;
    let head_bytes = usize::try_from(end - head_offset).unwrap_or(0);
    let head = file.read_at(head_offset, head_bytes)?;
    if head.len() < head_bytes {
        // Another process truncated the file.
        return Err(DiskError::new(
            DiskOperation::Read,
            &segment.path,
            ErrorKind::UnexpectedEof.into(),
        ));
    }
    let whole = segment_bytes.next_multiple_of(block).max(length.next_multiple_of(block));
    if !all_zero || length < whole {
        // Truncating first makes sure that a crash leaves no old bytes.
        if !all_zero {
            file.truncate(end)?;
        }
        file.allocate(whole)?;
        file.sync()?;
    }
    file.write_whole_blocks();
    Ok(head)
}
