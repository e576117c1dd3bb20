//! Counts the allocations of a write through the forwarder. All nodes run on the measured thread.
//!
//! Each test runs alone, because all groups of a process share the spare buffers.

use super::cluster::put;
use super::simulated::on_lan;
use futures_util::future::try_join_all;
use openraft::Config;
use raftwire_testkit::alone;
use tokio::runtime::Builder;

const WRITES: u64 = 300;

#[test]
fn the_leader_adds_one_allocation_and_those_of_a_copy_of_the_command() {
    alone(|| {
        // An empty string allocates nothing.
        assert_added(1, ("", ""), 1);
        assert_added(1, ("", &"v".repeat(1000)), 2);
        assert_added(1, ("key", &"v".repeat(1000)), 3);
    });
}

#[test]
fn a_follower_adds_the_allocations_of_a_call() {
    alone(|| assert_added(2, ("key", "value"), 26));
}

#[test]
fn under_load_a_follower_adds_one_allocation_and_those_of_the_copies() {
    alone(|| {
        let runtime =
            Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        let (_lan, nodes) = runtime.block_on(on_lan(2, &Config::default(), |_| {}));
        let commands = || (0..WRITES).map(|_| put("key", "value"));
        let direct = || {
            runtime
                .block_on(try_join_all(commands().map(|it| nodes[0].raft.client_write(it))))
                .unwrap()
        };
        let forwarded = || {
            runtime
                .block_on(try_join_all(commands().map(|it| nodes[1].forwarder.write(it))))
                .unwrap()
        };
        let (direct, forwarded) =
            (allocations(4, || _ = direct()), allocations(4, || _ = forwarded()));
        let added = (forwarded.saturating_sub(direct) / 4 + WRITES / 2) / WRITES;
        assert!(added <= 6, "{forwarded} against {direct} in 4 times {WRITES} writes");
    });
}

/// Compares a write through the forwarder of the last node with `client_write` on the first one, which leads.
fn assert_added(count: u64, (key, value): (&str, &str), added_max: u64) {
    let runtime = Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
    let (_lan, nodes) = runtime.block_on(on_lan(count, &Config::default(), |_| {}));
    let (raft, forwarder) = (&nodes[0].raft, &nodes.last().unwrap().forwarder);
    let direct =
        allocations(WRITES, || _ = runtime.block_on(raft.client_write(put(key, value))).unwrap());
    let forwarded =
        allocations(WRITES, || _ = runtime.block_on(forwarder.write(put(key, value))).unwrap());
    let added = (forwarded.saturating_sub(direct) + WRITES / 2) / WRITES;
    assert!(added <= added_max, "{forwarded} against {direct} in {WRITES} writes");
}

/// Counts the allocations of `count` calls, after the same number of calls to warm up.
fn allocations(count: u64, write: impl Fn()) -> u64 {
    let run = || (0..count).for_each(|_| write());
    run();
    allocation_counter::measure(run).count_total
}
