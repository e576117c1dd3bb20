//! Databases with invalid records. A snapshot comes from the network.

use crate::support::{Generator, Operation, apply};
use bytes::Bytes;
use raftwire_bolt::{Batch, Database};
use raftwire_mvcc::messages::{RangeRequest, WatchCreateRequest};
use raftwire_mvcc::{Error, Store};
use tempfile::TempDir;

fn database(dir: &TempDir, name: &str) -> Database {
    Database::open(&dir.path().join(name), &Default::default()).unwrap()
}

/// Returns the records of a store after random operations.
fn records(generator: &mut Generator, dir: &TempDir) -> Vec<(&'static str, Bytes, Bytes)> {
    let store = Store::open(database(dir, "valid"), crate::support::options()).unwrap();
    for _ in 0..100 {
        let operation = generator.next(store.revision());
        if operation.is_entry() {
            apply(&store, &operation).unwrap();
        }
    }
    let snapshot = store.freeze().snapshot().unwrap();
    let bucket = |name: &'static str| {
        let records = snapshot.bucket(name.as_bytes()).unwrap().unwrap().range(..);
        records.map(move |record| record.map(|(key, value)| (name, key, value)).unwrap())
    };
    ["key", "meta", "lease"].into_iter().flat_map(bucket).collect()
}

/// Changes, removes or adds a few bytes.
fn damage(generator: &mut Generator, bytes: &Bytes) -> Bytes {
    let random = &mut generator.random;
    let mut bytes = bytes.to_vec();
    let position = random.usize(..=bytes.len());
    match random.u32(0..4) {
        0 => bytes.truncate(position),
        1 => bytes.insert(position, random.u8(..)),
        _ => bytes.iter_mut().skip(position).take(1).for_each(|byte| *byte ^= 1 << random.u32(..8)),
    }
    bytes.into()
}

#[test]
fn an_invalid_database_is_refused_or_harmless() {
    let seeds: u64 = std::env::var("RAFTWIRE_SEEDS").map_or(100, |seeds| seeds.parse().unwrap());
    let (mut refused, mut opened) = (0, 0);
    for seed in 0..seeds {
        let (dir, mut generator) = (tempfile::tempdir().unwrap(), Generator::new(seed));
        let mut batch = Batch::new();
        let records = records(&mut generator, &dir);
        let damaged = generator.random.usize(..records.len());
        for (position, (bucket, mut key, mut value)) in records.into_iter().enumerate() {
            if position == damaged {
                if generator.random.bool() {
                    key = damage(&mut generator, &key);
                } else {
                    value = damage(&mut generator, &value);
                }
            }
            if !key.is_empty() {
                batch.put(bucket, key, value);
            }
        }
        let database = database(&dir, "damaged");
        database.commit(batch).unwrap();
        let store = match Store::open(database, crate::support::options()) {
            Ok(store) => store,
            Err(Error::Invalid { .. }) => {
                refused += 1;
                continue;
            }
            Err(error) => panic!("{error}"),
        };
        opened += 1;
        // All of this may fail, but not panic.
        let watches = store.watch_stream();
        for start_revision in 0..9 {
            let (key, range_end) = ("\0".into(), "\0".into());
            let watch = WatchCreateRequest { key, range_end, start_revision, ..Default::default() };
            watches.create(&WatchCreateRequest { prev_kv: true, ..watch });
        }
        while let Ok(Some(_)) = watches.next() {}
        for _ in 0..50 {
            match generator.next(store.revision()) {
                Operation::Range(range) => drop(store.range(&range)),
                Operation::Hash(revision) => drop(store.hash_kv(revision)),
                operation if operation.is_entry() => drop(apply(&store, &operation)),
                _ => drop(store.clean_up()),
            }
        }
        let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
        let _ = store.range(&all);
        let _ = store.commit();
    }
    assert!(refused > 0 && opened > 0, "{refused} databases were refused, and {opened} opened");
}

#[test]
fn an_empty_record_only_raises_the_revision() {
    let (dir, mut batch) = (tempfile::tempdir().unwrap(), Batch::new());
    batch.create_bucket("key");
    batch.put("key", [&1000_u64.to_be_bytes()[..], b"_", &[0; 8]].concat(), Bytes::new());
    let bumped = database(&dir, "bumped");
    bumped.commit(batch).unwrap();
    let store = Store::open(bumped, crate::support::options()).unwrap();
    let all = RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    assert_eq!((store.revision(), store.range(&all).unwrap().count), (1000, 0));
}
