//! Simulates a whole cluster in one thread, on virtual time, with faults of disks, members and the
//! network.
//!
//! A seed determines a run. Every step is checked against the invariants in `sim/judge.rs` and
//! `sim/ledger.rs`.
//!
//! | variable | meaning |
//! |---|---|
//! | `RAFTWIRE_SIMS` | the number of seeds to run, 60 by default |
//! | `RAFTWIRE_SEED` | the first seed; without `RAFTWIRE_SIMS`, runs only this seed and logs every step |
//! | `RAFTWIRE_MINUTES` | the simulated time in which `failover.rs` counts elections, 20 by default |
//!
//! ```text
//! sim/
//!   world.rs     the cluster, and one step of it
//!   members.rs   starts and ends the members' processes
//!   faults.rs    crashes, disk errors, pauses and network faults
//!   failover.rs  tests of how fast a leader is replaced, each with one kind of fault
//!   clients.rs   requests of clients
//!   recovery.rs  the end of a run: the cluster must recover
//!   survivor.rs  after that: each member alone must have all writes
//!   plan.rs      the kinds of faults in a run
//!   process.rs   one member, driven like by its own loop
//!   network.rs   streams between members, with the real codecs
//!   operator.rs  membership changes
//!   request.rs   the encoding of requests
//!   judge.rs     invariants of raft and of client operations
//!   ledger.rs    the committed log of the cluster, and its state
//!   losses.rs    proposals that a member declares lost
//!   log_view.rs  reads a member's log from its disk
//! ```
//!
//! The tests in `integration` cover threads, sockets and the real clock.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod clients;
mod failover;
mod faults;
mod judge;
mod ledger;
mod log_view;
mod losses;
mod members;
mod network;
mod operator;
mod plan;
mod process;
mod recovery;
mod request;
mod survivor;
mod world;

use self::judge::Counts;
use self::world::World;
use std::env;
use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;

/// The result of a check. The error describes what is wrong.
type Verdict<T = ()> = Result<T, String>;

const SIMS: u64 = 60;
/// The number of seeds with disks that ignore syncs.
const CANARY_SIMS: u64 = 20;
/// Seeds that have found a fault. Add each new one.
const FAILED_ONCE: [u64; 6] = [121, 1109, 91072, 91203, 700_138, 701_489];

fn variable(name: &str) -> Option<u64> {
    let value = env::var(name).ok()?;
    Some(value.parse().unwrap_or_else(|_| panic!("{name} is not a number: {value}")))
}

/// Shows the current step in each log line instead of the time.
struct Steps(Arc<AtomicU64>);

impl FormatTime for Steps {
    fn format_time(&self, w: &mut Writer<'_>) -> fmt::Result {
        write!(w, "{:6}", self.0.load(Ordering::Relaxed))
    }
}

/// Runs a seed. The error says what is wrong, and in which step.
fn simulate(seed: u64, ignore_syncs: bool, is_verbose: bool) -> Result<(Counts, u64), String> {
    let step = Arc::new(AtomicU64::new(0));
    let _log = is_verbose.then(|| {
        let log = tracing_subscriber::fmt().with_writer(io::stderr).with_ansi(false);
        // The span with the member's id has this level.
        let log = log.with_max_level(tracing::Level::DEBUG);
        let log = log.with_target(false).with_timer(Steps(step.clone())).finish();
        tracing::subscriber::set_default(log)
    });
    let ran = catch_unwind(AssertUnwindSafe(|| {
        let mut world = World::new(seed, ignore_syncs, step.clone(), is_verbose);
        world.run().map(|counts| (counts, world.trace))
    }));
    let ran = ran.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let text = text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string));
        Err(format!("panic: {}", text.unwrap_or_default()))
    });
    let step = step.load(Ordering::Relaxed);
    ran.map_err(|error| format!("RAFTWIRE_SEED={seed}, step {step}: {error}"))
}

#[test]
fn keeps_all_invariants_under_faults() {
    let (first, sims) = (variable("RAFTWIRE_SEED"), variable("RAFTWIRE_SIMS"));
    let sims = sims.unwrap_or_else(|| if first.is_some() { 1 } else { SIMS });
    let is_verbose = first.is_some() && sims == 1;
    let first = first.unwrap_or(0);
    let next = AtomicU64::new(first);
    let results = Mutex::new((Counts::default(), Vec::new()));
    // Each processor simulates a seed at a time.
    let simulate_seeds = || {
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed - first >= sims {
                break;
            }
            let result = simulate(seed, false, is_verbose);
            let (counts, failures) = &mut *results.lock().unwrap();
            match result {
                Ok((of_seed, _)) => counts.add(&of_seed),
                Err(error) => {
                    println!("{error}");
                    failures.push(seed);
                }
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(simulate_seeds);
        }
    });
    let (counts, failures) = results.into_inner().unwrap();
    println!("{sims} runs: {counts:?}");
    if sims >= SIMS {
        counts.check_that_all_happened();
    }
    assert!(failures.is_empty(), "{} of {sims} seeds failed: {failures:?}", failures.len());
}

#[test]
fn passes_the_seeds_that_once_failed() {
    for seed in FAILED_ONCE {
        simulate(seed, false, false).unwrap();
    }
}

#[test]
fn detects_disks_that_ignore_syncs() {
    let found: Vec<_> =
        (0..CANARY_SIMS).filter_map(|seed| simulate(seed, true, false).err()).collect();
    println!("{found:#?}");
    assert!(found.len() as u64 > CANARY_SIMS / 2, "{} of {CANARY_SIMS}", found.len());
}

#[test]
fn a_seed_determines_a_run() {
    for seed in 0..3 {
        assert_eq!(simulate(seed, false, false), simulate(seed, false, false));
    }
}
