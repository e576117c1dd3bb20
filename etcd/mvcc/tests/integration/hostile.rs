//! Databases with invalid rows. A snapshot comes from the network.

use crate::support::{
    Generator, Operation, apply, database, options, range, rows, store_with, watch_range,
};
use bytes::Bytes;
use raftwire_bolt::Batch;
use raftwire_mvcc::messages::WatchCreateRequest;
use raftwire_mvcc::{Error, Store};

/// Returns the rows of a store after random operations.
fn random_rows(generator: &mut Generator) -> Vec<(&'static str, Bytes, Bytes)> {
    let (store, _dir) = store_with(options());
    for _ in 0..100 {
        let operation = generator.next(store.revision());
        if operation.is_entry() {
            apply(&store, &operation).unwrap();
        }
    }
    rows(&store)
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
        let rows = random_rows(&mut generator);
        let damaged = generator.random.usize(..rows.len());
        for (position, (bucket, mut key, mut value)) in rows.into_iter().enumerate() {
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
        let database = database(&dir.path().join("damaged"));
        database.commit(batch).unwrap();
        let store = match Store::open(database, options()) {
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
            let watch = watch_range("\0", "\0", start_revision);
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
        let _ = store.range(&range("\0", "\0"));
        let _ = store.commit();
    }
    assert!(refused > 0 && opened > 0, "{refused} databases were refused, and {opened} opened");
}

#[test]
fn an_empty_row_only_raises_the_revision() {
    let (dir, mut batch) = (tempfile::tempdir().unwrap(), Batch::new());
    batch.create_bucket("key");
    batch.put("key", [&1000_u64.to_be_bytes()[..], b"_", &[0; 8]].concat(), Bytes::new());
    let bumped = database(&dir.path().join("bumped"));
    bumped.commit(batch).unwrap();
    let store = Store::open(bumped, options()).unwrap();
    assert_eq!((store.revision(), store.range(&range("\0", "\0")).unwrap().count), (1000, 0));
}
