//! Counts the allocations and fsyncs of a commit, in steady state.
//!
//! Three members run in this process. The binary has a counting allocator and no test harness,
//! because it counts the allocations of all threads. `raftwire bench commit` measures times.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

use bytes::Bytes;
use raftwire_consensus::Node;
use raftwire_consensus::NodeConfig;
use raftwire_etcd::parts::Applier;
use raftwire_memberkit::{Cluster, Keys};
use raftwire_testkit::CountingAllocator;
use std::sync::Arc;
use std::time::Duration;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator::new();

/// The number of counted commits.
const COMMITS: u64 = 2000;
/// The number of commits before them. They create all keys, and grow queues and pools to their
/// final size.
const WARM_UP: u64 = 1000;
const KEYS: u64 = 64;

/// The limit for three members and one client. etcd 3.6 needs 73 to 101.
const ALLOCATIONS_ALONE_MAX: f64 = 5.0;
/// The limit for three members and 64 clients. etcd 3.6 needs 38 to 49.
const ALLOCATIONS_TOGETHER_MAX: f64 = 3.0;
/// The limit for the leader and 64 clients.
const SYNCS_TOGETHER_MAX: f64 = 0.2;

fn main() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(run());
}

async fn run() {
    // Each tick commits the database. On a busy machine, few puts would share the cost of one.
    let set = |config: &mut NodeConfig| config.tick = Duration::from_secs(1);
    let cluster = Cluster::local(3, set).start_all().elect(1);
    cluster.until_status("it has applied its first entry", 1, |status| status.applied > 3);
    let leader = &cluster[1].node();

    let keys: Arc<[Bytes]> = (0..KEYS).map(|key| Bytes::from(format!("{key:08}"))).collect();
    let (allocations, syncs) = cost(leader, &keys, 1, 20).await;
    println!(
        "one proposer: {allocations:.2} allocations, {syncs:.3} fsyncs of the leader a commit"
    );
    assert!(allocations <= ALLOCATIONS_ALONE_MAX, "{allocations} allocations for a commit");
    // Each commit waits for its own fsync.
    assert!((1.0..1.1).contains(&syncs), "{syncs} fsyncs for a commit");

    let (allocations, syncs) = cost(leader, &keys, 64, 1).await;
    println!(
        "64 proposers: {allocations:.2} allocations, {syncs:.3} fsyncs of the leader a commit"
    );
    assert!(allocations <= ALLOCATIONS_TOGETHER_MAX, "{allocations} allocations for a commit");
    assert!(syncs <= SYNCS_TOGETHER_MAX, "{syncs} fsyncs for a commit");

    for member in &cluster.members {
        member.node().stop().await;
    }
}

/// Returns the allocations of all members and the fsyncs of the leader for each commit of
/// `proposers` clients.
///
/// The puts run in several rounds, and only the round with the fewest allocations counts.
/// The database also allocates when it commits, which it does on a timer. On a busy machine, that adds more allocations per put.
async fn cost(
    leader: &Node<Applier>,
    keys: &Arc<[Bytes]>,
    proposers: u64,
    rounds: u64,
) -> (f64, f64) {
    put_all(leader, keys, proposers, WARM_UP).await;
    let (syncs, mut fewest) = (leader.syncs(), f64::MAX);
    for _ in 0..rounds {
        let before = ALLOCATOR.allocations();
        put_all(leader, keys, proposers, COMMITS / rounds).await;
        fewest = fewest.min((ALLOCATOR.allocations() - before) as f64 / (COMMITS / rounds) as f64);
    }
    (fewest, (leader.syncs() - syncs) as f64 / COMMITS as f64)
}

/// Puts values on the leader's thread, like a server for clients.
async fn put_all(leader: &Node<Applier>, keys: &Arc<[Bytes]>, proposers: u64, commits: u64) {
    let tasks: Vec<_> = (0..proposers)
        .map(|proposer| {
            let (leader, keys) = (leader.clone(), keys.clone());
            leader.handle().clone().spawn(async move {
                let value = Bytes::from(vec![7; 256]);
                for number in 0..commits / proposers {
                    let key = &keys[usize::try_from((number + proposer) % KEYS).unwrap()];
                    leader.put(key.clone(), value.clone()).await.unwrap();
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
}
