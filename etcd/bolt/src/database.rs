//! An open database.

use crate::batch::{Action, Change};
use crate::checked::CONDEMNED;
use crate::defragment::{Defragmentation, Phase, Progress, slack};
use crate::edit::{BUFFER_BYTES, Editor};
use crate::erase::erase_free_pages;
use crate::file::open_file;
use crate::meta::{META_BYTES, Meta, NO_FREE_LIST, Seal};
use crate::old_states::{OldStates, page_sum};
use crate::page::{self, Content, HEADER_BYTES, Page, u64_at};
use crate::scan::{self, Depth, scan};
use crate::snapshot::Version;
use crate::space::Space;
use crate::store::{OnMiss, Store};
use crate::sums::sum_of;
use crate::tree::{Tree, bucket_header, open_bucket};
use crate::{Batch, Error, File, Snapshot};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, TryLockError};

/// bbolt's limits.
const KEY_BYTES_MAX: usize = 32768;
const VALUE_BYTES_MAX: usize = (1 << 31) - 2;
/// The limits of the page size.
const PAGE_BYTES_MIN: u32 = 1024;
const PAGE_BYTES_MAX: u32 = 65536;
/// A step of a defragmentation cuts off the free pages at the end of the file if they have this size.
const CUT_BYTES_MIN: u64 = 1 << 20;
/// The most that is cut off at a time, because the file system needs time for each part of a file.
const CUT_BYTES_MAX: u64 = 64 << 20;
/// The most bytes that one system call cuts off the file. A disk that discards the freed blocks serves no other file meanwhile.
const CUT_STEP_BYTES: u64 = 1 << 20;

/// The settings of a [`Database`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Options {
    /// The size of the page cache in bytes. 16 MiB by default.
    ///
    /// Branch pages come first. They are about 1% of a file with small keys.
    pub cache_bytes: usize,
    /// The size of the pages of a new file: a power of two from 1 KiB to 64 KiB. 4 KiB by default.
    pub page_bytes: u32,
    /// Whether buckets may contain buckets. True by default.
    ///
    /// Opening a database then reads the whole file. If this is false, it reads only the branches.
    /// It must be true if the file has such buckets. Otherwise commits overwrite them.
    pub is_nested: bool,
    /// Whether opening brings the file into the system's cache, in large pieces. False by default.
    ///
    /// Set this option if you will read the whole database. Without the option, a file that is not cached needs
    /// many small reads. With the option, a damaged header of a leaf page may be found only at the first read, commit or
    /// [`verify`](Database::verify).
    pub reads_ahead: bool,
}

impl Default for Options {
    fn default() -> Self {
        Self { cache_bytes: 16 << 20, page_bytes: 4096, is_nested: true, reads_ahead: false }
    }
}

/// An open database: one writer at a time, and any number of readers.
#[derive(Debug)]
pub struct Database {
    store: Arc<Store>,
    current: Mutex<Arc<Version>>,
    writer: Mutex<Writer>,
    /// The number of pages that the last commit uses.
    used_pages: AtomicU64,
    /// Whether the writer's map and `used_pages` still lack the further pages of some leaves.
    has_guesses: AtomicBool,
}

#[derive(Debug)]
struct Writer {
    /// The pages that the last commit, older snapshots or the file's end use.
    space: Space,
    old: OldStates,
    /// The length of the file.
    file_bytes: u64,
    /// The editor's buffer, which is allocated once.
    buffer: Vec<u8>,
    /// The seal of the last commit. It may be known although the file lacks it.
    seal: Seal,
    has_failed: bool,
}

impl Database {
    /// Opens the database in the file `path`, and locks it. Creates the file if it does not exist.
    ///
    /// # Errors
    ///
    /// An I/O error, `WouldBlock` if another process uses the file, or the damage that was found.
    pub fn open(path: &Path, options: &Options) -> Result<Self, Error> {
        Self::with_file(Box::new(open_file(path)?), options)
    }

