//! Databases on an in-memory disk, and random changes that are also applied to a reference map.

use bytes::Bytes;
use fastrand::Rng;
use raftwire_bolt::{Batch, Database, Error, FileCopy, Options, Snapshot};
use raftwire_testkit::{Disk, FaultDisk};
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;

pub(crate) type Items = BTreeMap<Bytes, Bytes>;
pub(crate) type Buckets = BTreeMap<Bytes, Items>;

const PATH: &str = "/db";
const NAMES: [&str; 4] = ["auth", "key", "lease", "meta"];

/// Reads a whole database file with the state of a snapshot.
pub(crate) struct Reader(Snapshot, FileCopy);

impl Reader {
    pub(crate) fn new(snapshot: Snapshot) -> io::Result<Self> {
        let copy = FileCopy::new(&snapshot).map_err(io::Error::other)?;
        Ok(Self(snapshot, copy))
    }
}

impl Read for Reader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.1.read(&self.0, buffer)
    }
}

pub(crate) struct Model {
    pub(crate) random: Rng,
    /// What the database contains.
    pub(crate) buckets: Buckets,
    /// The last key that was appended.
    last: u64,
}

impl Model {
    pub(crate) fn new(seed: u64) -> Self {
        Self { random: Rng::with_seed(seed), buckets: Buckets::default(), last: 0 }
    }

    pub(crate) fn name(&mut self) -> &'static str {
        NAMES[self.random.usize(..NAMES.len())]
    }

    pub(crate) fn key(&mut self) -> Bytes {
        let random = &mut self.random;
        match random.u8(..20) {
            0 => Bytes::from(vec![b'k'; random.usize(1..3000)]),
            1..10 => random.u16(..2000).to_be_bytes().to_vec().into(),
            _ => format!("{:04}", random.u16(..3000)).into(),
        }
    }

    fn value(&mut self) -> Bytes {
        let bytes_max = [10, 300, 300, 5000, 70000][self.random.usize(..5)];
        vec![self.random.u8(..); self.random.usize(..bytes_max)].into()
    }

    /// Makes random changes of a bucket, and returns them.
    pub(crate) fn change(&mut self) -> Batch {
        let mut batch = Batch::new();
        let name = self.name();
        let mut items = self.buckets.remove(name.as_bytes()).unwrap_or_default();
        batch.create_bucket(name);
        let kind = self.random.u8(..10);
        for _ in 0..self.random.usize(..100) {
            let (mut key, value) = (self.key(), self.value());
            if kind < 4 {
                self.last += 1;
                key = Bytes::copy_from_slice(&self.last.to_be_bytes());
            }
            if kind == 4 || self.random.u8(..10) == 0 {
                batch.delete(name, key.clone());
                items.remove(&key);
            } else {
                batch.put(name, key.clone(), value.clone());
                items.insert(key, value);
            }
        }
        // Delete whole ranges too, at either end or anywhere.
        if kind > 6 {
            let count = self.random.usize(..=items.len());
            let start = match kind {
                7 => 0,
                8 => items.len() - count,
                _ => self.random.usize(..=items.len() - count),
            };
            for key in items.keys().skip(start).take(count).cloned().collect::<Vec<_>>() {
                batch.delete(name, key.clone());
                items.remove(&key);
            }
        }
        self.buckets.insert(name.into(), items);
        batch
    }
}

/// Returns the options of a test with this seed.
pub(crate) fn options(seed: u64) -> Options {
    let mut options = Options::default();
    options.page_bytes = [1024, 4096, 16384, 65536][usize::try_from(seed % 4).unwrap()];
    options.cache_bytes = 20 << 10;
    options.is_nested = seed.is_multiple_of(3);
    options
}

pub(crate) fn open(disk: &FaultDisk, options: &Options) -> Result<Database, Error> {
    let file = disk.open_database(Path::new(PATH)).map_err(io::Error::from)?;
    Database::with_file(file, options)
}

/// Returns the length of the file that [`open`] uses.
pub(crate) fn file_bytes(disk: &FaultDisk) -> usize {
    disk.contents(Path::new(PATH)).unwrap().len()
}

pub(crate) fn read(snapshot: &Snapshot) -> Buckets {
    let read = |name: Bytes| {
        let bucket = snapshot.bucket(&name).unwrap().expect("the bucket exists");
        (name, bucket.range(..).map(Result::unwrap).collect())
    };
    snapshot.buckets().unwrap().into_iter().map(read).collect()
}
