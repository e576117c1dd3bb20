//! A disk that takes time, hangs, fails and fills up. [`FaultDisk`] decides what a loss of power leaves of it.

use super::counts::{Hit, count, count_if};
use super::scheduler::{Process, now, sleep};
use super::{Shared, ms, one_in, up_to};
use raftwire_storage::disk::{Disk, DiskError, DiskOperation, File};
use raftwire_testkit::FaultDisk;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

/// The group of disk operations that a fault affects. Without groups, nearly all faults would hit log appends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Area {
    #[default]
    Log,
    /// The database and the snapshots.
    State,
    /// Creating, renaming and removing files.
    Names,
}

/// A fault that one chosen disk operation triggers.
#[derive(Debug)]
pub(crate) enum Trap {
    Error,
    /// Pauses the process and notifies the channel, so that the scenario can kill it at this operation.
    Halt(oneshot::Sender<()>),
}

#[derive(Debug)]
pub(crate) struct DriveState {
    pub(crate) disk: FaultDisk,
    pub(crate) sync_time: Duration,
    /// Each sync takes exactly this much longer.
    pub(crate) sync_delay: Duration,
    /// Whether some reads wait for the disk.
    pub(crate) is_cold: bool,
    /// Which operations hang, and until when.
    pub(crate) hang: Option<(Area, Duration)>,
    /// The next fault: its area, the number of operations that succeed first, and its effect.
    pub(crate) trap: Option<(Area, u32, Trap)>,
    /// In this area no file can grow. `Names` stands for the whole disk.
    pub(crate) full: Option<Area>,
    /// In this area each change fails.
    pub(crate) broken: Option<Area>,
    /// Whether a fault has made an operation fail.
    pub(crate) has_failed: bool,
}

/// Clones are the same drive.
#[derive(Clone, Debug)]
pub(crate) struct Drive(pub(crate) Arc<Shared<DriveState>>);

impl Drive {
    pub(crate) fn new(sync_time: Duration, is_cold: bool) -> Self {
        let disk = FaultDisk::new(fastrand::u64(..));
        let (hang, trap, full, broken) = (None, None, None, None);
        let state = DriveState {
            disk,
            sync_time,
            sync_delay: Duration::ZERO,
            is_cold,
            hang,
            trap,
            full,
            broken,
            has_failed: false,
        };
        Self(Arc::new(Shared::new(state)))
    }

    /// Returns the files, without delays and faults.
    pub(crate) fn disk(&self) -> FaultDisk {
        self.0.with(|it| it.disk.clone())
    }

    fn await_sync(&self) {
        let (usual, delay) = self.0.with(|it| (it.sync_time, it.sync_delay));
        sleep(delay + usual / 2 + up_to(usual) * if one_in(100) { 20 } else { 1 });
    }

    /// Runs an operation that modifies the disk. An active fault may delay it or make it fail.
    fn change<T>(&self, area: Area, work: impl FnOnce(&FaultDisk) -> T) -> T {
        if let Some((_, end)) = self.0.with(|it| it.hang).filter(|it| it.0 == area && it.1 > now())
        {
            count(Hit::HungDisk);
            sleep(end - now());
        }
        let is_due = |(aim, left, _): &mut (Area, u32, Trap)| {
            *aim == area && std::mem::replace(left, left.saturating_sub(1)) == 0
        };
        let trap = self.0.with(|it| it.trap.take_if(is_due)).map(|it| it.2);
        let (is_trapped, is_broken) =
            (matches!(trap, Some(Trap::Error)), self.0.with(|it| it.broken) == Some(area));
        count_if(is_trapped, Hit::DiskError);
        count_if(is_broken, Hit::BrokenDisk);
        let fails = is_trapped || is_broken;
        if let Some(Trap::Halt(halted)) = trap {
            self.0.with(|_| halted.send(()).ok());
            Process::current().pause(ms(10));
            sleep(Duration::ZERO);
        }
        self.0.with(|it| {
            it.has_failed |= fails;
            it.disk.fail_at(if fails { it.disk.operations() } else { u64::MAX }, ErrorKind::Other);
            let result = work(&it.disk);
            it.disk.fail_at(u64::MAX, ErrorKind::Other);
            result
        })
    }

    fn file(&self, path: &Path, file: Box<dyn File>) -> Box<DriveFile> {
        let area = if path.iter().any(|name| name == "snap") { Area::State } else { Area::Log };
        Box::new(DriveFile {
            drive: self.clone(),
            file: Shared::new(file),
            path: path.into(),
            area,
        })
    }
}