    /// Opens the database in an open file, without locking it. An empty file becomes a database.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn with_file(file: Box<dyn File>, options: &Options) -> Result<Self, Error> {
        // A process that was killed may have left a commit that the disk does not have yet. The
        // next commit reuses pages of the one before it, so this one must be durable first.
        file.sync()?;
        let meta = match find_meta(&*file)? {
            Some(meta) => meta,
            None => create(&*file, options.page_bytes)?,
        };
        // If the sync of this page failed, only the system's cache has it, and another sync does not
        // write it.
        write_meta(&*file, &meta)?;
        file.sync()?;
        let depth = if options.reads_ahead { Depth::Guesses } else { Depth::Headers };
        Self::at(file, meta, options, depth)
    }

    /// Returns the last commit of the database in an open file, without changing a byte of it.
    ///
    /// Returns `None` if the file is empty, or if its creation is incomplete.
    ///
    /// [Reading ahead](Options::reads_ahead) takes time, so no other process should write meanwhile.
    ///
    /// # Errors
    ///
    /// An I/O error, or the damage that was found.
    pub fn read_only(file: Box<dyn File>, options: &Options) -> Result<Option<Snapshot>, Error> {
        let Some(meta) = find_meta(&*file)? else { return Ok(None) };
        let depth = if options.reads_ahead { Depth::BranchesAhead } else { Depth::Branches };
        Ok(Some(Self::at(file, meta, options, depth)?.snapshot()))
    }

    /// Reads the database that has this meta page. `depth` applies unless buckets may be nested.
    fn at(
        file: Box<dyn File>,
        mut meta: Meta,
        options: &Options,
        depth: Depth,
    ) -> Result<Self, Error> {
        let (page_bytes, file_bytes) = (u64::from(meta.page_bytes), file.length()?);
        // A damaged file may name more pages than it has.
        meta.page_count = meta.page_count.min(file_bytes / page_bytes).min(u64::from(u32::MAX / 4));

        let store = Store::new(file, meta.page_bytes as usize, meta.page_count, options);
        let store = Arc::new(store);
        let depth = if options.is_nested { Depth::All } else { depth };
        let scan = scan(&store, &meta, depth)?;
        let free_list_pages = scan.free_list.map_or(0, |(_, count)| count);
        let used_pages = scan.space.used() - u64::from(free_list_pages);
        let current = Version::new(store.clone(), meta);
        let mut old = OldStates::default();
        if let Some(pages) = scan.free_list {
            old.push(&current, Vec::new(), vec![pages]);
        }
        let writer = Writer {
            space: scan.space,
            old,
            file_bytes,
            buffer: Vec::new(),
            seal: meta.seal,
            has_failed: false,
        };
        Ok(Self {
            store,
            current: Mutex::new(current),
            writer: Mutex::new(writer),
            used_pages: used_pages.into(),
            has_guesses: (depth == Depth::Guesses).into(),
        })
    }

    /// Returns a view of the last commit. It never changes.
    ///
    /// This is cheap. The file cannot reuse the pages of a snapshot that still exists, but it reuses all others.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot { version: self.current().clone() }
    }

    /// Makes all changes of a batch durable, or none of them.
    ///
    /// Blocks until the disk has the changes. Snapshots that are taken during the call have the
    /// state before it.
    ///
    /// All free pages stay in the file, as in bbolt. Later commits then have that room even if another program
    /// fills the disk.
    ///
    /// # Errors
    ///
    /// If the disk fails while it makes the changes durable, it is unknown whether the file has
    /// them. The database then refuses further commits. After other errors nothing has changed.
    pub fn commit(&self, batch: Batch) -> Result<(), Error> {
        check_lengths(&batch)?;
        let mut writer = self.writer()?;
        let before = self.current().clone();
        writer.reuse_old_pages(&self.store)?;

        let end = before.meta.page_count;
        let buckets = Tree::open(&self.store, self.store.page(before.meta.root, end)?, end)?;
        if batch.buckets.is_empty() {
            return Ok(());
        }
        self.write(&mut writer, &before, true, |editor| {
            change_buckets(editor, &self.store, &buckets, batch).map(Some)
        })
    }

    /// Runs one step of a defragmentation.
    ///
    /// A step writes up to about 128 MiB. Other commits may run between two steps.
    ///
    /// In the end, the file is at most a few percent larger than a copy that bbolt would write. It has no
    /// byte of a value that was removed before the first step.
    ///
    /// # Errors
    ///
    /// As for [`commit`](Self::commit). Begin a new defragmentation after an error.
    pub fn defragment(&self, state: &mut Defragmentation) -> Result<Progress, Error> {
        let mut writer = self.writer()?;
        let before = self.current().clone();
        writer.reuse_old_pages(&self.store)?;
        let (end, used) = (before.meta.page_count, self.used_pages.load(Ordering::Relaxed));
        match state.phase {
            Phase::Begin => state.first_commit = before.meta.commit,
            Phase::Cut => {
                if !writer.cut_file(&self.store, end, 1) {
                    state.phase = Phase::Erase(0);
                }
                return Ok(Progress::Advanced);
            }
            // An older snapshot may hold pages that contain deleted values. Wait until those pages are free.
            Phase::Erase(_) if writer.old.has_state_before(state.first_commit) => {
                return Ok(Progress::Blocked);
            }
            Phase::Erase(first) => {
                let next = erase_free_pages(&self.store, &writer.space, first)?;
                self.store.file.sync().inspect_err(|_| writer.has_failed = true)?;
                let Some(next) = next else { return Ok(Progress::Done) };
                state.phase = Phase::Erase(next);
                return Ok(Progress::Advanced);
            }
            Phase::Pack(..) | Phase::Fill | Phase::Slide(_) => {}
        }
        let held = writer.space.used().saturating_sub(used);
        if state.phase != Phase::Begin && held > slack(used, &self.store) / 4 {
            return Ok(Progress::Blocked);
        }
        let buckets = Tree::open(&self.store, self.store.page(before.meta.root, end)?, end)?;
        let has_free_list = before.meta.free_list != NO_FREE_LIST;
        let written = self.write(&mut writer, &before, false, |editor| {
            state.step(editor, &self.store, &buckets, has_free_list)
        });
        let is_full = matches!(&written, Err(Error::Io(it)) if it.kind() == ErrorKind::StorageFull);
        if is_full && !writer.has_failed && state.shorten_steps() {
            return Ok(Progress::Advanced);
        }
        written.map(|()| Progress::Advanced)
    }

    /// Makes the commit after `before`. `edit` writes its nodes and returns the new root, or `None` if it wrote nothing.
    ///
    /// With `keeps_room`, the free pages at the end stay in the file.
    fn write(
        &self,
        writer: &mut Writer,
        before: &Arc<Version>,
        keeps_room: bool,
        edit: impl FnOnce(&mut Editor<'_>) -> Result<Option<u64>, Error>,
    ) -> Result<(), Error> {
        let Writer { space, buffer, .. } = writer;
        let mut editor = Editor::new(&self.store, space, buffer);
        let root = edit(&mut editor).and_then(|root| editor.flush().map(|()| root));
        let Editor { written, freed, .. } = editor;
        let root = match root {
            Ok(Some(root)) => root,
            Ok(None) => return Ok(()),
            Err(error) => {
                for (page, count) in written {
                    self.store.release((page, count));
                    writer.has_failed |= !writer.space.release(page, count);
                }
                // The log may need the space that these pages have taken. If this fails too, the first error counts.
                let used_bytes = before.meta.page_count * self.store.page_bytes as u64;
                let _ = self.store.file.truncate(writer.file_bytes.max(used_bytes));
                return Err(error);
            }
        };

        // A large value may have made the buffer much larger.
        writer.buffer.shrink_to(BUFFER_BYTES);
        let page_count =
            writer.space.end().max(if keeps_room { before.meta.page_count } else { 0 });
        let commit = before.meta.commit + 1;
        if let Seal::Total(total) = &mut writer.seal {
            let sums = &self.store.sums;
            *total = total.wrapping_add(sums.total(&written)).wrapping_sub(sums.total(&freed));
        }
        let (free_list, seal) = (NO_FREE_LIST, writer.seal);
        let meta = Meta { root, free_list, page_count, commit, seal, ..before.meta };
        writer.has_failed = true;
        self.store.file.sync()?;
        write_meta(&*self.store.file, &meta)?;
        self.store.file.sync()?;
        writer.has_failed = false;

        let used_pages = self.used_pages.load(Ordering::Relaxed) + page_sum(&written);
        self.used_pages.store(used_pages.saturating_sub(page_sum(&freed)), Ordering::Relaxed);
        writer.old.push(before, written, freed);
        *self.current() = Version::new(self.store.clone(), meta);
        writer.cut_file(&self.store, page_count, if keeps_room { u64::MAX } else { CUT_BYTES_MIN });
        Ok(())
    }

    /// Checks that no page has changed while the file was closed. Call it once after opening.
    ///
    /// It reads only the pages that nobody has read yet. From then on, each page has a checksum.
    /// Returns false if another program made the last commit. Its pages are taken as they are.
    ///
    /// # Errors
    ///
    /// An I/O error, or the file is damaged or [condemned](Self::condemn).
    pub fn verify(&self) -> Result<bool, Error> {
        let mut writer = self.writer()?;
        let meta = Meta { seal: writer.seal, ..self.current().meta };
        writer.seal = self.store.check_seal(&meta, &writer.space, writer.old.held())?;
        Ok(meta.seal != Seal::None)
    }

    /// Marks the file as damaged, because its content is wrong.
    ///
    /// Reads and commits go on. But [`FileCopy`](crate::FileCopy) fails, and so does [`verify`](Self::verify),
    /// also after a restart. A commit of bbolt removes the mark.
    ///
    /// # Errors
    ///
    /// The file cannot be written. Later commits still have the mark.
    pub fn condemn(&self) -> Result<(), Error> {
        let mut writer = self.writer_with_guesses()?;
        writer.seal = Seal::Condemned;
        let meta = Meta { seal: writer.seal, ..self.current().meta };
        self.store.sums.report(meta.commit % 2, CONDEMNED);
        write_meta(&*self.store.file, &meta)?;
        Ok(self.store.file.sync()?)
    }

    /// Returns the first damage that a checksum has shown, or that the file is condemned.
    #[must_use]
    pub fn damage(&self) -> Option<Error> {
        self.store.sums.damage()
    }

    /// Locks the writer, and completes its map of the free pages first.
    fn writer(&self) -> Result<MutexGuard<'_, Writer>, Error> {
        let mut writer = self.writer_with_guesses()?;
        if self.has_guesses.load(Ordering::Acquire) {
            // After an error the old map stays, so the next caller gets the same error.
            let before = writer.space.used();
            writer.space = scan::finish(&self.store, writer.space.clone(), self.page_count())?;
            self.used_pages.fetch_add(writer.space.used() - before, Ordering::Relaxed);
            self.has_guesses.store(false, Ordering::Release);
        }
        Ok(writer)
    }

    /// Locks the writer for a change that needs no free pages.
    fn writer_with_guesses(&self) -> Result<MutexGuard<'_, Writer>, Error> {
        let writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        if writer.has_failed { Err(Error::Failed) } else { Ok(writer) }
    }

    fn page_count(&self) -> u64 {
        self.current().meta.page_count
    }

    /// Returns the size of the file in bytes, without an end that only waits to be cut off.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.page_count() * self.store.page_bytes as u64
    }

    /// Returns the size of the pages that the last commit uses, in bytes.
    #[must_use]
    pub fn size_in_use(&self) -> u64 {
        if self.has_guesses.load(Ordering::Acquire) {
            // If completing the map fails, the returned size is too low, and the next commit fails.
            drop(self.writer());
        }
        self.used_pages.load(Ordering::Relaxed) * self.store.page_bytes as u64
    }

    fn current(&self) -> MutexGuard<'_, Arc<Version>> {
        self.current.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Writer {
    /// Frees the pages that only dropped snapshots have used.
    fn reuse_old_pages(&mut self, store: &Store) -> Result<(), Error> {
        // The next commit frees them if a reader is checking a page now.
        let _reusing = match store.reusing.try_write() {
            Err(TryLockError::WouldBlock) => return Ok(()),
            locked => locked,
        };
        let mut freed_twice = None;
        self.old.free_unused(|(page, count)| {
            store.release((page, count));
            if !self.space.release(page, count) {
                freed_twice.get_or_insert(page);
            }
        });
        let Some(page) = freed_twice else { return Ok(()) };
        self.has_failed = true;
        Err(Error::InvalidPage { page, problem: "freed twice" })
    }

    /// Cuts off free pages at the end of the file, if they have `bytes_min`. Returns whether it did.
    fn cut_file(&mut self, store: &Store, page_count: u64, bytes_min: u64) -> bool {
        let used_bytes = page_count * store.page_bytes as u64;
        self.file_bytes = self.file_bytes.max(used_bytes);
        if self.file_bytes - used_bytes < bytes_min {
            return false;
        }
        let file_bytes = used_bytes.max(self.file_bytes.saturating_sub(CUT_BYTES_MAX));
        while self.file_bytes > file_bytes {
            let next = file_bytes.max(self.file_bytes.saturating_sub(CUT_STEP_BYTES));
            // If this fails, the file only stays longer than necessary.
            if store.file.truncate(next).is_err() {
                return false;
            }
            self.file_bytes = next;
        }
        true
    }
}

