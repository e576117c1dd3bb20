//! Races in the store. This is the module `races` of `raftwire-mvcc`.

mod explore;
mod leases;
mod store;
mod watches;

use crate::fixtures::txn;
use crate::messages::{PutRequest, Request};
use crate::{Options, Store};
use explore::explore;
use raftwire_bolt::Database;
use raftwire_testkit::FaultDisk;
use shuttle::rand::{Rng, thread_rng};
use std::path::Path;

/// Opens a store on a disk in memory. `file` has the bytes of its database.
fn open(file: &[u8]) -> Store {
    let (disk, path) = (FaultDisk::new(0), Path::new("/db"));
    disk.put(path, file);
    let mut options = raftwire_bolt::Options::default();
    (options.cache_bytes, options.page_bytes) = (16 << 10, 1024);
    let file = raftwire_testkit::Disk::open_database(&disk, path).unwrap();
    let database = Database::with_file(file, &options).unwrap();
    Store::open(database, Options { large_lease_keys: 2, ..Options::default() }).unwrap()
}

/// Returns a store in which each revision from 2 to `revision` has put both keys.
fn store_at(revision: i64) -> Store {
    let store = open(&[]);
    (2..=revision).for_each(|index| apply(&store, index));
    store
}

/// Applies a log entry that puts both keys. Its index is the same as its revision.
fn apply(store: &Store, index: i64) {
    let _entry = store.begin_entry(index.unsigned_abs(), 1);
    assert_eq!(put_both(store, 0), index);
}

/// Puts the keys `a` and `b` in one transaction. Returns the revision.
fn put_both(store: &Store, lease: i64) -> i64 {
    let put = |key: &'static str| {
        Request::Put(PutRequest { key: key.into(), lease, ..Default::default() })
    };
    store.txn(&txn(&[put("a"), put("b")], &[])).unwrap().header.unwrap().revision
}

/// Returns one of the values. The choice follows from the seed.
fn one_of<T: Copy>(values: &[T]) -> T {
    values[thread_rng().gen_range(0..values.len())]
}
