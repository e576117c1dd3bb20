//! Creates the next segment in advance, and frees removed ones.
//!
//! A file system needs up to a tenth of a second to reserve or to free the blocks of a segment. So another
//! thread does that. A spare has the name `0.tmp` or `1.tmp` until the log uses it.

use super::removed::Removed;
use crate::disk::{BLOCK_BYTES, Disk, DiskError, DiskOperation, File};
use rustix::io::Errno;
use std::collections::VecDeque;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::thread::{Builder, JoinHandle};

/// How many segments stay open so that their readers are known. Older ones are not freed in steps.
const WATCHED_MAX: usize = 64;

/// Which thread prepares spare segments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum PrepareSpares {
    /// A separate thread, in advance.
    #[default]
    Background,
    /// The caller, when the log needs one. The order of disk operations is then reproducible.
    Inline,
}

/// A durable segment full of zeros.
#[derive(Debug)]
pub(super) struct Spare {
    pub(super) path: PathBuf,
    pub(super) file: Box<dyn File>,
    /// The same file, which watches whether anyone opens it. Opening it for its removal would count too.
    pub(super) watched: Option<Box<dyn File>>,
}

/// Provides spare segments.
#[derive(Debug)]
pub(super) struct Spares {
    maker: Maker,
    /// The thread, unless spares are prepared inline.
    background: Option<Background>,
    /// The segments that were spares, oldest first.
    watched: VecDeque<(PathBuf, Box<dyn File>)>,
}

/// The thread that prepares spares.
#[derive(Debug)]
struct Background {
    work: Sender<Work>,
    made: Receiver<Result<Spare, Failure>>,
    thread: JoinHandle<()>,
    /// Whether the thread was asked for a spare that the log has not taken yet.
    is_ordered: bool,
}

enum Work {
    Make,
    Free(Box<dyn File>),
}

/// The work that has failed.
enum Failure {
    Make(DiskError),
    Free(DiskError),
}

impl Spares {
    pub(super) fn new(
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        bytes: u64,
        prepare: PrepareSpares,
    ) -> Self {
        let maker = Maker { disk, dir, bytes, count: 0, watches: false };
        let background = match prepare {
            PrepareSpares::Background => {
                Background::start(Maker { watches: true, ..maker.clone() })
            }
            PrepareSpares::Inline => None,
        };
        Self { maker, background, watched: VecDeque::new() }
    }

    /// Asks the thread for the next segment, unless it was asked already.
    pub(super) fn order(&mut self) {
        if let Some(background) = &mut self.background {
            background.order();
        }
    }

    /// Waits for a spare and returns it.
    pub(super) fn take(&mut self) -> Result<Spare, DiskError> {
        let Some(background) = &mut self.background else { return self.maker.make() };
        loop {
            let was_ordered = background.is_ordered;
            background.order();
            background.is_ordered = false;
            match background.made.recv() {
                Ok(Ok(spare)) => return Ok(spare),
                // The failed attempt to create the spare may be days old. Try again, because the disk may have room now.
                Ok(Err(Failure::Make(_))) if was_ordered => {}
                Ok(Err(Failure::Make(error) | Failure::Free(error))) => return Err(error),
                Err(_) => {
                    let error = io::Error::other("the thread that prepares segments has panicked");
                    return Err(DiskError::new(DiskOperation::Create, &self.maker.dir, error));
                }
            }
        }
    }

    /// Keeps the [watched](Spare::watched) file of the segment at `path` until its removal.
    pub(super) fn keep(&mut self, path: &Path, watched: Option<Box<dyn File>>) {
        self.watched.extend(watched.map(|file| (path.to_owned(), file)));
        if self.watched.len() > WATCHED_MAX {
            self.watched.pop_front();
        }
    }

    /// Removes a segment. The thread frees its blocks later.
    pub(super) fn remove(&mut self, path: &Path) -> Result<(), DiskError> {
        let disk = &self.maker.disk;
        let Some(background) = &self.background else { return disk.remove_if_exists(path) };
        let position = self.watched.iter().position(|(other, _)| other == path);
        let open = match position.and_then(|position| self.watched.remove(position)) {
            Some((_, file)) => Ok(file),
            None => disk.open_to_read(path),
        };
        disk.remove_if_exists(path)?;
        if let Ok(file) = open {
            // Without the thread, the file is closed here.
            let _ = background.work.send(Work::Free(file));
        }
        Ok(())
    }
}

impl Drop for Spares {
    fn drop(&mut self) {
        let Some(Background { work, made, thread, .. }) = self.background.take() else { return };
        drop(work);
        // The thread returns nothing.
        let _ = thread.join();
        if let Ok(Ok(spare)) = made.try_recv() {
            // Spares are not reused after a restart.
            let _ = self.maker.disk.remove(&spare.path);
        }
    }
}

