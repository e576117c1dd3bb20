//! How much a database reads, writes and takes on the disk, for values of the sizes that etcd stores.

use raftwire_bolt::{Batch, Database, File, Options};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::{fs, io, mem};

#[derive(Debug, Default)]
struct Counts {
    reads: usize,
    read_bytes: usize,
    written_bytes: usize,
    unsynced_bytes: usize,
    unsynced_bytes_max: usize,
}

#[derive(Debug)]
struct Counted {
    file: fs::File,
    counts: Mutex<Counts>,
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

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut counts = self.0.counts.lock().unwrap();
        counts.written_bytes += bytes.len();
        counts.unsynced_bytes += bytes.len();
        counts.unsynced_bytes_max = counts.unsynced_bytes_max.max(counts.unsynced_bytes);
        self.0.file.write_at(bytes, offset)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.file.truncate(length)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.counts.lock().unwrap().unsynced_bytes = 0;
        Ok(())
    }
}

impl Counted {
    fn new() -> Arc<Self> {
        Arc::new(Self { file: tempfile::tempfile().unwrap(), counts: Mutex::default() })
    }

    fn open(self: &Arc<Self>) -> Database {
        let mut options = Options::default();
        options.is_nested = false;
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

#[test]
fn a_commit_neither_reads_nor_rewrites_large_values() {
    let file = Counted::new();
    let database = file.open();
    let filled = file.during(|| put(&database, 0..20, 1 << 20));
    assert!(filled.unsynced_bytes_max < 4 << 20, "{filled:?}");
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
    // The leaves before the last one are large ones, or about as many as make a full group.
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
