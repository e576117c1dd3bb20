//! The macro that defines a fuzz target.
//!
//! `raftwire::fuzzing` has the bodies of most targets, `raftwire_testkit::fuzzing` those for
//! the log, and `raftwire_etcd::fuzzing` those for the member.

mod craft;

use raftwire::fuzzing::{self, Env};
use raftwire_testkit::CountingAllocator;
use std::sync::LazyLock;
use std::time::Instant;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

/// Defines the fuzz target `name`.
#[macro_export]
macro_rules! target {
    ($name:literal) => {
        libfuzzer_sys::fuzz_target!(|input: &[u8]| $crate::run($name, input));
    };
}

/// Runs the body of the target `name`.
pub fn run(name: &str, input: &[u8]) {
    // Use one instant for all inputs, so that runs are reproducible.
    static NOW: LazyLock<Instant> = LazyLock::new(Instant::now);
    let env = Env { now: *NOW, peak_of: |run| ALLOCATOR.peak_of(run) };
    // This target tests a command, not the library.
    if name == "craft" {
        return craft::lines(input, &env);
    }
    let tables = [
        fuzzing::TARGETS,
        raftwire_testkit::fuzzing::TARGETS,
        #[cfg(feature = "member")]
        raftwire_etcd::fuzzing::TARGETS,
    ];
    let (_, body) =
        tables.into_iter().flatten().find(|(target, _)| *target == name).expect("a fuzz target");
    body(input, &env);
}
