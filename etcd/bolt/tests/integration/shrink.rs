//! The file shrinks in small steps while it is used.

use crate::model::{file_bytes, open};
use raftwire_bolt::{Batch, Options};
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
    assert!(database.size() >= full);

    let (mut sizes, mut puts) = (vec![full], 0);
    while database.size() > 2 * database.size_in_use() {
        puts += 1;
        assert!(puts < 100, "the file does not shrink: {sizes:?}");
        let mut batch = Batch::new();
        batch.put("meta", "index", key(puts));
        database.commit(batch).unwrap();
        sizes.push(database.size());
    }
    assert!(sizes.len() > 3, "a single step moved everything: {sizes:?}");
    for _ in 0..10 {
        database.commit(Batch::new()).unwrap();
    }
    let length = file_bytes(&disk) as u64;
    assert!(length < full / 3, "{length} bytes of {full}");
    let snapshot = database.snapshot();
    snapshot.check().unwrap();
    assert_eq!(snapshot.bucket(b"key").unwrap().unwrap().range(..).count(), 3000);

    // Without free pages at the end, an empty batch writes nothing.
    let operations = disk.operations();
    database.commit(Batch::new()).unwrap();
    assert_eq!(disk.operations(), operations);
}
