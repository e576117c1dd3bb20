//! A defragmentation leaves a file as small as etcd's, and loses nothing.

use crate::model::{Items, Model, file_bytes, open, options, read};
use bytes::Bytes;
use fastrand::Rng;
use raftwire_bolt::{Batch, Database, Defragmentation, Error, Options, Progress};
use raftwire_testkit::FaultDisk;

/// Calls `between` after each step.
fn defragment(
    database: &Database,
    mut between: impl FnMut() -> Result<(), Error>,
) -> Result<(), Error> {
    let mut state = Defragmentation::default();
    loop {
        match database.defragment(&mut state)? {
            Progress::Done => return Ok(()),
            progress => assert_eq!(progress, Progress::Advanced),
        }
        between()?;
    }
}

/// Returns the bytes of the nodes that etcd's `defrag` writes for items of these sizes, with keys of 17 bytes.
///
/// Each node gets at least two items, and further ones up to nine tenths of a page.
fn size_in_etcd(sizes: &[usize]) -> usize {
    let (mut nodes, mut count) = (vec![16], 0);
    for size in sizes {
        let last = nodes.len() - 1;
        if count >= 2 && nodes[last] + 33 + size > 3686 {
            nodes.push(16 + 33 + size);
            count = 1;
        } else {
            nodes[last] += 33 + size;
            count += 1;
        }
    }
    let branches = if nodes.len() > 1 { size_in_etcd(&vec![0; nodes.len()]) } else { 0 };
    branches + nodes.iter().map(|bytes| bytes.next_multiple_of(4096)).sum::<usize>()
}

#[test]
fn the_file_is_as_small_as_that_of_etcd() {
    const SIZES: [usize; 12] =
        [150, 700, 1400, 2100, 3000, 4100, 5500, 9000, 17_000, 33_000, 140_000, 900_000];
    let variable = |name, default| std::env::var(name).map_or(default, |it| it.parse().unwrap());
    let (seeds, total_bytes) = (variable("RAFTWIRE_SEEDS", 24), variable("RAFTWIRE_MIB", 10) << 20);
    let zeros = Bytes::from(vec![0; 1 << 20]);
    let key = |number: usize| Bytes::from(format!("{number:017}"));
    for seed in 0..seeds {
        let (mut random, size) = (Rng::with_seed(seed as u64), SIZES[seed % SIZES.len()]);
        let (is_mixed, other) = (seed / SIZES.len() % 2 == 1, SIZES[random.usize(..SIZES.len())]);
        let disk = FaultDisk::new(0);
        let database = open(&disk, &Options::default()).unwrap();
        let (mut items, mut batch, mut bytes) = (Items::new(), Batch::new(), 0);
        while bytes < total_bytes {
            let bytes_max = if random.bool() { size } else { other };
            let value = zeros.slice(..if is_mixed { random.usize(..bytes_max) } else { size });
            bytes += value.len() + 33;
            batch.put("key", key(items.len()), value.clone());
            items.insert(key(items.len()), value);
            if random.usize(..1 << 20) < size {
                database.commit(std::mem::take(&mut batch)).unwrap();
            }
        }
        database.commit(std::mem::take(&mut batch)).unwrap();

        let (mut next, percent) = (items.len(), [5, 17, 50, 70][random.usize(..4)]);
        let (run_max, mut run, mut is_kept) = ([1, 1, 5, 200][random.usize(..4)], 0, true);
        items.retain(|key, _| {
            if run == 0 {
                (run, is_kept) = (random.usize(1..=run_max), random.u8(..100) >= percent);
            }
            run -= 1;
            if !is_kept {
                batch.delete("key", key.clone());
            }
            is_kept
        });
        database.commit(batch).unwrap();

        let has_puts = random.bool();
        let put = || {
            let mut batch = Batch::new();
            if has_puts {
                batch.put("key", key(next), zeros.slice(..500));
                items.insert(key(next), zeros.slice(..500));
                next += 1;
                database.commit(batch)?;
            }
            Ok(())
        };
        defragment(&database, put).unwrap();
        let ours = file_bytes(&disk);
        let theirs = size_in_etcd(&items.values().map(Bytes::len).collect::<Vec<_>>());
        println!("seed {seed}: {ours} bytes, and {theirs} in etcd");
        assert!(ours <= theirs + (theirs / 25).max(400 << 10), "seed {seed}: {ours} > {theirs}");
        database.snapshot().check().unwrap();
        assert!(read(&database.snapshot())[&b"key"[..]] == items, "seed {seed}");
    }
}

#[test]
fn a_crash_in_any_step_loses_nothing() {
    let mut crashes = 0;
    for seed in 0..8 {
        let (mut disk, mut model) = (FaultDisk::new(seed), Model::new(seed));
        let mut database = open(&disk, &options(seed)).unwrap();
        for _ in 0..4 {
            (0..6).for_each(|_| database.commit(model.change()).unwrap());
            let mut durable = model.buckets.clone();
            disk.crash_at(disk.operations() + model.random.u64(..200));
            let change = || {
                if model.random.u8(..4) == 0 {
                    database.commit(model.change())?;
                    durable.clone_from(&model.buckets);
                }
                Ok(())
            };
            if let Err(error) = defragment(&database, change) {
                assert!(disk.has_crashed(), "seed {seed}: {error}");
                crashes += 1;
            }
            disk = disk.crash();
            database = open(&disk, &options(seed)).unwrap();
            database.snapshot().check().unwrap();
            let found = read(&database.snapshot());
            assert!(found == durable || found == model.buckets, "seed {seed}");
            model.buckets = found;
        }
    }
    assert!((8..32).contains(&crashes), "{crashes}");
}

#[test]
fn it_waits_while_a_snapshot_holds_pages() {
    let database = open(&FaultDisk::new(0), &Options::default()).unwrap();
    let set = |bytes| {
        let mut batch = Batch::new();
        batch.put("key", "key", vec![7; bytes]);
        database.commit(batch).unwrap();
    };
    set(2 << 20);
    let (old, mut state) = (database.snapshot(), Defragmentation::default());
    set(1);
    let steps = [(); 3].map(|()| database.defragment(&mut state).unwrap());
    assert_eq!(steps, [Progress::Advanced, Progress::Blocked, Progress::Blocked]);
    old.check().unwrap();
    drop(old);
    defragment(&database, || Ok(())).unwrap();
    assert!(database.size() < 300 << 10);
}

#[test]
fn a_step_that_fills_the_disk_returns_the_space_and_is_repeated() {
    let disk = FaultDisk::new(0);
    let (database, mut batch) = (open(&disk, &Options::default()).unwrap(), Batch::new());
    // Alone in a leaf, each value takes two pages. Packing puts two values into three pages.
    (0..1000).for_each(|number| batch.put("key", format!("{number:017}"), vec![7; 5800]));
    database.commit(batch).unwrap();
    let mut state = Defragmentation::default();
    database.defragment(&mut state).unwrap();
    let before = file_bytes(&disk);
    disk.fail_at(disk.operations() + 3, std::io::ErrorKind::StorageFull);
    assert_eq!(database.defragment(&mut state).unwrap(), Progress::Advanced);
    assert_eq!(file_bytes(&disk), before);
    while database.defragment(&mut state).unwrap() != Progress::Done {}
    assert!(file_bytes(&disk) < before * 4 / 5);
    database.snapshot().check().unwrap();
}
