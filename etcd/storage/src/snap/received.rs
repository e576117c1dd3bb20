//! The state that a leader sends with a snapshot.

use super::{SnapError, UNFINISHED, state_path};
use crate::disk::{Disk, DiskError, File};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The size of a write.
const BUFFER_BYTES: usize = 256 << 10;

/// A received state, in a file of its own. Dropping it removes the file.
#[derive(Debug)]
pub struct ReceivedState {
    file: Box<dyn File>,
    disk: Arc<dyn Disk>,
    path: PathBuf,
    is_kept: bool,
}

impl ReceivedState {
    /// Writes a state into a new file in `dir`, which is not durable yet.
    ///
    /// # Errors
    ///
    /// [`SnapError::State`] if the stream fails, and [`SnapError::Disk`].
    pub fn receive(
        disk: Arc<dyn Disk>,
        dir: &Path,
        state: &mut dyn Read,
    ) -> Result<Self, SnapError> {
        let mut number = 0;
        let (path, file) = loop {
            let path = dir.join(format!("{UNFINISHED}{number}.received"));
            match disk.create(&path) {
                Err(error) if error.kind() == ErrorKind::AlreadyExists => number += 1,
                created => break (path, created?),
            }
        };
        let mut received = Self { file, disk, path, is_kept: false };
        let appender = Appender { file: &mut *received.file, offset: 0 };
        let mut appender = BufWriter::with_capacity(BUFFER_BYTES, appender);
        io::copy(state, &mut appender).and_then(|_| appender.flush()).map_err(|error| {
            error.downcast::<DiskError>().map_or_else(SnapError::State, SnapError::Disk)
        })?;
        drop(appender);
        Ok(received)
    }

    /// Makes the state durable as that of the snapshot at `index`, and returns the path of its
    /// file.
    ///
    /// # Errors
    ///
    /// [`SnapError::Disk`].
    pub fn save(&mut self, index: u64) -> Result<&Path, SnapError> {
        self.file.sync()?;
        let dir = self.path.parent().unwrap_or(&self.path);
        let path = state_path(dir, index);
        self.disk.rename(&self.path, &path)?;
        self.disk.sync_dir(dir)?;
        self.path = path;
        Ok(&self.path)
    }

    /// Leaves the file in its place. Call it before the log gets a record of the snapshot.
    pub fn keep(mut self) {
        self.is_kept = true;
    }
}

impl Drop for ReceivedState {
    fn drop(&mut self) {
        if !self.is_kept {
            // If this fails, the next start of the member removes the file.
            let _ = self.disk.remove(&self.path);
        }
    }
}

struct Appender<'a> {
    file: &'a mut dyn File,
    offset: u64,
}

impl Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(bytes, self.offset).map_err(io::Error::from)?;
        self.offset += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
