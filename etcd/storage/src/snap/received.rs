//! The state that a leader sends with a snapshot.

use super::{SnapError, UNFINISHED, state_path};
use crate::disk::{Disk, DiskError, File};
use std::io::{self, BufWriter, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The size of a write.
const BUFFER_BYTES: usize = 256 << 10;

/// The file is synced after this many bytes. One large sync at the end would hold up the fsyncs of every log on the disk.
const SYNC_BYTES: u64 = 8 << 20;
/// If the fastest sync so far took n times this long, the steps between syncs are n times larger.
const SYNC_TIME: Duration = Duration::from_millis(2);
const SCALE_MAX: u64 = 64;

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
        let appender = Appender::new(&mut *received.file);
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
    /// The offset of the next sync. The first sync comes after few bytes, so it measures the fixed cost of a sync.
    sync_offset: u64,
    fastest_sync: Duration,
}

impl<'a> Appender<'a> {
    fn new(file: &'a mut dyn File) -> Self {
        Self { file, offset: 0, sync_offset: BUFFER_BYTES as u64, fastest_sync: Duration::MAX }
    }

    #[expect(clippy::disallowed_methods, reason = "only the disk knows what a sync costs")]
    fn sync(&mut self) -> Result<(), DiskError> {
        let begin = Instant::now();
        self.file.sync()?;
        let is_first = self.fastest_sync == Duration::MAX;
        self.fastest_sync = self.fastest_sync.min(begin.elapsed());
        let scale = self.fastest_sync.as_micros() / SYNC_TIME.as_micros();
        self.sync_offset = self.offset
            + match u64::try_from(scale).unwrap_or(u64::MAX).clamp(1, SCALE_MAX) {
                // A fast disk also has a slow sync sometimes. So after a slow first sync, measure a second one soon.
                2.. if is_first => BUFFER_BYTES as u64,
                scale => SYNC_BYTES * scale,
            };
        Ok(())
    }
}

impl Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(bytes, self.offset).map_err(io::Error::from)?;
        self.offset += bytes.len() as u64;
        if self.offset >= self.sync_offset {
            self.sync().map_err(io::Error::from)?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
