//! Kills, pauses and isolates members under load. No acknowledged write may be lost.
//!
//! `RAFTWIRE_KILLS=200` makes a longer run and `RAFTWIRE_MEMBERS=5` a larger cluster.
//! `RAFTWIRE_SEED=N` repeats the random choices of a run, but not its timing.
//!
//! These tests do not check fsyncs, because the system keeps the writes of a killed process. The
//! simulator does.

#![cfg(unix)]

use raftwire_memberkit::Cluster;
use raftwire_memberkit::checks::{CheckCounts, check_requests};
use raftwire_memberkit::faults::{FaultCounts, Kinds, cause_faults, kills, members, seed};
use raftwire_memberkit::load::{Load, Running};

/// With these flags, members take snapshots during a short run.
const FLAGS: [&str; 2] = ["--snapshot-count=300", "--snapshot-catchup-entries=50"];

fn run(kinds: Kinds, kills: u32) -> (CheckCounts, FaultCounts) {
    let seed = seed();
    let cluster = Cluster::linked(members(3), "http", &FLAGS).run_ours();
    let load = Load { clients: 6, registers: 8, seed };
    let mut faults = None;
    let requests = Running::new(&cluster, load).run(|running| {
        faults = Some(cause_faults(&cluster, running, kinds, kills, seed));
    });
    let counts = check_requests(&cluster, requests);
    let faults = faults.unwrap();
    eprintln!("{faults:?}, {counts:?}");
    (counts, faults)
}

#[test]
fn acknowledged_writes_survive_kills_and_are_applied_once() {
    let (counts, faults) = run(Kinds::Kills, kills(10));
    assert!(faults.kills >= kills(10));
    // The run must have acknowledged enough writes.
    assert!(counts.written_once > 50 && counts.acknowledged > 200, "{counts:?}");
}

#[test]
fn histories_are_linearizable_under_kills_pauses_and_cut_links() {
    let (counts, _) = run(Kinds::All, kills(16) / 2);
    assert!(counts.operations > 200, "{counts:?}");
}
