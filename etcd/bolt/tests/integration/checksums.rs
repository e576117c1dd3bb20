//! A page that has changed on the disk is found, and no other page is blamed.

use crate::model::{Model, Reader, options, read};
use raftwire_bolt::{Batch, Database, Error, Options};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::{fs, io, thread};
use tempfile::TempDir;

const NEEDLE: &[u8] = b"needle";

fn open(path: &Path) -> Database {
    let mut options = Options::default();
    (options.cache_bytes, options.is_nested) = (0, false);
    Database::open(path, &options).unwrap()
}

/// Returns a file in which the value of the key 50 ends with the needle, after `padding` bytes.
fn file(padding: usize) -> (TempDir, PathBuf) {
    let (dir, mut batch) = (tempfile::tempdir().unwrap(), Batch::new());
    let path = dir.path().join("db");
    (0..100).for_each(|key| batch.put("key", vec![key], vec![key; 1000]));
    batch.put("key", vec![50], [&vec![0; padding], NEEDLE].concat());
    open(&path).commit(batch).unwrap();
    (dir, path)
}

fn overwrite(path: &Path, offset: usize, bytes: &[u8]) {
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(bytes, offset as u64).unwrap();
}

fn flip(path: &Path) {
    let bytes = fs::read(path).unwrap();
    overwrite(path, bytes.windows(NEEDLE.len()).position(|it| it == NEEDLE).unwrap(), b"o");
}

fn put(database: &Database, key: u8) -> Result<(), Error> {
    let mut batch = Batch::new();
    batch.put("key", vec![key], "value");
    database.commit(batch)
}

fn scrub(database: &Database) -> Result<(), Error> {
    let mut next = Some(0);
    while let Some(offset) = next {
        next = database.snapshot().scrub(offset, 64 << 10)?;
    }
    Ok(())
}

fn copy(database: &Database) -> io::Result<u64> {
    io::copy(&mut Reader::new(database.snapshot())?, &mut io::sink())
}

#[test]
fn each_way_to_a_changed_page_fails() {
    let ways: [fn(&Database) -> bool; 4] = [
        |it| it.snapshot().bucket(b"key").unwrap().unwrap().get(&[50]).is_ok(),
        |it| put(it, 50).is_ok(),
        |it| scrub(it).is_ok(),
        |it| copy(it).is_ok(),
    ];
    for (succeeds, padding) in ways.into_iter().flat_map(|way| [(way, 0), (way, 10_000)]) {
        let (_dir, path) = file(padding);
        let database = open(&path);
        assert!(database.verify().unwrap() && database.damage().is_none());
        flip(&path);
        assert!(!succeeds(&database) && database.damage().is_some());
        // A commit elsewhere does not make the file count as intact.
        put(&database, 0).unwrap();
        drop(database);
        assert!(open(&path).verify().unwrap_err().to_string().contains("damaged"));
    }
}

#[test]
fn a_file_of_another_program_is_taken_as_it_is_once() {
    let (_dir, path) = file(0);
    // This is how bbolt leaves the meta pages.
    [80, 4096 + 80].into_iter().for_each(|offset| overwrite(&path, offset, &[0; 16]));
    let database = open(&path);
    assert!(!database.verify().unwrap());
    put(&database, 0).unwrap();
    drop(database);
    assert!(open(&path).verify().unwrap());
    flip(&path);
    assert!(open(&path).verify().is_err());
}

#[test]
fn a_condemned_file_stays_so() {
    for commits in 0..3 {
        let (_dir, path) = file(0);
        let database = open(&path);
        database.condemn().unwrap();
        (0..commits).for_each(|key| put(&database, key).unwrap());
        assert!(database.damage().is_some() && copy(&database).is_err());
        drop(database);
        assert!(open(&path).verify().unwrap_err().to_string().contains("marked as damaged"));
    }
}

#[test]
fn commits_do_not_look_like_damage() {
    let (dir, mut model) = (tempfile::tempdir().unwrap(), Model::new(1));
    let database = Database::open(&dir.path().join("db"), &options(1)).unwrap();
    thread::scope(|scope| {
        let writer = scope.spawn(|| (0..40).for_each(|_| database.commit(model.change()).unwrap()));
        while !writer.is_finished() {
            scrub(&database).unwrap();
            copy(&database).unwrap();
        }
    });
    assert!(database.verify().unwrap());
    let path = dir.path().join("copy");
    let mut reader = Reader::new(database.snapshot()).unwrap();
    io::copy(&mut reader, &mut fs::File::create(&path).unwrap()).unwrap();
    assert!(open(&path).verify().unwrap(), "a copy has the seal");
}

#[test]
fn reading_ahead_finds_the_same_pages_whichever_leaves_were_read() {
    for seed in 0..4 {
        let (dir, mut model) = (tempfile::tempdir().unwrap(), Model::new(seed));
        let mut options = options(seed / 2);
        (options.is_nested, options.reads_ahead) = (false, true);
        let mut used = None;
        for _ in 0..12 {
            let database = Database::open(&dir.path().join("db"), &options).unwrap();
            if let Some(bucket) = database.snapshot().bucket(model.name().as_bytes()).unwrap() {
                bucket
                    .range(..)
                    .take(model.random.usize(..500))
                    .for_each(|item| drop(item.unwrap()));
            }
            if model.random.bool() {
                assert!(used.is_none_or(|used| used == database.size_in_use()), "seed {seed}");
            }
            (0..3).for_each(|_| database.commit(model.change()).unwrap());
            assert!(database.verify().unwrap() && read(&database.snapshot()) == model.buckets);
            used = Some(database.size_in_use());
        }
    }
}

#[test]
fn reading_ahead_names_a_leaf_whose_header_claims_too_many_pages() {
    let (_dir, path) = file(5000);
    let bytes = fs::read(&path).unwrap();
    // The leaf with the needle has two pages. Its header counts the further ones at byte 12.
    let leaf = bytes.windows(NEEDLE.len()).position(|it| it == NEEDLE).unwrap() / 4096 - 1;
    assert_eq!(bytes[leaf * 4096 + 12], 1);
    overwrite(&path, leaf * 4096 + 12, &[2]);
    let mut options = Options::default();
    (options.is_nested, options.reads_ahead) = (false, true);
    let database = Database::open(&path, &options).unwrap();
    assert!(database.size_in_use() < database.size());
    for error in [database.verify().unwrap_err(), put(&database, 0).unwrap_err()] {
        assert_eq!(error.to_string(), format!("invalid page {}: used twice", leaf + 1));
    }
    database.condemn().unwrap();
}
