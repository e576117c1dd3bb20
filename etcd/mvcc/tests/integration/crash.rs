//! Crashes while changes are written to the database.
//!
//! After a crash, the database must have the state of the log entry that it names, no matter how
//! far a commit or a compaction had come.

use crate::support::{Generator, NOW, Operation, apply, options, range, rows};
use bytes::Bytes;
use fastrand::Rng;
use raftwire_bolt::Database;
use raftwire_mvcc::{HashKv, Store};
use raftwire_testkit::{Disk, FaultDisk};
use std::path::Path;

fn open(disk: &FaultDisk) -> Store {
    let file = disk.open_database(Path::new("/db")).unwrap();
    let database = Database::with_file(file, &raftwire_bolt::Options::default()).unwrap();
    Store::open(database, options()).unwrap()
}

/// Everything that clients can see.
#[derive(Debug, PartialEq)]
struct Visible {
    hash: HashKv,
    running_hash: Option<u64>,
    pairs: Vec<Bytes>,
    leases: Vec<(i64, raftwire_mvcc::LeaseStatus)>,
}

impl Visible {
    fn new(store: &Store) -> Self {
        let leases = store.leases().into_iter();
        Self {
            hash: store.hash_kv(0).unwrap(),
            running_hash: store.running_hash(store.revision()),
            pairs: store.range(&range("\0", "\0")).unwrap().kvs,
            leases: leases.map(|id| (id, store.lease(id, true, NOW).unwrap())).collect(),
        }
    }
}

/// Returns the database after all old versions were removed.
fn dump(store: &Store) -> Vec<(&'static str, Bytes, Bytes)> {
    store.commit().unwrap();
    while store.clean_up() {}
    rows(store)
}

/// Applies entries from a position on, until the disk crashes. Returns how many must be durable.
fn run(store: &Store, entries: &[Operation], from: usize, random: &mut Rng) -> usize {
    let mut durable = from;
    for (position, entry) in entries.iter().enumerate().skip(from) {
        let applying = store.begin_entry(position as u64 + 1, 1);
        let applied = apply(store, entry);
        drop(applying);
        if applied.is_err() {
            return durable;
        }
        if random.u32(0..3) == 0 {
            let _ = store.clean_up();
        }
        if random.u32(0..20) == 0 {
            drop(store.freeze());
        }
        if random.u32(0..20) == 0 {
            if store.commit().is_err() {
                return durable;
            }
            durable = position + 1;
        }
    }
    durable
}

#[test]
fn has_the_state_of_the_saved_index_after_a_crash() {
    let seeds: u64 = std::env::var("RAFTWIRE_SEEDS").map_or(20, |seeds| seeds.parse().unwrap());
    let mut unfinished = 0;
    for seed in 0..seeds {
        let mut generator = Generator::new(seed);
        let scratch = open(&FaultDisk::new(seed));
        let mut entries = Vec::new();
        while entries.len() < 300 {
            let operation = generator.next(scratch.revision());
            if operation.is_entry() {
                let _ = apply(&scratch, &operation);
                entries.push(operation);
            }
        }
        let random = &mut generator.random;
        let mut disk = FaultDisk::new(seed);
        for _ in 0..8 {
            let store = open(&disk);
            let saved = usize::try_from(store.saved_index().unwrap().0).unwrap();
            disk.crash_at(disk.operations() + random.u64(1..60));
            let durable = run(&store, &entries, saved, random);
            drop(store);
            disk = disk.crash();

            let store = open(&disk);
            let saved = usize::try_from(store.saved_index().unwrap().0).unwrap();
            assert!(saved >= durable, "seed {seed}: entry {durable} is lost, {saved} is the last");
            unfinished += usize::from(saved > durable);
            let expected = open(&FaultDisk::new(0));
            run(&expected, &entries[..saved], 0, random);
            assert_eq!(dump(&store), dump(&expected), "seed {seed}, entry {saved}");
            assert_eq!(Visible::new(&store), Visible::new(&expected), "seed {seed}, entry {saved}");
        }
    }
    assert!(unfinished > 0, "no crash between the moment a commit is durable and its end");
}
