//! Runs whole members in one process, from one seed. `docs/ci.md` says how to use it, and what it checks.
//!
//! Each module uses only those before it.
//!
//! ```text
//! machine    threads, clocks, disks and the network
//! timeline   what has happened
//! promise    what must hold, and how a run fails
//! runner     gives each run a process of its own
//! plan       the settings and the faults of a seed
//! reach      what a search must reach
//! judge      what must hold for keys, leases and files
//! cluster    hosts with their members, and calls to them
//! clients    each part of the API, with the checks of its answers
//! scenario   a run: the founding, the faults, and the end
//! scripts    tests with fixed steps
//! search     runs many seeds, and shrinks a failure
//! ```

#![cfg(all(
    target_os = "linux",
    target_env = "gnu",
    any(target_arch = "x86_64", target_arch = "aarch64")
))]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]
#![allow(clippy::disallowed_methods, reason = "the simulator provides threads and clocks")]

mod clients;
mod cluster;
mod judge;
mod machine;
mod plan;
mod promise;
mod reach;
mod runner;
mod scenario;
mod scripts;
mod search;
mod timeline;

use runner::{Case, Runner, variable};
use std::time::Duration;

#[test]
#[ignore = "it runs for a minute, and is slow without optimisation"]
fn seeds() {
    let runner = Runner::new(scenario::run);
    let (seed, seconds) = (variable("RAFTWIRE_SEED"), variable("RAFTWIRE_SECONDS"));
    let has_passed = match (seed, seconds) {
        (Some(seed), None) => {
            search::show(&runner, Case { seed, skipped: variable("RAFTWIRE_SKIP").unwrap_or(0) })
        }
        _ => {
            assert_eq!(
                variable("RAFTWIRE_SKIP"),
                None,
                "RAFTWIRE_SKIP needs RAFTWIRE_SEED, and no RAFTWIRE_SECONDS"
            );
            let first = seed.unwrap_or_else(|| fastrand::u32(..).into());
            search::run(&runner, first, Duration::from_secs(seconds.unwrap_or(60)))
        }
    };
    assert!(has_passed, "the simulator has found a bug");
}

#[test]
fn a_seed_passes_and_gives_the_same_run_again() {
    let runner = Runner::new(scenario::run_briefly);
    let [first, second] = [0, 1].map(|worker| runner.run(Case::of(1), worker));
    assert_eq!(first.failure, None, "{}", first.output);
    assert_eq!(first.first_difference(&second), None);
}

#[test]
fn disks_that_ignore_syncs_are_found_and_the_faults_shrink_to_the_loss_of_power() {
    let runner = Runner::new(scenario::run_with_lying_disks);
    let is_found = |case| {
        let outcome = runner.run(case, 0);
        outcome.failure.is_some() && search::shrink(&runner, case, 3, outcome).0.skipped == 0b101
    };
    // A loss of power may keep all unsynced writes, so not each seed fails.
    assert!((0..30).map(Case::of).any(is_found));
}
