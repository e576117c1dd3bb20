//! A file of the [dry disk](super::dry_disk). It keeps only the pieces that differ from the real file.

use crate::mutex::lock;
use raftwire_storage::disk::{DiskError, DiskOperation, File};
use rustix::io::Errno;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

const PIECE_BYTES: usize = 64 << 10;

/// Clones share their content.
#[derive(Clone, Debug)]
pub(super) struct DryFile {
    path: PathBuf,
    /// A real path on the same file system.
    neighbour: PathBuf,
    content: Arc<Mutex<Content>>,
}

#[derive(Debug)]
struct Content {
    real: Option<fs::File>,
    /// How much of the real file no truncation has cut off.
    real_bytes: u64,
    length: u64,
    /// The changed pieces, by their offsets.
    pieces: BTreeMap<u64, Vec<u8>>,
}

impl DryFile {
    pub(super) fn new(path: &Path, neighbour: &Path, real: Option<fs::File>) -> io::Result<Self> {
        let length = real.as_ref().map(fs::File::metadata).transpose()?.map_or(0, |it| it.len());
        let content = Content { real, real_bytes: length, length, pieces: BTreeMap::new() };
        let content = Arc::new(Mutex::new(content));
        Ok(Self { path: path.to_owned(), neighbour: neighbour.to_owned(), content })
    }

    /// Returns how many bytes this user may add to the file system, if that is known.
    fn room(&self) -> Option<u64> {
        let system = rustix::fs::statvfs(&self.neighbour).ok().filter(|it| it.f_blocks > 0)?;
        let is_root = rustix::process::geteuid().is_root();
        Some(system.f_frsize.saturating_mul(if is_root { system.f_bfree } else { system.f_bavail }))
    }
}

impl Content {
    fn read(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let count = between(offset, self.length, buffer.len());
        let buffer = &mut buffer[..count];
        let from_real = &mut buffer[..between(offset, self.real_bytes, count)];
        let read = match &self.real {
            Some(real) => raftwire_bolt::File::read_at(real, from_real, offset)?,
            None => 0,
        };
        buffer[read..].fill(0);
        for (begin, piece) in self.pieces.range(piece_at(offset)..offset + count as u64) {
            let from = &piece[between(*begin, offset, PIECE_BYTES)..];
            let to = &mut buffer[between(offset, *begin, count)..];
            let shared = from.len().min(to.len());
            to[..shared].copy_from_slice(&from[..shared]);
        }
        Ok(count)
    }

    /// A start writes the last segment again, with the same bytes. That takes no memory here.
    fn write(&mut self, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
        self.length = self.length.max(offset + bytes.len() as u64);
        while !bytes.is_empty() {
            let (begin, mut piece) = (piece_at(offset), vec![0; PIECE_BYTES]);
            self.read(&mut piece, begin)?;
            let old = &mut piece[between(begin, offset, PIECE_BYTES)..];
            let (new, rest) = bytes.split_at(bytes.len().min(old.len()));
            if !old.starts_with(new) {
                old[..new.len()].copy_from_slice(new);
                self.pieces.insert(begin, piece);
            }
            (bytes, offset) = (rest, offset + new.len() as u64);
        }
        Ok(())
    }

    fn truncate(&mut self, length: u64) {
        (self.length, self.real_bytes) = (length, self.real_bytes.min(length));
        self.pieces.retain(|begin, piece| {
            piece[between(*begin, length, PIECE_BYTES)..].fill(0);
            *begin < length
        });
    }
}

impl File for DryFile {
    fn lock(&mut self) -> Result<(), DiskError> {
        Ok(())
    }

    fn length(&self) -> Result<u64, DiskError> {
        Ok(lock(&self.content).length)
    }

    fn read_at(&self, offset: u64, count: usize) -> Result<Vec<u8>, DiskError> {
        let content = lock(&self.content);
        let mut bytes = vec![0; between(offset, content.length, count)];
        let read = content.read(&mut bytes, offset);
        read.map(|_| bytes).map_err(|error| DiskError::new(DiskOperation::Read, &self.path, error))
    }

    fn write_whole_blocks(&mut self) {}

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        let written = lock(&self.content).write(bytes, offset);
        written.map_err(|error| DiskError::new(DiskOperation::Write, &self.path, error))
    }

    fn write_durably_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        File::write_at(self, bytes, offset)
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        Ok(())
    }

    fn truncate(&mut self, length: u64) -> Result<(), DiskError> {
        lock(&self.content).truncate(length);
        Ok(())
    }

    fn allocate(&mut self, length: u64) -> Result<(), DiskError> {
        // A truncation would have freed the room that the real file still has.
        let real = lock(&self.content).real.as_ref().and_then(|real| real.metadata().ok());
        let needed = length.saturating_sub(real.map_or(0, |real| real.len()));
        if self.room().is_some_and(|room| room < needed) {
            return Err(DiskError::new(DiskOperation::Write, &self.path, Errno::NOSPC.into()));
        }
        File::truncate(self, length)
    }

    fn renamed(&mut self, path: &Path) {
        path.clone_into(&mut self.path);
    }
}

impl raftwire_bolt::File for DryFile {
    fn length(&self) -> io::Result<u64> {
        Ok(lock(&self.content).length)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        lock(&self.content).read(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        lock(&self.content).write(bytes, offset)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        lock(&self.content).truncate(length);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the offset of the piece that has the byte at `offset`.
const fn piece_at(offset: u64) -> u64 {
    offset - offset % PIECE_BYTES as u64
}

/// Returns the number of bytes from `begin` to `end`, but at most `limit`.
fn between(begin: u64, end: u64, limit: usize) -> usize {
    usize::try_from(end.saturating_sub(begin)).map_or(limit, |count| count.min(limit))
}
