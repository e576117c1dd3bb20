//! Runs the fuzz targets on the committed corpus, with their limits for memory.
//!
//! This binary has a single test, because the allocator counts the memory of the whole process.

use raftwire::fuzzing::{Env, check_corpus};
use raftwire_etcd::fuzzing::TARGETS;
use raftwire_testkit::CountingAllocator;
use std::path::Path;
use std::time::Instant;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

#[test]
#[allow(clippy::disallowed_methods, reason = "an origin is needed, and no more")]
fn every_committed_input_passes_its_target() {
    let env = Env { now: Instant::now(), peak_of: |run| ALLOCATOR.peak_of(run) };
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
    check_corpus(TARGETS, &corpus, &env);
}