fn check_lengths(batch: &Batch) -> Result<(), Error> {
    let names = batch.buckets.keys().map(|name| (name.len(), 0));
    let changes = batch.buckets.values().flatten().map(|change| match &change.action {
        Action::Put(Content::Value(value)) => (change.key.len(), value.len()),
        _ => (change.key.len(), 0),
    });
    let is_invalid = |(key_bytes, value_bytes): &(usize, usize)| {
        !(1..=KEY_BYTES_MAX).contains(key_bytes) || *value_bytes > VALUE_BYTES_MAX
    };
    match names.chain(changes).find(is_invalid) {
        Some((key_bytes, value_bytes)) => Err(Error::InvalidLength { key_bytes, value_bytes }),
        None => Ok(()),
    }
}

/// Writes the changed nodes of all buckets. Returns the root page of the tree with the buckets.
fn change_buckets(
    editor: &mut Editor<'_>,
    store: &Store,
    buckets: &Tree,
    batch: Batch,
) -> Result<u64, Error> {
    let end = buckets.end;
    let mut roots = Vec::new();
    for (name, changes) in batch.buckets {
        let (tree, sequence) = match buckets.get(store, &name)? {
            Some(Content::Bucket(_)) if changes.is_empty() => continue,
            Some(Content::Bucket(header)) => {
                (open_bucket(store, &header, end)?, u64_at(&header, 8))
            }
            Some(_) => {
                let problem = "a value outside of all buckets";
                return Err(Error::InvalidPage { page: buckets.root.id, problem });
            }
            None => (Tree { root: Page::empty(), levels: 0, end, on_miss: OnMiss::Wait }, 0),
        };
        let root = editor.change_tree(&tree, changes)?;
        roots.push(Change { key: name, action: Action::Put(bucket_header(root, sequence)) });
    }
    editor.change_tree(buckets, roots)
}