impl Disk for Drive {
    fn create(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        Ok(self.file(path, self.change(Area::Names, |disk| disk.create(path))?))
    }

    fn open(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        Ok(self.file(path, self.0.with(|it| it.disk.open(path))?))
    }

    fn open_to_read(&self, path: &Path) -> Result<Box<dyn File>, DiskError> {
        self.open(path)
    }

    fn open_database(&self, path: &Path) -> Result<Box<dyn raftwire_bolt::File>, DiskError> {
        let open = |disk: &FaultDisk| disk.open_database(path).and_then(|_| disk.open(path));
        Ok(self.file(path, self.change(Area::Names, open)?))
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>, DiskError> {
        let mut names = self.0.with(|it| it.disk.list(dir))?;
        fastrand::shuffle(&mut names);
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<(), DiskError> {
        self.change(Area::Names, |disk| disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> Result<(), DiskError> {
        self.change(Area::Names, |disk| disk.remove(path))
    }

    fn create_dir(&self, path: &Path) -> Result<(), DiskError> {
        self.change(Area::Names, |disk| disk.create_dir(path))
    }

    fn remove_dir_all(&self, path: &Path) -> Result<(), DiskError> {
        self.change(Area::Names, |disk| disk.remove_dir_all(path))
    }

    fn sync_dir(&self, path: &Path) -> Result<(), DiskError> {
        self.await_sync();
        self.change(Area::Names, |disk| disk.sync_dir(path))
    }
}

#[derive(Debug)]
struct DriveFile {
    drive: Drive,
    file: Shared<Box<dyn File>>,
    path: PathBuf,
    area: Area,
}

impl DriveFile {
    /// Makes a change after which the file has at least `length` bytes.
    fn change(
        &self,
        length: u64,
        work: impl FnOnce(&mut dyn File) -> Result<(), DiskError>,
    ) -> Result<(), DiskError> {
        if self.drive.0.with(|it| it.full).is_some_and(|it| it == self.area || it == Area::Names)
            && length > self.length()?
        {
            count(Hit::FullDisk);
            self.drive.0.with(|it| it.has_failed = true);
            return Err(DiskError::new(
                DiskOperation::Write,
                &self.path,
                ErrorKind::StorageFull.into(),
            ));
        }
        self.drive.change(self.area, |_| self.file.with(|file| work(&mut **file)))
    }

    fn write(&self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        self.change(offset + bytes.len() as u64, |file| file.write_at(bytes, offset))
    }

    fn flush(&self) -> Result<(), DiskError> {
        self.drive.await_sync();
        self.change(0, |file| file.sync())?;
        // What another thread writes from here on is not durable.
        self.drive.await_sync();
        Ok(())
    }

    fn misses_cache(&self) -> bool {
        self.drive.0.with(|it| it.is_cold) && one_in(8)
    }

    fn read_into(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let bytes = self.read_at(offset, buffer.len())?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}

impl File for DriveFile {
    /// A host runs one process at a time, and a killed one must not keep its locks.
    fn lock(&mut self) -> Result<(), DiskError> {
        Ok(())
    }

    fn length(&self) -> Result<u64, DiskError> {
        self.file.with(|file| file.length())
    }

    fn read_at(&self, offset: u64, count: usize) -> Result<Vec<u8>, DiskError> {
        self.file.with(|file| file.read_at(offset, count))
    }

    fn write_whole_blocks(&mut self) {
        self.file.with(|file| file.write_whole_blocks());
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        self.write(bytes, offset)
    }

    fn write_durably_at(&mut self, bytes: &[u8], offset: u64) -> Result<(), DiskError> {
        // A loss of power during the wait tears this write.
        self.write(bytes, offset)?;
        self.drive.await_sync();
        self.change(0, |file| file.write_durably_at(bytes, offset))
    }

    fn sync(&mut self) -> Result<(), DiskError> {
        self.flush()
    }

    fn truncate(&mut self, length: u64) -> Result<(), DiskError> {
        self.change(length, |file| file.truncate(length))
    }

    fn renamed(&mut self, path: &Path) {
        self.path = path.into();
        self.file.with(|file| file.renamed(path));
    }
}

impl raftwire_bolt::File for DriveFile {
    fn length(&self) -> io::Result<u64> {
        Ok(File::length(self)?)
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if self.misses_cache() {
            sleep(up_to(ms(1)));
        }
        self.read_into(buffer, offset)
    }

    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if self.misses_cache() { Ok(0) } else { self.read_into(buffer, offset) }
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        Ok(self.write(bytes, offset)?)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        Ok(self.change(length, |file| file.truncate(length))?)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(self.flush()?)
    }
}
