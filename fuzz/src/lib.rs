//! Finds the body of a fuzz target, counts its memory, and prints the session of a failure.
//!
//! `raftwire::fuzzing` has the bodies of most targets. `TABLES` names the other places.

// As a dependency, the test kit would bring etcd's storage into each target.
#[path = "../../tests/testkit/src/allocator.rs"]
#[allow(dead_code, reason = "the targets read only the peak")]
mod allocator;
mod mutator;

pub use mutator::mutate;

use allocator::CountingAllocator;
use raftwire::fuzzing::{self, Body, Env, Session};
use std::sync::{LazyLock, Mutex};
use std::time::Instant;
use std::{fmt, panic, process};

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

const TABLES: &[&[(&str, Body)]] = &[
    fuzzing::TARGETS,
    #[cfg(feature = "craft")]
    raftwire_tools::fuzzing::TARGETS,
    #[cfg(feature = "member")]
    raftwire_etcd::fuzzing::TARGETS,
    #[cfg(feature = "serde")]
    raftwire_openraft_core::FUZZ_TARGETS,
    #[cfg(feature = "testkit")]
    raftwire_testkit::fuzzing::TARGETS,
];

/// The input that is running.
static CURRENT: Mutex<Vec<u8>> = Mutex::new(Vec::new());

/// Lets a panic also print its session, if the target `name` works on sessions.
pub fn print_failures(name: &'static str) {
    // libFuzzer's panic hook never returns. Removing that hook restores the standard library's hook.
    drop(panic::take_hook());
    let print_panic = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        print_panic(panic);
        if let Some(session) =
            CURRENT.lock().ok().and_then(|input| Session::of_target(name, &input))
        {
            eprintln!("\n{session:?}");
        }
        process::abort();
    }));
}

/// Prints an input of the target `name`: its session, or else its bytes.
pub fn describe(name: &str, input: &[u8], f: &mut fmt::Formatter<'_>) -> fmt::Result {
    match Session::of_target(name, input) {
        Some(session) => write!(f, "{session:?}"),
        None => write!(f, "b\"{}\"", input.escape_ascii()),
    }
}

/// Runs the body of the target `name`.
pub fn run(name: &str, input: &[u8]) {
    // Use one instant for all inputs, so that runs are reproducible.
    static NOW: LazyLock<Instant> = LazyLock::new(Instant::now);
    let env = Env { now: *NOW, peak_of: |run| ALLOCATOR.peak_of(run) };
    let mut targets = TABLES.iter().copied().flatten();
    let (_, body) = targets.find(|(target, _)| *target == name).expect("a fuzz target");
    input.clone_into(&mut CURRENT.lock().expect("a panic ends the process"));
    body(input, &env);
}
