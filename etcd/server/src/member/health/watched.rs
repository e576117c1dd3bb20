//! Wraps a disk and its files, and reports each blocking operation to a [`DiskWatch`].
//!
//! The wrappers must forward every method. Otherwise the trait's default method would run instead of
//! the real disk's method.

use super::disk_watch::{DiskWatch, DiskWork};
use raftwire_storage::disk::{Disk, DiskError, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

#[derive(Debug)]
struct Watched<T> {
    inner: T,
    watch: Arc<DiskWatch>,
}

impl DiskWatch {
    /// Returns a disk that reports the operations on `disk` to this watch.
    pub(crate) fn watch(self: &Arc<Self>, disk: Arc<dyn Disk>) -> Arc<dyn Disk> {
        Arc::new(Watched { inner: disk, watch: self.clone() })
    }
}

impl Watched<Arc<dyn Disk>> {
    fn wrap<F>(&self, file: F) -> Box<Watched<F>> {
        Box::new(Watched { inner: file, watch: self.watch.clone() })
    }
}

impl Watched<Box<dyn raftwire_bolt::File>> {
    fn run<T>(&self, work: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
        let result = self.watch.run(DiskWork::Database, work);
        result.inspect_err(|error| self.watch.set_database_error(error.kind()))
    }
}

#[deny(clippy::missing_trait_methods)]
impl Disk for Watched<Arc<dyn Disk>> {
    fn create(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        Ok(self.wrap(self.watch.run(DiskWork::Other, || self.inner.create(path))?))
    }

    fn open(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        Ok(self.wrap(self.watch.run(DiskWork::Other, || self.inner.open(path))?))
    }

    fn open_to_read(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        Ok(self.wrap(self.watch.run(DiskWork::Other, || self.inner.open_to_read(path))?))
    }

    fn open_database(&self, path: &Path) -> Result<Box<dyn raftwire_bolt::File>, DiskError> {
        Ok(self.wrap(self.watch.run(DiskWork::Other, || self.inner.open_database(path))?))
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>, DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.list(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.rename(from, to))
    }

    fn remove(&self, path: &Path) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.remove(path))
    }

    fn remove_if_exists(&self, path: &Path) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.remove_if_exists(path))
    }

    fn create_dir(&self, path: &Path) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.create_dir(path))
    }

    fn remove_dir_all(&self, path: &Path) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.remove_dir_all(path))
    }

    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        self.inner.free_bytes(dir)
    }

    fn sync_dir(&self, path: &Path) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.sync_dir(path))
    }
}

#[deny(clippy::missing_trait_methods)]
impl File for Watched<Box<dyn File>> {
    fn lock(&mut self) -> Result<(), DiskError> {
        self.inner.lock()
    }

    fn length(&self) -> Result<u64, DiskError> {
        self.inner.length()
    }

    fn read_at(&self, offset: u64, count: usize) -> Result<Vec<u8>, DiskError> {
        self.inner.read_at(offset, count)
    }

    fn write_whole_blocks(&mut self) {
        self.inner.write_whole_blocks();
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.write_at(bytes, offset))
    }

    fn write_durably_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        self.watch
            .run(DiskWork::LogSync(bytes.len()), || self.inner.write_durably_at(bytes, offset))
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.sync())
    }

    fn truncate(&mut self, length: u64) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.truncate(length))
    }

    fn allocate(&mut self, length: u64) -> Result<(), DiskError> {
        self.watch.run(DiskWork::Other, || self.inner.allocate(length))
    }

    fn has_no_name(&self) -> bool {
        self.inner.has_no_name()
    }

    fn birth(&self) -> u64 {
        self.inner.birth()
    }

    fn watch_opens(&mut self) -> bool {
        self.inner.watch_opens()
    }

    fn was_never_opened(&mut self) -> bool {
        self.inner.was_never_opened()
    }

    fn renamed(&mut self, path: &Path) {
        self.inner.renamed(path);
    }
}

#[deny(clippy::missing_trait_methods)]
impl raftwire_bolt::File for Watched<Box<dyn raftwire_bolt::File>> {
    fn length(&self) -> io::Result<u64> {
        self.inner.length()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.run(|| self.inner.read_at(buffer, offset))
    }

    fn read_new_at(&self, count: usize, offset: u64) -> io::Result<Vec<u8>> {
        self.run(|| self.inner.read_new_at(count, offset))
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.inner.read_cached_at(buffer, offset)
    }

    fn read_uncached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.run(|| self.inner.read_uncached_at(buffer, offset))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.run(|| self.inner.write_at(bytes, offset))
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.run(|| self.inner.truncate(length))
    }

    fn sync(&self) -> io::Result<()> {
        self.run(|| self.inner.sync())
    }
}
