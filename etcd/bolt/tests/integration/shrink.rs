//! Commits keep the free pages in the file, and a defragmentation returns them.

use crate::model::{file_bytes, open};
use raftwire_bolt::{Batch, Defragmentation, Options, Progress};
use raftwire_testkit::FaultDisk;

#[test]
fn the_file_shrinks_after_most_keys_were_deleted() {
    let disk = FaultDisk::new(0);
    let database = open(&disk, &Options::default()).unwrap();
    let key = |number: u32| number.to_be_bytes().to_vec();
    let mut batch = Batch::new();
    for number in 0..30_000 {
        batch.put("key", key(number), vec![7; 300]);
    }
    batch.put("other", "large", vec![8; 50_000]);
    database.commit(batch).unwrap();
    let full = database.size();

    // The last keys stay, at the end of the file.
    let mut batch = Batch::new();
    (0..27_000).for_each(|number| batch.delete("key", key(number)));
    database.commit(batch).unwrap();
    for index in 0..10 {
        let mut batch = Batch::new();
        batch.put("meta", "index", key(index));
        database.commit(batch).unwrap();
    }
    assert!(database.size() >= full && file_bytes(&disk) as u64 >= full);

    let mut state = Defragmentation::default();
    while database.defragment(&mut state).unwrap() != Progress::Done {}
    let length = file_bytes(&disk) as u64;
    assert!(length < full / 3, "{length} bytes of {full}");
    let snapshot = database.snapshot();
    snapshot.check().unwrap();
    assert_eq!(snapshot.bucket(b"key").unwrap().unwrap().range(..).count(), 3000);

    // An empty batch writes nothing.
    let operations = disk.operations();
    database.commit(Batch::new()).unwrap();
    assert_eq!(disk.operations(), operations);
}
