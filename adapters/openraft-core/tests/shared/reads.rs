//! Linearizable reads after a restart, and under load.

use super::cluster::{group, host};
use super::simulated::{MS, cluster};
use crate::adapter::Serde;
use crate::store::Store;
use openraft::RaftSnapshotBuilder;
use openraft::storage::RaftStateMachine;
use raftwire_testkit::links::Links;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// `MemoryLog` has no `save_committed`.
#[tokio::test(start_paused = true)]
async fn a_leader_that_restarts_at_its_snapshot_reads_nothing_stale() {
    let mut nodes = cluster(&Links::new(1000, MS), 3, Serde).await;
    let (leader, mut store) = (&mut nodes[0], Store::default());
    leader.put("color", "red").await;
    let snapshot = leader.store.build_snapshot().await.unwrap();
    store.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
    leader.put("color", "blue").await;

    let closed = store.1.write().await;
    leader.restart(Serde, store.clone()).await;
    let read = leader.forwarder.clone().with_timeout(100 * MS).ensure_linearizable().await;
    assert!(read.is_err(), "the leader reads {:?}", leader.pairs());
    drop(closed);
    assert_eq!(leader.get("color").await.unwrap(), "blue");
}

/// No follower answers it, and no write follows. It must commit its log again all the same.
#[tokio::test]
async fn a_leader_that_restarts_alone_serves_reads() {
    let mut node = group(&[host(0)], 0, 0).await.remove(0);
    node.put("color", "blue").await;
    node.restart(Serde, Store::default()).await;
    assert_eq!(node.get("color").await.unwrap(), "blue");
}

#[tokio::test(start_paused = true)]
async fn many_reads_delay_no_write_and_see_the_one_before() {
    let nodes = cluster(&Links::new(1000, MS), 3, Serde).await;
    let term = nodes[0].term().await;
    for round in 0..5 {
        let (begin, mut reads) = (Instant::now(), JoinSet::new());
        let before = nodes[0].pairs().len();
        for node in nodes.iter().cycle().take(600) {
            let (forwarder, store) = (node.forwarder.clone(), node.store.clone());
            reads.spawn(async move {
                forwarder.ensure_linearizable().await.unwrap();
                assert!(store.0.lock().unwrap().pairs.len() >= before);
            });
        }
        sleep(round * MS).await;
        nodes[0].put(&round.to_string(), "value").await;
        reads.join_all().await;
        assert!(begin.elapsed() < 200 * MS, "{:?} in round {round}", begin.elapsed());
    }
    assert_eq!(nodes[1].term().await, term);
}
