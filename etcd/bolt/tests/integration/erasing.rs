//! No byte of a removed value is in a copy, or in the file after a defragmentation.

use crate::model::{Model, Reader, open, options, read};
use bytes::Bytes;
use raftwire_bolt::{Batch, Database, Defragmentation, Options, Progress, Snapshot};
use raftwire_testkit::{Disk, FaultDisk};
use std::io::Read;
use std::path::Path;

/// Each removed value repeats this marker. No other value contains it.
const MARK: &[u8] = b"<secret>";

fn has_mark(file: &[u8]) -> bool {
    file.windows(MARK.len()).any(|it| it == MARK)
}

/// Returns what a loss of power would leave of the file.
fn file(disk: &FaultDisk) -> Vec<u8> {
    disk.crashed_copy().contents(Path::new("/db")).unwrap()
}

fn copy(snapshot: &Snapshot) -> Vec<u8> {
    let mut bytes = Vec::new();
    Reader::new(snapshot.clone()).unwrap().read_to_end(&mut bytes).unwrap();
    bytes
}

/// Returns a database in which marked values were overwritten or deleted, between other changes.
fn with_removed_values(seed: u64) -> (FaultDisk, Database, Model) {
    let (disk, mut model) = (FaultDisk::new(seed), Model::new(seed));
    let (database, mut removal) = (open(&disk, &options(seed)).unwrap(), Batch::new());
    let (rounds, has_others) = (model.random.usize(1..5), seed % 7 > 1);
    for round in 0..rounds {
        let mut batch = if has_others { model.change() } else { Batch::new() };
        for number in 0..model.random.usize(1..20) {
            let name = model.name();
            let key = Bytes::from(format!("{:04}-{round}-{number}", model.random.u16(..3000)));
            let repetitions = [1, 30, 600, 9000][model.random.usize(..4)];
            batch.put(name, key.clone(), MARK.repeat(repetitions));
            match model.random.bool() {
                true => removal.delete(name, key),
                false => removal.put(name, key, "kept"),
            }
        }
        database.commit(batch).unwrap();
    }
    assert!(has_mark(&file(&disk)));
    database.commit(removal).unwrap();
    model.buckets = read(&database.snapshot());
    (disk, database, model)
}

#[test]
fn a_defragmentation_erases_removed_values() {
    for seed in 0..24 {
        let (disk, mut database, mut model) = with_removed_values(seed);
        if model.random.bool() {
            drop(database);
            database = open(&disk, &options(seed)).unwrap();
        }
        let mut state = Defragmentation::default();
        while database.defragment(&mut state).unwrap() != Progress::Done {
            if model.random.u8(..8) == 0 {
                database.commit(model.change()).unwrap();
            }
        }
        assert!(!has_mark(&file(&disk)), "seed {seed}");
        database.snapshot().check().unwrap();
        assert!(read(&database.snapshot()) == model.buckets, "seed {seed}");
    }
}

#[test]
fn a_copy_has_only_the_pages_of_its_state() {
    for seed in 0..24 {
        let (_, database, model) = with_removed_values(seed);
        let (snapshot, mut later) = (database.snapshot(), Batch::new());
        later.put("key", "later", MARK);
        database.commit(later).unwrap();
        let bytes = copy(&snapshot);
        assert!(!has_mark(&bytes), "seed {seed}");

        let disk = FaultDisk::new(seed);
        disk.open_database(Path::new("/db")).unwrap().write_at(&bytes, 0).unwrap();
        let copied = open(&disk, &options(seed)).unwrap();
        assert!(copied.verify().unwrap() && read(&copied.snapshot()) == model.buckets);
    }
}

#[test]
fn a_defragmentation_waits_only_for_a_snapshot_that_is_older_than_itself() {
    let disk = FaultDisk::new(0);
    let database = open(&disk, &Options::default()).unwrap();
    let set = |value: &'static [u8]| {
        let mut batch = Batch::new();
        batch.put("key", "key", value);
        database.commit(batch).unwrap();
        database.snapshot()
    };
    let (old, _current) = (set(MARK), set(b"kept"));
    let mut state = Defragmentation::default();
    let mut run = || loop {
        match database.defragment(&mut state).unwrap() {
            Progress::Advanced => {}
            end => break end,
        }
    };
    assert_eq!(run(), Progress::Blocked);
    old.check().unwrap();
    drop(old);
    assert_eq!(run(), Progress::Done);
    assert!(!has_mark(&file(&disk)));
}
