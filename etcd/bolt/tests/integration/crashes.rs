//! After a crash the file has the last durable commit, or the one that was being made.

use crate::model::{Model, open, options, read};
use raftwire_bolt::Error;
use raftwire_testkit::FaultDisk;
use std::io::ErrorKind;

/// Makes commits until the disk crashes in one of its operations, and then continues after it.
///
/// Returns whether the database lost a commit or was damaged.
fn loses_data(seed: u64, ignores_syncs: bool) -> bool {
    let mut disk = FaultDisk::new(seed);
    let mut model = Model::new(seed);
    // The last commit that succeeded.
    let mut durable = model.buckets.clone();
    for _ in 0..10 {
        if ignores_syncs {
            disk.ignore_syncs();
        }
        disk.crash_at(disk.operations() + model.random.u64(..60));
        let crashed = open(&disk, &options(seed)).and_then(|database| {
            assert!(read(&database.snapshot()) == durable);
            // Snapshots keep old pages for a while.
            let mut old = Vec::new();
            loop {
                database.commit(model.change())?;
                durable.clone_from(&model.buckets);
                match model.random.u8(..20) {
                    0..4 => old.push(database.snapshot()),
                    4..6 => old.clear(),
                    // The process is killed, and the disk keeps running.
                    6 => return Ok(()),
                    _ => {}
                }
            }
        });
        let Err(error) = crashed else { continue };
        if !disk.has_crashed() {
            assert!(ignores_syncs, "{error}");
            return true;
        }
        disk = disk.crash();
        let Ok(database) = open(&disk, &options(seed)) else { return true };
        let snapshot = database.snapshot();
        if snapshot.check().is_err() {
            return true;
        }
        let buckets = read(&snapshot);
        if buckets != durable && buckets != model.buckets {
            return true;
        }
        model.buckets.clone_from(&buckets);
        durable = buckets;
    }
    false
}

#[test]
fn keeps_every_durable_commit() {
    let seeds = std::env::var("RAFTWIRE_SEEDS").map_or(6, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        assert!(!loses_data(seed, false), "seed {seed}");
    }
}

#[test]
fn the_crashes_find_missing_syncs() {
    assert!((0..20).any(|seed| loses_data(seed, true)));
}

#[test]
fn a_full_disk_changes_nothing() {
    let mut failures = 0;
    for seed in 0..12 {
        let (disk, mut model) = (FaultDisk::new(seed), Model::new(seed));
        let database = open(&disk, &options(seed)).unwrap();
        for _ in 0..10 {
            database.commit(model.change()).unwrap();
        }
        let before = model.buckets.clone();
        disk.fail_at(disk.operations() + model.random.u64(..3), ErrorKind::StorageFull);
        let failed = database.commit(model.change());
        let expected = if failed.is_ok() { &model.buckets } else { &before };
        assert!(read(&database.snapshot()) == *expected);
        match database.commit(model.change()) {
            Err(Error::Failed) => failures += 1,
            next => next.unwrap(),
        }
        database.snapshot().check().unwrap();
    }
    assert!((1..12).contains(&failures), "{failures}");
}

/// After a failed sync, the cache of the system has a commit that is not on the disk.
#[test]
fn an_opened_state_is_durable() {
    for seed in 0..40 {
        let (disk, mut model) = (FaultDisk::new(seed), Model::new(seed));
        let database = open(&disk, &options(seed)).unwrap();
        database.commit(model.change()).unwrap();
        disk.fail_at(disk.operations() + model.random.u64(..6), ErrorKind::StorageFull);
        let _ = database.commit(model.change());
        disk.fail_at(u64::MAX, ErrorKind::StorageFull);
        drop(database);
        // The next process uses the same cache.
        let opened = read(&open(&disk, &options(seed)).unwrap().snapshot());
        let after = open(&disk.crash(), &options(seed)).unwrap().snapshot();
        after.check().unwrap();
        assert!(read(&after) == opened, "seed {seed}");
    }
}
