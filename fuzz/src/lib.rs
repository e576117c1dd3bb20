//! Finds the body of a fuzz target, and counts its memory.
//!
//! `raftwire::fuzzing` has the bodies of most targets. `TABLES` names the other places.

// As a dependency, the test kit would bring etcd's storage into each target.
#[path = "../../etcd/testkit/src/allocator.rs"]
#[allow(dead_code, reason = "the targets read only the peak")]
mod allocator;

use allocator::CountingAllocator;
use raftwire::fuzzing::{self, Body, Env};
use std::sync::LazyLock;
use std::time::Instant;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

const TABLES: &[&[(&str, Body)]] = &[
    fuzzing::TARGETS,
    #[cfg(feature = "craft")]
    raftwire_tools::fuzzing::TARGETS,
    #[cfg(feature = "member")]
    raftwire_etcd::fuzzing::TARGETS,
    #[cfg(feature = "serde")]
    raftwire_openraft_core::internal::TARGETS,
    #[cfg(feature = "testkit")]
    raftwire_testkit::fuzzing::TARGETS,
];

/// Runs the body of the target `name`.
pub fn run(name: &str, input: &[u8]) {
    // Use one instant for all inputs, so that runs are reproducible.
    static NOW: LazyLock<Instant> = LazyLock::new(Instant::now);
    let env = Env { now: *NOW, peak_of: |run| ALLOCATOR.peak_of(run) };
    let mut targets = TABLES.iter().copied().flatten();
    let (_, body) = targets.find(|(target, _)| *target == name).expect("a fuzz target");
    body(input, &env);
}
