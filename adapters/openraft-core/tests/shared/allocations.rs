//! Counts the allocations of a write through the forwarder. All nodes run on the measured thread.
//!
//! Each test runs alone, because all groups of a process share the spare buffers.

use super::cluster::put;
use super::simulated::on_lan;
use openraft::Config;
use raftwire_testkit::alone;
use tokio::runtime::Builder;

const WRITES: u64 = 300;

#[test]
fn the_leader_adds_one_allocation_and_those_of_a_copy_of_command_and_response() {
    alone(|| {
        // An empty string allocates nothing.
        assert_added(1, ("", ""), 1);
        // The response has the previous value.
        assert_added(1, ("", &"v".repeat(1000)), 3);
        assert_added(1, ("key", &"v".repeat(1000)), 4);
    });
}

#[test]
fn a_follower_adds_the_allocations_of_a_call() {
    alone(|| assert_added(2, ("key", "value"), 26));
}

/// Compares a write through the forwarder of the last node with `client_write` on the first one, which leads.
fn assert_added(count: u64, (key, value): (&str, &str), added_max: u64) {
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let (_lan, nodes) = runtime.block_on(on_lan(count, &Config::default(), |_| {}));
    let (raft, forwarder) = (&nodes[0].raft, &nodes.last().unwrap().forwarder);
    let direct = allocations(|| _ = runtime.block_on(raft.client_write(put(key, value))).unwrap());
    let forwarded = allocations(|| _ = runtime.block_on(forwarder.write(put(key, value))).unwrap());
    let added = (forwarded.saturating_sub(direct) + WRITES / 2) / WRITES;
    assert!(added <= added_max, "{forwarded} against {direct} in {WRITES} writes");
}

/// Counts the allocations of `WRITES` writes, after the same number of warm-up writes.
fn allocations(write: impl Fn()) -> u64 {
    let run = || (0..WRITES).for_each(|_| write());
    run();
    allocation_counter::measure(run).count_total
}
