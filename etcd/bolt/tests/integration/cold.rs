//! Tests how many disk requests it takes to read a database that is not in the system's cache.

use raftwire_bolt::{Batch, Database, Error, File, Options};
use std::assert_matches;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::{fs, io, mem};

const PAGE_BYTES: u64 = 4096;
const KEYS: u32 = 20_000;

#[derive(Debug, Default)]
struct Disk {
    cached: BTreeSet<u64>,
    requests: u64,
    read_bytes: u64,
    bad_page: Option<u64>,
}

/// A file with a simulated page cache. The cache starts empty, and keeps each page that is read.
#[derive(Clone, Debug)]
struct Cold(Arc<fs::File>, Arc<Mutex<Disk>>);

impl File for Cold {
    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let (count, mut disk) = (self.0.read_at(buffer, offset)?, self.1.lock().unwrap());
        let pages = offset / PAGE_BYTES..(offset + count as u64).div_ceil(PAGE_BYTES);
        if disk.bad_page.is_some_and(|page| pages.contains(&page)) {
            return Err(io::Error::other("a bad sector"));
        }
        let missed = pages.filter(|page| disk.cached.insert(*page)).count();
        disk.requests += u64::from(missed > 0);
        disk.read_bytes += count as u64;
        Ok(count)
    }

    /// As on Linux, a cache miss sends a request to the disk.
    fn read_cached_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let is_cached = self.1.lock().unwrap().cached.contains(&(offset / PAGE_BYTES));
        let read = self.read_at(buffer, offset);
        if is_cached { read } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_at(bytes, offset)
    }

    fn truncate(&self, length: u64) -> io::Result<()> {
        self.0.truncate(length)
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

impl Cold {
    /// Creates a database of about 80 MiB. Then deletes keys until only the first `kept` keys remain.
    fn new(kept: u32) -> Self {
        let file = Self(Arc::new(tempfile::tempfile().unwrap()), Arc::default());
        let database = Database::with_file(Box::new(file.clone()), &options()).unwrap();
        let (mut puts, mut deletions) = (Batch::new(), Batch::new());
        (0..KEYS).for_each(|key| puts.put("key", key.to_be_bytes().to_vec(), vec![7; 4000]));
        (kept..KEYS).for_each(|key| deletions.delete("key", key.to_be_bytes().to_vec()));
        database.commit(puts).unwrap();
        database.commit(deletions).unwrap();
        file.empty_cache();
        file
    }

    fn empty_cache(&self) -> Disk {
        mem::take(&mut self.1.lock().unwrap())
    }

    fn count_keys(&self) -> Result<u32, Error> {
        let database = Database::with_file(Box::new(self.clone()), &options())?;
        let bucket = database.snapshot().bucket(b"key")?.unwrap();
        bucket.range(..).try_fold(0, |count, pair| pair.map(|_| count + 1))
    }
}

fn options() -> Options {
    let mut options = Options::default();
    (options.is_nested, options.reads_ahead) = (false, true);
    options
}

#[test]
fn reading_all_keys_takes_about_one_request_for_each_mib() {
    let file = Cold::new(KEYS);
    let mib = file.length().unwrap() >> 20;
    for checks_first in [false, true] {
        if checks_first {
            Database::read_only(Box::new(file.clone()), &options()).unwrap().unwrap();
        }
        assert_eq!(file.count_keys().unwrap(), KEYS);
        let requests = file.empty_cache().requests;
        assert!(requests < mib * 5 / 4, "{requests} requests for {mib} MiB");
    }
}

#[test]
fn a_cached_file_is_not_read_ahead() {
    let file = Cold::new(KEYS);
    let length = file.length().unwrap();
    file.1.lock().unwrap().cached.extend(0..length / PAGE_BYTES);
    Database::with_file(Box::new(file.clone()), &options()).unwrap();
    assert!(file.empty_cache().read_bytes < length / 20);
}

#[test]
fn long_runs_of_free_pages_are_not_read() {
    let file = Cold::new(100);
    assert_eq!(file.count_keys().unwrap(), 100);
    assert!(file.empty_cache().read_bytes < file.length().unwrap() / 2);
}

#[test]
fn a_bad_sector_is_an_error_only_in_a_used_page() {
    let file = Cold::new(100);
    file.1.lock().unwrap().bad_page = Some(1000);
    assert_eq!(file.count_keys().unwrap(), 100);
    file.1.lock().unwrap().bad_page = Some(50);
    assert_matches!(file.count_keys(), Err(Error::Io(_)));
}
