//! A disk in memory that simulates crashes and errors.
//!
//! It guarantees no more than POSIX. The bytes and the length of a file are durable after a sync of
//! the file. A durable write covers only its own bytes. A created, renamed or removed name is
//! durable after a sync of its directory. A crash keeps an arbitrary part of everything else:
//!
//! - any sectors of a write;
//! - any changes of a file's length;
//! - the first changes of a directory, up to an arbitrary one, as with a journal.
//!
//! The operation during which the disk crashes may be incomplete too. A failed sync loses an
//! arbitrary part of the bytes, and a later sync does not bring them back. The seed determines
//! everything.
//!
//! ```
//! use raftwire_storage::disk::Disk;
//! use raftwire_testkit::FaultDisk;
//! use std::path::Path;
//!
//! let disk = FaultDisk::new(7);
//! disk.create(Path::new("/log"))?.write_durably_at(b"synced", 0)?;
//! disk.sync_dir(Path::new("/"))?;
//! disk.open(Path::new("/log"))?.write_at(b", not synced", 6)?;
//! let after = disk.crash();
//! assert!(after.contents(Path::new("/log")).unwrap().starts_with(b"synced"));
//! # Ok::<(), raftwire_storage::disk::DiskError>(())
//! ```
//!
//! The disk does not damage durable bytes. Tests change them through
//! [`contents`](FaultDisk::contents) and [`put`](FaultDisk::put).

mod content;
mod database;
mod file;
mod names;
mod state;

use raftwire_storage::disk::{Disk, DiskError, DiskOperation, File};
use state::DiskState;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

/// The size of a sector. A crash keeps all of it or nothing.
pub const SECTOR_BYTES: usize = 512;

/// A disk that can crash. Clones are the same disk.
#[derive(Clone, Debug)]
pub struct FaultDisk {
    state: Arc<Mutex<DiskState>>,
    /// Locked while the disk hangs.
    hanging: Arc<RwLock<()>>,
}

impl FaultDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self::of(DiskState::new(seed))
    }

    fn of(state: DiskState) -> Self {
        Self { state: Arc::new(Mutex::new(state)), hanging: Arc::default() }
    }

    /// Makes all later syncs do nothing and return `Ok`. A test that uses such a disk must fail,
    /// which shows that the test finds lost data.
    pub fn ignore_syncs(&self) {
        self.lock().ignores_syncs = true;
    }

    /// Returns the number of operations so far, without reads.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.lock().operations
    }

    /// Makes the disk crash in the operation with this number. The first operation has number 0.
    pub fn crash_at(&self, operation: u64) {
        self.lock().crash_at = Some(operation);
    }

    /// Makes the operation with this number fail.
    pub fn fail_at(&self, operation: u64, kind: io::ErrorKind) {
        self.lock().fail_at = Some((operation, kind));
    }

    /// Lets durable writes wait until the result is dropped.
    #[must_use]
    pub fn hang(&self) -> impl Drop + '_ {
        self.hanging.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the disk has crashed. All operations fail then.
    #[must_use]
    pub fn has_crashed(&self) -> bool {
        self.lock().crashed
    }

    /// Crashes the disk, unless it has crashed already. Returns the disk after the restart.
    #[must_use]
    pub fn crash(&self) -> Self {
        self.lock().crashed = true;
        self.crashed_copy()
    }

    /// Returns a new disk with what a crash at this moment could leave. This disk keeps working.
    #[must_use]
    pub fn crashed_copy(&self) -> Self {
        Self::of(self.lock().after_crash())
    }

    /// Returns a new disk with the same files, all of them durable.
    #[must_use]
    pub fn copy(&self) -> Self {
        let copy = Self::new(0);
        for path in self.files() {
            copy.put(&path, &self.contents(&path).unwrap_or_default());
        }
        copy
    }

    /// Returns the bytes of a file.
    #[must_use]
    pub fn contents(&self, path: &Path) -> Option<Vec<u8>> {
        self.lock().contents(path)
    }

    /// Creates a durable file with these bytes, and all its parent directories.
    ///
    /// # Panics
    ///
    /// If `path` is a directory, or one of its parents is a file.
    pub fn put(&self, path: &Path, bytes: &[u8]) {
        self.lock().put(path, bytes);
    }

    /// Returns the paths of all files.
    #[must_use]
    pub fn files(&self) -> Vec<std::path::PathBuf> {
        self.lock().files()
    }

    fn lock(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn run<T>(
        &self,
        operation: DiskOperation,
        path: &Path,
        run: impl FnOnce(&mut DiskState) -> io::Result<T>,
    ) -> Result<T, DiskError> {
        let is_durable = matches!(operation, DiskOperation::WriteDurably);
        let _waits = is_durable.then(|| self.hanging.read());
        let ran = run(&mut self.lock());
        ran.map_err(|error| DiskError::new(operation, path, error))
    }

    fn file(&self, path: &Path, node: usize) -> Box<dyn File> {
        Box::new(file::FaultFile::new(self.clone(), path, node))
    }
}

impl Disk for FaultDisk {
    fn create(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        let node = self.run(DiskOperation::Create, path, |state| state.create(path))?;
        Ok(self.file(path, node))
    }

    fn open(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        let node = self.run(DiskOperation::Open, path, |state| state.find_file(path))?;
        Ok(self.file(path, node))
    }

    fn open_to_read(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        self.open(path)
    }

    fn open_database(&self, path: &Path) -> Result<Box<dyn raftwire_bolt::File>, DiskError> {
        database::open(self, path)
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>, DiskError> {
        self.run(DiskOperation::List, dir, |state| state.list(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        self.run(DiskOperation::Rename, from, |state| state.rename(from, to))
    }

    fn remove(&self, path: &Path) -> Result<(), DiskError> {
        self.run(DiskOperation::Remove, path, |state| state.remove(path, false))
    }

    fn create_dir(&self, path: &Path) -> Result<(), DiskError> {
        self.run(DiskOperation::CreateDir, path, |state| state.create_dir(path))
    }

    fn remove_dir_all(&self, path: &Path) -> Result<(), DiskError> {
        self.run(DiskOperation::RemoveDir, path, |state| match state.remove(path, true) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        })
    }

    fn sync_dir(&self, path: &Path) -> Result<(), DiskError> {
        self.run(DiskOperation::SyncDir, path, |state| state.sync_dir(path))
    }
}
