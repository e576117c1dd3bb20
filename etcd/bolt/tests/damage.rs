//! Damaged files are refused, or read in little memory and time.
//!
//! The fuzz target `bolt_open` has the expectations. This test runs it on valid files in which a
//! few numbers have changed.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use fastrand::Rng;
use raftwire::fuzzing::Env;
use raftwire_bolt::{Batch, Database, Options};
use raftwire_testkit::CountingAllocator;
use raftwire_testkit::{Disk, FaultDisk, fuzzing};
use std::path::Path;
use std::time::{Duration, Instant};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

/// Returns a file of about 20 pages with a branch, a large value, and free pages.
fn file(random: &mut Rng) -> Vec<u8> {
    let (disk, path) = (FaultDisk::new(0), Path::new("/db"));
    let mut options = Options::default();
    options.page_bytes = 1024;
    let database = Database::with_file(disk.open_database(path).unwrap(), &options).unwrap();
    for _ in 0..3 {
        let mut batch = Batch::new();
        batch.put("meta", "large", vec![1; random.usize(..4000)]);
        for _ in 0..30 {
            batch.put("key", vec![random.u8(..)], vec![2; random.usize(..400)]);
            batch.delete("key", vec![random.u8(..)]);
        }
        database.commit(batch).unwrap();
    }
    disk.contents(path).unwrap()
}

#[test]
#[allow(clippy::disallowed_methods, reason = "the test limits the time")]
fn damaged_files_take_little_memory_and_time() {
    let env = Env { now: Instant::now(), peak_of: |run| ALLOCATOR.peak_of(run) };
    let (_, run) = fuzzing::TARGETS.iter().find(|(name, _)| *name == "bolt_open").unwrap();
    let seeds = std::env::var("RAFTWIRE_SEEDS").map_or(300, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let mut random = Rng::with_seed(seed);
        let mut input = fuzzing::database_input(&file(&mut random));
        for _ in 0..random.usize(..4) {
            // Most numbers are in the first bytes of a page.
            let page = 2 + 1024 * random.usize(..input.len() / 1024);
            let end = [8, 64, 512][random.usize(..3)];
            let at = page + 2 * random.usize(..end);
            let number = [random.u16(..), random.u16(..30), random.u16(..1024), u16::MAX];
            let bytes = number[random.usize(..4)].to_le_bytes();
            if let Some(place) = input.get_mut(at..at + 2) {
                place.copy_from_slice(&bytes);
            }
        }
        let start = Instant::now();
        run(&input, &env);
        assert!(start.elapsed() < Duration::from_secs(20), "seed {seed}");
    }
}
