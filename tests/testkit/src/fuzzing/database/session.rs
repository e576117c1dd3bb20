//! Lets the database's own writer follow a recipe, and damages the pages.

use super::{Items, PAGE_BYTES, PATH, put_checksum};
use crate::{Disk, FaultDisk};
use raftwire::fuzzing::Choices;
use raftwire_bolt::{Batch, Database, Options};
use std::path::Path;

/// The offset of the seal in a meta page.
const SEAL_AT: usize = 80;

/// Returns a database file and its items. The keys are long, so that few items are enough for a deep tree.
pub(super) fn write(choices: &mut Choices<'_>) -> (Vec<u8>, Items) {
    let (disk, mut options, mut items) = (FaultDisk::new(0), Options::default(), Items::new());
    options.page_bytes = PAGE_BYTES.try_into().expect("a page is small");
    let file = disk.open_database(Path::new(PATH)).expect("the disk is good");
    let database = Database::with_file(file, &options).expect("the file is empty");
    let key_bytes = choices.pick(&[1, 17, 300]);
    for _ in 0..=choices.below(3) {
        let mut batch = Batch::new();
        for _ in 0..=choices.below(3) {
            let (bucket, deletes) = (choices.pick(&["key", "key", "meta"]), choices.one_in(4));
            let len = choices.length(2 * PAGE_BYTES);
            let value = choices.payload(len);
            for key in (choices.byte() % 32..).take(choices.length(32)) {
                let key = vec![key; key_bytes];
                if deletes {
                    batch.delete(bucket, key.clone());
                    items.remove(&(bucket.into(), key));
                } else {
                    batch.put(bucket, key.clone(), value.clone());
                    items.insert((bucket.into(), key), value.clone());
                }
            }
        }
        database.commit(batch).expect("the batch is valid");
    }
    drop(database);
    (disk.contents(Path::new(PATH)).expect("it was written"), items)
}

/// Changes one page.
///
/// A seal would expose any change, so the file loses its seals, as if bbolt had written it. The meta pages mostly get
/// valid checksums.
pub(super) fn damage(choices: &mut Choices<'_>, file: &mut [u8]) {
    let pages = file.chunks(PAGE_BYTES).rposition(|page| page != [0; PAGE_BYTES]).unwrap_or(0) + 1;
    let page = &mut file[choices.below(pages) * PAGE_BYTES..][..PAGE_BYTES];
    let field = &mut page[2 * choices.below(64)..];
    match choices.below(4) {
        0 => field[0] = field[0].wrapping_add(choices.pick(&[1, 0xff])),
        1 => field[choices.below(field.len())] ^= 1 << choices.below(8),
        kind => {
            let number = if kind == 2 { choices.below(pages + 2) as u64 } else { choices.number() };
            let width = choices.pick(&[2, 4, 8]);
            field[..width].copy_from_slice(&number.to_le_bytes()[..width]);
        }
    }
    for meta in file.chunks_mut(PAGE_BYTES).take(2) {
        meta[SEAL_AT..].fill(0);
        if !choices.one_in(4) {
            put_checksum(meta);
        }
    }
}
