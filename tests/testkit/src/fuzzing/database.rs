//! The fuzz target of the database.

mod session;

use crate::{Disk, FaultDisk};
use raftwire::fuzzing::{Choices, Env};
use raftwire_bolt::{Batch, Database, Error, Options, Snapshot};
use std::assert_matches;
use std::collections::BTreeMap;
use std::path::Path;

const PATH: &str = "/db";
const PAGE_BYTES: usize = 1024;
/// The size of the choices before the pages.
const CHOICES: usize = 2;

type Items = BTreeMap<(Vec<u8>, Vec<u8>), Vec<u8>>;

/// Opens a file with these pages, reads everything, and changes it.
///
/// The first byte says whether the pages get their own numbers. The second one is the root page.
/// The meta pages are valid, because a fuzzer cannot find their checksum.
///
/// Reading must not allocate more than a multiple of the input. A file that passes all checks must
/// stay valid, and have the expected content.
pub(super) fn open(input: &[u8], env: &Env) {
    if let Some(choices) = Choices::of(input) {
        return generated(choices, env);
    }
    let Some((&[choice, root], pages)) = input.split_first_chunk::<CHOICES>() else { return };
    let page_count = 2 + pages.len() / PAGE_BYTES;
    let mut file = vec![0; 2 * PAGE_BYTES];
    for (commit, page) in file.chunks_mut(PAGE_BYTES).enumerate() {
        let numbers = [u64::from(root), 0, u64::MAX, page_count as u64, commit as u64];
        write_meta(page, &numbers);
    }
    file.extend_from_slice(&pages[..pages.len() / PAGE_BYTES * PAGE_BYTES]);
    if choice % 2 == 0 {
        for (id, page) in file.chunks_mut(PAGE_BYTES).enumerate().skip(2) {
            page[..8].copy_from_slice(&(id as u64).to_le_bytes());
        }
    }
    check(&file, None, env);
}

/// The file of a recipe must have exactly the items that were written, unless it is damaged.
fn generated(mut choices: Choices<'_>, env: &Env) {
    let (mut file, items) = session::write(&mut choices);
    let flaws = choices.below(3);
    for _ in 0..flaws {
        session::damage(&mut choices, &mut file);
    }
    check(&file, (flaws == 0).then_some(&items), env);
}

fn check(file: &[u8], expected: Option<&Items>, env: &Env) {
    let disk = FaultDisk::new(0);
    let path = Path::new(PATH);
    for is_nested in [true, false] {
        disk.put(path, file);
        let mut options = Options::default();
        options.is_nested = is_nested;
        options.cache_bytes = 8 * PAGE_BYTES;
        let opened = disk.open_database(path).expect("the disk is good");
        let (mut opened, mut read) = (Some(opened), None);
        let peak = (env.peak_of)(&mut || {
            let Some(file) = opened.take() else { return };
            read = Database::with_file(file, &options)
                .and_then(|database| Ok((items(&database.snapshot())?, database)))
                .ok();
        });
        // The map copies all items, which may be empty.
        let peak_max = 32 * file.len() + (100 << 10);
        assert!(peak <= peak_max, "{peak} bytes allocated, {peak_max} expected at most");
        if expected.is_some() {
            assert_eq!(read.as_ref().map(|(items, _)| items), expected);
        }
        if let Some((items, database)) = read {
            change(&database, items, is_nested || expected.is_some());
        }
    }
}

/// Deletes every second item, and puts some. Only a file that was checked must stay valid.
fn change(database: &Database, mut items: Items, is_checked: bool) {
    for round in 0..3 {
        let mut batch = Batch::new();
        let keys: Vec<_> = items.keys().cloned().collect();
        for (bucket, key) in keys.into_iter().step_by(2) {
            batch.delete(bucket.clone(), key.clone());
            let other = [&key[..key.len().min(100)], &[round]].concat();
            batch.put(bucket.clone(), other.clone(), vec![round; 100]);
            items.remove(&(bucket.clone(), key));
            items.insert((bucket, other), vec![round; 100]);
        }
        match database.commit(batch) {
            Ok(()) if is_checked => {
                let snapshot = database.snapshot();
                snapshot.check().expect("the file was valid before");
                assert!(self::items(&snapshot).expect("the file is valid") == items);
            }
            // A new key may be that of a bucket inside of this one.
            Err(error) if is_checked => {
                assert_matches!(error, Error::IsBucket(_) | Error::InvalidLength { .. });
            }
            _ => {}
        }
    }
}

fn items(snapshot: &Snapshot) -> Result<Items, Error> {
    let mut items = Items::new();
    for name in snapshot.buckets()? {
        let bucket = snapshot.bucket(&name)?;
        for item in bucket.iter().flat_map(|bucket| bucket.range(..)) {
            let (key, value) = item?;
            items.insert((name.to_vec(), key.to_vec()), value.to_vec());
        }
    }
    Ok(items)
}

fn write_meta(page: &mut [u8], numbers: &[u64; 5]) {
    // The magic number, the version, the page size, and flags.
    for (index, number) in [0xed0c_daed_u32, 2, 1024, 0].iter().enumerate() {
        page[16 + 4 * index..][..4].copy_from_slice(&number.to_le_bytes());
    }
    for (index, number) in numbers.iter().enumerate() {
        page[32 + 8 * index..][..8].copy_from_slice(&number.to_le_bytes());
    }
    put_checksum(page);
}

/// Gives a meta page the checksum of its content.
fn put_checksum(page: &mut [u8]) {
    let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
    let checksum = page[16..72].iter().fold(0xcbf2_9ce4_8422_2325, step);
    page[72..80].copy_from_slice(&checksum.to_le_bytes());
}

/// Returns the input with the pages of a file that has pages of 1 KiB.
#[must_use]
pub fn database_input(file: &[u8]) -> Vec<u8> {
    let metas = file.chunks(PAGE_BYTES).take(2);
    let newest = metas.max_by_key(|page| page[64..72].iter().rev().copied().collect::<Vec<_>>());
    let root = newest.map_or(0, |page| page[32]);
    [&[0, root], file.get(2 * PAGE_BYTES..).unwrap_or_default()].concat()
}
