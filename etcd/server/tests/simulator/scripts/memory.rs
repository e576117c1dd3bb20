//! Blocks the consumer of a queue, sends more data than the queue may hold, and checks the member's memory use.
//!
//! A member may use [`BASE_MIB`] of memory, plus the sizes that `docs/limits.md` gives for the tested queues.

use super::{roles, run_seeds};
use crate::clients::keys::{plain_put, txn_of};
use crate::cluster::{Client, Cluster, Host};
use crate::machine::drive::Area;
use crate::machine::ms;
use crate::plan::Plan;
use crate::scenario::operator::await_health;
use crate::scenario::outages::hang;
use crate::scenario::with_cluster;
use futures_util::future::{join_all, try_join_all};
use raftwire_mvcc::messages::WatchResponse;
use tokio::time::sleep;

/// The normal memory use during large writes: buffers, the page cache, and uncommitted database changes.
const BASE_MIB: usize = 48;
const PUTS: usize = 200;
const VALUE_BYTES: usize = 1 << 20;

fn run(
    members: u8,
    queues_mib: usize,
    script: impl AsyncFnOnce(&'static Cluster) + Send + 'static,
) {
    run_seeds(1, move |_| {
        let plan = Plan {
            memory_mib_max: BASE_MIB + queues_mib,
            value_bytes_max: VALUE_BYTES,
            segment_bytes: 8 << 20,
            ..Plan::quiet(members)
        };
        with_cluster(plan, async |cluster| {
            script(cluster).await;
            await_health(cluster).await;
            // The bounds are checked once a second.
            sleep(ms(1000)).await;
        });
    });
}

/// Sends `rounds` batches of `at_once` large puts on one connection. All must succeed.
///
/// If `is_stored` is false, each put is in a transaction branch that never runs. The raft log grows, but the database does not.
pub(super) async fn flood(
    cluster: &'static Cluster,
    host: &Host,
    rounds: usize,
    at_once: usize,
    is_stored: bool,
) {
    let connection = Client::at(cluster, host.number).connect().await.unwrap();
    let mut txn = txn_of([plain_put("k", vec![1; VALUE_BYTES])]);
    if !is_stored {
        std::mem::swap(&mut txn.success, &mut txn.failure);
    }
    for _ in 0..rounds {
        try_join_all((0..at_once).map(|_| connection.call::<()>("KV/Txn", &txn))).await.unwrap();
    }
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_watch_that_is_not_read_holds_few_events_and_misses_none() {
    // Allows 4 MiB for the stream, and the reserve for large events.
    run(1, 4 + 128, async |cluster| {
        let mut responses = Client::new(cluster).connect().await.unwrap().watch_key("k").await;
        flood(cluster, cluster.any_host(), PUTS, 1, true).await;
        let mut missing = PUTS;
        while missing > 0 {
            missing -= responses.next::<WatchResponse>().await.unwrap().unwrap().events.len();
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_entries_for_a_paused_follower_are_limited() {
    // Allows 64 MiB for log entries in memory, and 64 MiB for entries that the follower has not acknowledged.
    run(3, 64 + 64, async |cluster| {
        let (leader, followers) = roles(cluster);
        followers[0].process().unwrap().pause(ms(10_000));
        flood(cluster, leader, PUTS / 4, 4, false).await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_requests_that_wait_for_a_hung_log_are_limited() {
    // Allows 64 MiB of reserved and 16 MiB of unreserved request buffers, and 16 MiB of pending proposals.
    run(1, 64 + 16 + 16, async |cluster| {
        let host = cluster.any_host();
        hang(host, Area::Log, ms(3000));
        flood(cluster, host, 1, 256, false).await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_changes_that_wait_for_a_hung_database_are_limited() {
    run(1, 64, async |cluster| {
        let host = cluster.any_host();
        hang(host, Area::State, ms(5000));
        flood(cluster, host, PUTS / 4, 4, true).await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn all_connections_share_one_limit_for_their_requests() {
    // Allows 256 MiB of reserved buffers and 16 MiB of pending proposals. Alone, each connection could reserve 64 MiB.
    run(1, 256 + 16, async |cluster| {
        let host = cluster.any_host();
        hang(host, Area::Log, ms(3000));
        join_all((0..8).map(|_| flood(cluster, host, 1, 64, false))).await;
    });
}