impl Background {
    /// Returns `None` if the system cannot start a thread.
    fn start(maker: Maker) -> Option<Self> {
        let ((work, orders), (results, made)) = (channel(), channel());
        let run = move || maker.serve(&orders, &results);
        let thread = Builder::new().name("wal-prepare".to_owned()).spawn(run).ok()?;
        Some(Self { work, made, thread, is_ordered: false })
    }

    fn order(&mut self) {
        if !std::mem::replace(&mut self.is_ordered, true) {
            // If the thread has ended, `Spares::take` reports that.
            let _ = self.work.send(Work::Make);
        }
    }
}

/// Creates one spare after the other.
#[derive(Clone, Debug)]
struct Maker {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    bytes: u64,
    /// How many spares were created.
    count: u64,
    /// Whether spares are watched. Only the thread frees segments in steps.
    watches: bool,
}

impl Maker {
    /// Does the work of the thread until the log is closed.
    fn serve(mut self, orders: &Receiver<Work>, results: &Sender<Result<Spare, Failure>>) {
        let mut removed = Removed::default();
        loop {
            // Orders come first, because the log may wait for a spare.
            let order = match orders.try_recv() {
                Err(TryRecvError::Empty) if removed.free_next() => continue,
                order => order.or_else(|_| orders.recv()),
            };
            match order {
                Ok(Work::Make) => drop(results.send(match self.make() {
                    // A full disk may have room without the removed segments.
                    Err(_) if removed.close_all() => self.make().map_err(Failure::Make),
                    made => made.map_err(Failure::Make),
                })),
                // A crash must not bring back the name of a segment that was shortened.
                Ok(Work::Free(file)) => match self.disk.sync_dir(&self.dir) {
                    Ok(()) => removed.add(file),
                    // A lack of file descriptors or disk space is temporary. Close the segment without shortening it.
                    Err(error) if is_shortage(&error) => {}
                    // The log fails when it takes the next spare.
                    Err(error) => drop(results.send(Err(Failure::Free(error)))),
                },
                Err(_) => return,
            }
        }
    }

    fn make(&mut self) -> Result<Spare, DiskError> {
        // Two names alternate, because the previous spare may not be renamed yet.
        let path = self.dir.join(format!("{}.tmp", self.count % 2));
        self.disk.remove_if_exists(&path)?;
        let made = self.disk.create(&path).and_then(|file| {
            // The watch begins at once, because it misses earlier opens.
            let watched = self.watches.then(|| self.disk.open(&path).ok()).flatten();
            let watched = watched.and_then(|mut file| file.watch_opens().then_some(file));
            Ok((prepare(file, self.bytes)?, watched))
        });
        match made {
            Ok((file, watched)) => {
                self.count += 1;
                Ok(Spare { path, file, watched })
            }
            Err(error) => {
                // Otherwise the next call removes the file.
                let _ = self.disk.remove(&path);
                Err(error)
            }
        }
    }
}

fn is_shortage(error: &DiskError) -> bool {
    let code = Errno::from_io_error(&error.source);
    matches!(code, Some(Errno::MFILE | Errno::NFILE | Errno::NOSPC | Errno::DQUOT))
}

/// Locks a new file, and makes it a segment full of zeros.
fn prepare(mut file: Box<dyn File>, bytes: u64) -> Result<Box<dyn File>, DiskError> {
    file.lock()?;
    fill(file, bytes)
}

/// Makes an empty file a segment full of zeros.
pub(super) fn fill(mut file: Box<dyn File>, bytes: u64) -> Result<Box<dyn File>, DiskError> {
    file.write_whole_blocks();
    file.allocate(bytes.max(1).next_multiple_of(BLOCK_BYTES as u64))?;
    file.sync()?;
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::OsDisk;
    use std::fs;
    use std::time::Duration;

    #[test]
    fn the_thread_frees_a_removed_segment_in_steps_unless_it_was_opened() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, prepare) = (Arc::new(OsDisk::new()), PrepareSpares::Background);
        let mut spares = Spares::new(disk, dir.path().to_owned(), 4096, prepare);
        let [read, alone] = ["read", "alone"].map(|name| {
            let (spare, path) = (spares.take().unwrap(), dir.path().join(name));
            fs::rename(&spare.path, &path).unwrap();
            let is_watched = spare.watched.is_some();
            spares.keep(&path, spare.watched);
            (path, spare.file, is_watched)
        });
        let reader = fs::File::open(&read.0).unwrap();
        [&read.0, &alone.0].into_iter().for_each(|path| spares.remove(path).unwrap());
        // The thread frees the segments in this order. Not every file system can be watched.
        let expected = if alone.2 { 0 } else { 4096 };
        assert!((0..6000).any(|_| {
            std::thread::park_timeout(Duration::from_millis(10));
            alone.1.length().unwrap() == expected
        }));
        assert_eq!(reader.metadata().unwrap().len(), 4096);
        assert!(!read.0.exists() && !alone.0.exists());
    }
}