/// Writes a meta page, without waiting for the disk.
fn write_meta(file: &dyn File, meta: &Meta) -> Result<(), Error> {
    let (bytes, page) = meta.write();
    Ok(file.write_at(&bytes, page * u64::from(meta.page_bytes))?)
}

/// Returns the newer valid meta page. Returns `None` if the creation of the file is incomplete.
fn find_meta(file: &dyn File) -> Result<Option<Meta>, Error> {
    let read = |offset| -> Result<_, Error> {
        let mut bytes = [0; META_BYTES];
        let count = file.read_at(&mut bytes, offset)?;
        let meta = Meta::read(&bytes[..count]);
        let is_valid = |meta: &Meta| {
            (PAGE_BYTES_MIN..=PAGE_BYTES_MAX).contains(&meta.page_bytes)
                && meta.page_bytes.is_power_of_two()
                && (offset == 0 || offset == u64::from(meta.page_bytes))
                // There is always a next commit.
                && meta.commit < u64::MAX / 2
        };
        Ok((meta.filter(is_valid), bytes[HEADER_BYTES..].iter().all(|byte| *byte == 0)))
    };
    let (first, mut is_new) = read(0)?;
    let sizes = match first {
        Some(meta) => meta.page_bytes..=meta.page_bytes,
        None => PAGE_BYTES_MIN..=PAGE_BYTES_MAX,
    };
    let mut newest = first;
    let mut page_bytes = *sizes.start();
    while sizes.contains(&page_bytes) {
        let (second, is_empty) = read(u64::from(page_bytes))?;
        is_new &= is_empty;
        newest = newest.into_iter().chain(second).max_by_key(|meta| meta.commit);
        page_bytes *= 2;
    }
    is_new &= file.length()? <= 3 * u64::from(PAGE_BYTES_MAX);
    if newest.is_none() && !is_new { Err(Error::NotADatabase) } else { Ok(newest) }
}

/// Writes an empty database. The meta pages come last, so an incomplete one is recognized.
fn create(file: &dyn File, page_bytes: u32) -> Result<Meta, Error> {
    if !(PAGE_BYTES_MIN..=PAGE_BYTES_MAX).contains(&page_bytes) || !page_bytes.is_power_of_two() {
        return Err(std::io::Error::from(ErrorKind::InvalidInput).into());
    }
    let root = 2;
    let mut leaf = Vec::new();
    page::write_node(&mut leaf, root, 0, &[]);
    leaf.resize(page_bytes as usize, 0);
    file.write_at(&leaf, root * u64::from(page_bytes))?;
    file.sync()?;
    let (free_list, seal) = (NO_FREE_LIST, Seal::Total(sum_of(&leaf)));
    let first = Meta { page_bytes, root, sequence: 0, free_list, page_count: 3, commit: 0, seal };
    let second = Meta { commit: 1, ..first };
    for meta in [first, second] {
        write_meta(file, &meta)?;
    }
    file.sync()?;
    Ok(second)
}
