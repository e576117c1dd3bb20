//! The files of a [`FaultDisk`] for a database.

use super::FaultDisk;
use raftwire_storage::disk::{Disk, DiskError, File};
use std::io;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

#[derive(Debug)]
struct DatabaseFile(Mutex<Box<dyn File>>);

pub(super) fn open(
    disk: &FaultDisk,
    path: &Path,
) -> Result<Box<dyn raftwire_bolt::File>, DiskError> {
    let file = match disk.open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => disk.create(path)?,
        opened => opened?,
    };
    disk.sync_dir(path.parent().unwrap_or(path))?;
    Ok(Box::new(DatabaseFile(Mutex::new(file))))
}

impl DatabaseFile {
    fn file(&self) -> MutexGuard<'_, Box<dyn File>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl raftwire_bolt::File for DatabaseFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.file().length()?)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let bytes = self.file().read_at(offset, buffer.len())?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        Ok(self.file().write_at(bytes, offset)?)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        Ok(self.file().truncate(length)?)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(self.file().sync()?)
    }
}
