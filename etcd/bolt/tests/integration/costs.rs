//! How much a database reads, writes and takes on the disk, for values of the sizes that etcd stores.

use raftwire_bolt::{Batch, Database, Defragmentation, Error, File, Options, Progress};
use std::assert_matches;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::{fs, io, mem};

#[derive(Debug, Default)]
struct Counts {
    reads: usize,
    read_bytes: usize,
    written_bytes: usize,
    syncs: usize,
}

#[derive(Debug)]
struct Counted {
    file: fs::File,
    counts: Mutex<Counts>,
    fails_to_sync: AtomicBool,
}

#[derive(Debug)]
struct Shared(Arc<Counted>);

impl File for Shared {
    fn length(&self) -> io::Result<u64> {
        self.0.file.length()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut counts = self.0.counts.lock().unwrap();
        (counts.reads, counts.read_bytes) = (counts.reads + 1, counts.read_bytes + buffer.len());
        self.0.file.read_at(buffer, offset)
    }

    /// The cache of the system is always cold.
    fn read_cached_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.counts.lock().unwrap().written_bytes += bytes.len();
        self.0.file.write_at(bytes, offset)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.file.truncate(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.counts.lock().unwrap().syncs += 1;
        let fails = self.0.fails_to_sync.swap(false, Relaxed);
        if fails { Err(io::Error::other("the disk")) } else { Ok(()) }
    }
}

impl Counted {
    fn new() -> Arc<Self> {
        let file = tempfile::tempfile().unwrap();
        Arc::new(Self { file, counts: Mutex::default(), fails_to_sync: false.into() })
    }

    fn open(self: &Arc<Self>) -> Database {
        self.open_with(|_| {})
    }

    fn open_with(self: &Arc<Self>, adjust: impl FnOnce(&mut Options)) -> Database {
        let mut options = Options::default();
        options.is_nested = false;
        adjust(&mut options);
        Database::with_file(Box::new(Shared(self.clone())), &options).unwrap()
    }

    fn during(&self, work: impl FnOnce()) -> Counts {
        *self.counts.lock().unwrap() = Counts::default();
        work();
        mem::take(&mut self.counts.lock().unwrap())
    }
}

fn put(database: &Database, keys: Range<u32>, bytes: usize) {
    let mut batch = Batch::new();
    keys.for_each(|key| batch.put("key", key.to_be_bytes().to_vec(), vec![7; bytes]));
    database.commit(batch).unwrap();
}

fn delete(database: &Database, keys: impl Iterator<Item = u32>) {
    let mut batch = Batch::new();
    keys.for_each(|key| batch.delete("key", key.to_be_bytes().to_vec()));
    database.commit(batch).unwrap();
}

fn count(database: &Database) -> usize {
    let bucket = database.snapshot().bucket(b"key").unwrap().unwrap();
    bucket.range(..).map(Result::unwrap).count()
}

#[test]
fn values_of_any_size_fill_two_thirds_of_the_file() {
    for bytes in [300, 1400, 2100, 3000, 4200, 5000, 8300, 20_000] {
        let database = Counted::new().open();
        put(&database, 0..600, bytes);
        let size = database.size_in_use();
        assert!(size < 600 * bytes as u64 * 3 / 2 + (24 << 10), "{size} for values of {bytes}");
    }
}

#[test]
fn a_lookup_takes_one_read_and_a_range_one_for_many_leaves() {
    let file = Counted::new();
    put(&file.open(), 0..1000, 4200);
    let database = file.open();
    let bucket = database.snapshot().bucket(b"key").unwrap().unwrap();
    let get = || assert!(bucket.get(&500_u32.to_be_bytes()).unwrap().is_some());
    assert_eq!(file.during(get).reads, 1);
    let reads = file.during(|| assert_eq!(count(&database), 1000)).reads;
    assert!(reads < 70, "{reads}");
}

