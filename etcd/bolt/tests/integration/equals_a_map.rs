//! Random operations on a database and on a map in memory have the same results.

use crate::model::{Buckets, Model, Reader, open, options, read};
use raftwire_bolt::{Database, Snapshot};
use raftwire_testkit::{Disk, FaultDisk};
use std::io::Read;
use std::ops::Bound;
use std::path::Path;

fn assert_same(snapshot: &Snapshot, buckets: &Buckets) {
    assert!(read(snapshot) == *buckets, "the database has other items");
}

/// Compares lookups and ranges.
fn assert_reads(snapshot: &Snapshot, model: &mut Model) {
    let name = model.name().as_bytes();
    let Some(bucket) = snapshot.bucket(name).unwrap() else {
        assert!(!model.buckets.contains_key(name));
        return;
    };
    for _ in 0..10 {
        let (one, other) = (model.key(), model.key());
        if one == other {
            continue; // a `BTreeMap` refuses some of these ranges
        }
        let (start, end) = if one < other { (one, other) } else { (other, one) };
        let items = &model.buckets[name];
        assert_eq!(bucket.get(&start).unwrap().as_ref(), items.get(&start));
        let bounds = match model.random.u8(..4) {
            0 => (Bound::Included(&start[..]), Bound::Included(&end[..])),
            1 => (Bound::Included(&start[..]), Bound::Excluded(&end[..])),
            2 => (Bound::Excluded(&start[..]), Bound::Excluded(&end[..])),
            _ => (Bound::Unbounded, Bound::Included(&end[..])),
        };
        let (mut range, mut expected) = (bucket.range(bounds), items.range::<[u8], _>(bounds));
        loop {
            let (item, found) = (range.next().map(Result::unwrap), expected.next());
            assert_eq!(item.as_ref().map(|(key, value)| (key, value)), found);
            if found.is_none() {
                break;
            }
        }
    }
}

#[test]
fn equals_a_map_while_snapshots_stay_and_the_file_is_opened_again() {
    let seeds = std::env::var("RAFTWIRE_SEEDS").map_or(4, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        println!("seed {seed}");
        let disk = FaultDisk::new(seed);
        let open = || open(&disk, &options(seed)).unwrap();
        let (mut database, mut model) = (open(), Model::new(seed));
        let mut old = Vec::new();
        for _ in 0..100 {
            database.commit(model.change()).unwrap();
            let snapshot = database.snapshot();
            assert_reads(&snapshot, &mut model);
            match model.random.u8(..10) {
                0 | 1 => old.push((snapshot, model.buckets.clone())),
                2 if !old.is_empty() => {
                    let (snapshot, buckets) = old.swap_remove(model.random.usize(..old.len()));
                    assert_same(&snapshot, &buckets);
                    snapshot.check().unwrap();
                }
                3 => {
                    old.clear();
                    let used = database.size_in_use();
                    drop((database, snapshot));
                    database = open();
                    assert_eq!(database.size_in_use(), used, "pages were lost");
                }
                _ => {}
            }
        }
        assert_same(&database.snapshot(), &model.buckets);
        database.snapshot().check().unwrap();

        // A copy has the state from before the commits that are made meanwhile.
        let size = database.snapshot().size();
        let mut reader = Reader::new(database.snapshot()).unwrap();
        let buckets = model.buckets.clone();
        let mut copy = vec![0; 10000];
        reader.read_exact(&mut copy).unwrap();
        for _ in 0..20 {
            database.commit(model.change()).unwrap();
        }
        reader.read_to_end(&mut copy).unwrap();
        assert_eq!(copy.len() as u64, size);
        disk.put(Path::new("/copy"), &copy);
        let copy = disk.open_database(Path::new("/copy")).unwrap();
        assert_same(&Database::with_file(copy, &options(0)).unwrap().snapshot(), &buckets);
    }
}
