//! The witness: a small file that says how far the log was durable.
//!
//! ```text
//! sequence of the segment: u64 | offset: u64 | CRC-32C of the log's metadata and of these: u32 | birth: u64
//! ```
//!
//! `birth` is when the file itself was created, or 0 if that is unknown. A copy of the file has another one.
//! The file may be longer, because release 0.1.6 wrote 20 more bytes.
//!
//! The log writes the witness after each batch is durable, and does not wait for the disk. So the witness
//! may be behind the log, also after etcd has continued the log. It is never ahead of an intact log.
//! A witness that is missing, damaged or of another log says nothing.

use crate::disk::{Disk, DiskError, File};
use std::io::ErrorKind;
use std::path::Path;

/// The name of the witness in the directory of the log.
///
/// etcd warns about each unknown file there, unless its name ends like this. The name sorts before
/// the segments, so that rsync copies the witness of a running member first.
pub const WITNESS_NAME: &str = "0-raftwire-durable.tmp";

/// The size of a note, which ends with its CRC.
const WITNESS_BYTES: usize = 20;

/// A place in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) sequence: u64,
    pub(super) offset: u64,
}

/// The witness of an open log.
#[derive(Debug)]
pub(super) struct Witness {
    file: Box<dyn File>,
    /// The CRC of the log's metadata.
    owner: u32,
}

impl Witness {
    /// Opens or creates the witness of the log with this `metadata`.
    pub(super) fn open(disk: &dyn Disk, dir: &Path, metadata: &[u8]) -> Result<Self, DiskError> {
        let path = dir.join(WITNESS_NAME);
        let mut file = match disk.open(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let file = disk.create(&path)?;
                disk.sync_dir(dir)?;
                file
            }
            opened => opened?,
        };
        file.write_at(&file.birth().to_le_bytes(), WITNESS_BYTES as u64)?;
        Ok(Self { file, owner: crc32c::crc32c(metadata) })
    }

    /// Notes that the log is durable up to `end`.
    pub(super) fn note(&mut self, end: Place) -> Result<(), DiskError> {
        self.file.write_at(&encode(self.owner, end), 0)
    }

    /// Makes the last note durable.
    pub(super) fn sync(&mut self) -> Result<(), DiskError> {
        self.file.sync()
    }
}

/// Returns how far the log with this `metadata` was durable, if its witness says so.
pub(super) fn read(
    disk: &dyn Disk,
    dir: &Path,
    metadata: &[u8],
) -> Result<Option<Place>, DiskError> {
    match disk.open_to_read(&dir.join(WITNESS_NAME)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        file => Ok(decode(crc32c::crc32c(metadata), &file?.read_at(0, WITNESS_BYTES)?)),
    }
}

/// Returns whether the witness is known to be a copy of the file that the log has written.
pub(super) fn is_copy(disk: &dyn Disk, dir: &Path) -> bool {
    let Ok(file) = disk.open_to_read(&dir.join(WITNESS_NAME)) else { return false };
    let noted = file.read_at(WITNESS_BYTES as u64, 8).unwrap_or_default();
    let noted = noted.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes));
    noted != 0 && ![0, noted].contains(&file.birth())
}

fn encode(owner: u32, Place { sequence, offset }: Place) -> [u8; WITNESS_BYTES] {
    let mut bytes = [0; WITNESS_BYTES];
    bytes[..8].copy_from_slice(&sequence.to_le_bytes());
    bytes[8..16].copy_from_slice(&offset.to_le_bytes());
    let crc = crc32c::crc32c_append(owner, &bytes[..16]);
    bytes[16..].copy_from_slice(&crc.to_le_bytes());
    bytes
}

fn decode(owner: u32, bytes: &[u8]) -> Option<Place> {
    let (sequence, rest) = bytes.split_first_chunk()?;
    let [sequence, offset] = [sequence, rest.first_chunk()?].map(|it| u64::from_le_bytes(*it));
    let end = Place { sequence, offset };
    (encode(owner, end) == bytes).then_some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_or_foreign_witness_says_nothing() {
        let end = Place { sequence: 3, offset: 4096 };
        let bytes = encode(7, end);
        assert_eq!((decode(7, &bytes), decode(8, &bytes)), (Some(end), None));
        for bit in 0..8 * WITNESS_BYTES {
            let mut flipped = bytes;
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((decode(7, &flipped), decode(7, &bytes[..bit / 8])), (None, None));
        }
    }
}