/// Any sync may be a slow one, however fast the last one was.
#[test]
fn a_large_commit_and_a_defragmentation_take_few_syncs() {
    let file = Counted::new();
    let database = file.open();
    assert_eq!(file.during(|| put(&database, 0..10_000, 6000)).syncs, 2);
    assert_eq!(file.during(|| delete(&database, (0..10_000).filter(|key| key % 8 < 4))).syncs, 2);
    assert_eq!(file.during(|| put(&database, 10_000..12_000, 6000)).syncs, 2);
    let (mut state, size) = (Defragmentation::default(), database.size());
    let syncs =
        file.during(|| while database.defragment(&mut state).unwrap() != Progress::Done {}).syncs;
    assert!(syncs <= 12 && database.size() < size * 3 / 4, "{syncs} syncs");
}

#[test]
fn a_commit_neither_reads_nor_rewrites_large_values() {
    let file = Counted::new();
    let database = file.open();
    put(&database, 0..20, 1 << 20);
    let appended = file.during(|| put(&database, 20..21, 10));
    let deleted = file.during(|| delete(&database, 0..19));
    for counts in [appended, deleted] {
        assert!(counts.read_bytes + counts.written_bytes < 200 << 10, "{counts:?}");
    }
    assert_eq!(count(&database), 2);
    database.snapshot().check().unwrap();
}

#[test]
fn a_small_last_leaf_does_not_join_one_that_the_commit_has_replaced() {
    // The leaves before the last one are large ones, or about as many as make a full stretch.
    for (bytes, counts) in [(50_000, 2..4), (1900, 270..290)] {
        for large in counts {
            let database = Counted::new().open();
            put(&database, 0..large, bytes);
            put(&database, large..large + 1, 3000);
            put(&database, large + 1..large + 3, 10);
            delete(&database, (0..=large).filter(|key| key % 2 == 1 || *key == large));
            assert_eq!(count(&database), large.div_ceil(2) as usize + 2);
            database.snapshot().check().unwrap();
        }
    }
}

#[test]
fn small_values_share_a_page_of_any_size_if_each_has_its_own_commit() {
    for page_bytes in [1024, 4096, 16384, 32768, 65536] {
        let database = Counted::new().open_with(|options| options.page_bytes = page_bytes);
        (0..100).for_each(|key| put(&database, key..key + 1, page_bytes as usize / 20));
        let pages = database.size_in_use() / u64::from(page_bytes);
        assert!(pages < 14, "{pages} pages of {page_bytes}");
    }
}

#[test]
fn large_values_between_small_ones_are_left_alone() {
    let file = Counted::new();
    let database = file.open();
    for key in (0..30).step_by(3) {
        put(&database, key..key + 2, 10);
        put(&database, key + 2..key + 3, 1 << 20);
    }
    put(&database, 30..32, 10);
    // The first commit leaves small leaves beside large ones, and the second one deletes the large values.
    for rest in [0, 2] {
        let counts = file.during(|| delete(&database, (0..32).filter(|key| key % 3 == rest)));
        assert!(counts.read_bytes + counts.written_bytes < 300 << 10, "{counts:?}");
    }
    assert_eq!(count(&database), 11);
    database.snapshot().check().unwrap();
}

#[test]
fn a_sync_that_fails_within_a_commit_ends_all_commits() {
    let file = Counted::new();
    let (database, mut batch) = (file.open(), Batch::new());
    (0..4).for_each(|key| batch.put("key", vec![key], vec![7; 1 << 20]));
    file.fails_to_sync.store(true, Relaxed);
    assert_matches!(database.commit(batch.clone()), Err(Error::Io(_)));
    assert_matches!(database.commit(batch), Err(Error::Failed));
}

#[test]
fn a_cold_file_is_read_ahead_only_on_request() {
    let file = Counted::new();
    put(&file.open(), 0..1000, 4200);
    let size = usize::try_from(file.file.length().unwrap()).unwrap();
    for reads_ahead in [false, true] {
        let opened =
            file.during(|| drop(file.open_with(|options| options.reads_ahead = reads_ahead)));
        assert_eq!((opened.read_bytes + size / 10) / size, usize::from(reads_ahead), "{opened:?}");
    }
}
