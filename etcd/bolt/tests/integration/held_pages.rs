//! A snapshot holds only the pages that it uses.

use crate::model::{Model, open, options, read};
use raftwire_bolt::{Batch, Options};
use raftwire_testkit::FaultDisk;

#[test]
fn the_file_stays_small_while_an_old_snapshot_exists() {
    let database = open(&FaultDisk::new(0), &Options::default()).unwrap();
    let put = |keys: std::ops::Range<u32>, value: u8| {
        let mut batch = Batch::new();
        keys.for_each(|key| batch.put("key", key.to_be_bytes().to_vec(), vec![value; 1000]));
        database.commit(batch).unwrap();
    };
    put(0..100, 0);
    let (old, size) = (database.snapshot(), database.size());
    let expected = read(&old);
    for round in 0..200 {
        put(round % 10 * 10..round % 10 * 10 + 10, 1);
    }
    assert!(database.size() < 3 * size, "{} bytes instead of {size}", database.size());
    assert!((size * 9 / 10..=size).contains(&old.held_bytes()));
    assert!(read(&old) == expected);
}

#[test]
fn snapshots_that_end_in_any_order_keep_their_pages_and_free_all_others() {
    for seed in 0..4 {
        let database = open(&FaultDisk::new(seed), &options(seed)).unwrap();
        let (mut model, mut old) = (Model::new(seed), Vec::new());
        for _ in 0..60 {
            database.commit(model.change()).unwrap();
            if model.random.u8(..3) == 0 {
                old.push((database.snapshot(), model.buckets.clone()));
            }
            if old.len() > 4 {
                let (snapshot, buckets) = old.remove(model.random.usize(..old.len()));
                assert!(read(&snapshot) == buckets, "seed {seed}");
                snapshot.check().unwrap();
            }
        }
        // The seal counts each page that is neither free nor held.
        assert!(database.verify().unwrap());
        old.clear();
        database.commit(model.change()).unwrap();
        assert!(database.verify().unwrap());
    }
}
