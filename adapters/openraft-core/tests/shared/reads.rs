//! Linearizable reads after a restart or a change of the leader, and under load.

use super::cluster::{group, heartbeat, host};
use super::commands::WithoutClear;
use super::simulated::{MS, cluster, cluster_with};
use crate::adapter::{GroupId, Host, Serde};
use crate::store::{Command, Store};
use bytes::Bytes;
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
async fn a_read_succeeds_although_the_entries_of_its_leader_are_replaced() {
    // No follower takes a `Clear`, nor any entry after it.
    let network = |id, host: &Host| match id {
        1 => host.network_with(GroupId(0), Serde),
        _ => host.network_with(GroupId(0), WithoutClear),
    };
    let nodes = cluster_with(&Links::new(1000, MS), 3, network).await;
    nodes[1..].iter().for_each(|node| node.raft.runtime_config().elect(false));
    nodes[0].put("color", "blue").await;
    for raft in std::iter::repeat_n(nodes[0].raft.clone(), 20) {
        tokio::spawn(async move { raft.client_write(Command::Clear).await });
    }
    sleep(100 * MS).await;
    // The leader is deposed, and wins again. Its reads then wait for a blank entry that follows the 20.
    let heartbeat = heartbeat(nodes[0].term().await + 1, 2);
    assert!(nodes[0].raft.append_entries(heartbeat).await.is_ok());
    sleep(10 * MS).await;
    nodes[0].lead().await;
    let read = nodes[0].forwarder.clone().with_timeout(100 * MS).ensure_linearizable().await;
    assert!(read.unwrap_err().to_string().contains("has not applied"));

    // The leader stops while a read on the second node waits for those entries.
    let stopping = async {
        sleep(100 * MS).await;
        nodes[0].stop().await;
        nodes[2].lead().await;
        Instant::now()
    };
    let (read, elected) = tokio::join!(nodes[1].get("color"), stopping);
    assert!(read.unwrap() == "blue" && elected.elapsed() < 1000 * MS);
}

#[tokio::test(start_paused = true)]
async fn a_read_fails_if_its_answer_has_no_log_id() {
    let nodes = cluster(&Links::new(1000, MS), 2, Serde).await;
    // The answer has only the field `applied`, with 100 entries.
    let answer = |_| async { Ok(Bytes::from_static(&[5 << 3, 100])) };
    nodes[0].host.transport().answer_calls("raftwire.read", answer);
    let error = nodes[1].forwarder.ensure_linearizable().await.unwrap_err();
    assert!(error.to_string().contains("no log id"), "{error}");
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
