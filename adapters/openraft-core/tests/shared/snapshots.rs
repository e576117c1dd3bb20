//! Snapshots in simulated time, without threads.

use super::cluster::{Node, WAIT};
use super::simulated::{MS, join, without_threads};
use crate::adapter::{GroupId, Serde, member_of};
use openraft::{Config, SnapshotPolicy};
use raftwire::transport::StreamKind;
use raftwire_testkit::links::Links;
use tokio::time::sleep;

/// Returns a leader that has only a snapshot of 2 MiB.
async fn leader(links: &Links) -> Node {
    let config = Config {
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    };
    let leader = join(&without_threads(links, 1), 0, 1, config).await;
    leader.found_up_to(1).await;
    let index = leader.write("large", &"v".repeat(2 << 20)).await;
    leader.raft.trigger().snapshot().await.unwrap();
    let wait = leader.raft.wait(WAIT);
    wait.metrics(|it| it.purged.is_some_and(|it| it.index == index), "the purge").await.unwrap();
    leader
}

#[tokio::test(start_paused = true)]
async fn a_slow_transfer_and_a_slow_installation_need_one_snapshot_and_a_stream_follows() {
    let links = Links::new(20, MS);
    let leader = leader(&links).await;
    let learner = join(&without_threads(&links, 2), 0, 2, Config::default()).await;
    let busy = learner.store.1.write().await;
    let index = leader.add_learner(2).await;
    sleep(130_000 * MS).await;
    drop(busy);
    learner.applied(index).await;
    assert!(learner.pairs() == leader.pairs());
    assert!(links.sent_bytes(1) < 4 << 20, "{} bytes", links.sent_bytes(1));
    sleep(1000 * MS).await;
    learner.applied(leader.write("small", "v").await).await;
    let stats = leader.host.transport().peer(member_of(&2)).unwrap();
    assert_eq!(stats.snapshots_sent.succeeded, 1);
    assert!(stats.stream(StreamKind::MsgApp).written_messages > 0);
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_ends_with_the_group_that_receives_it() {
    for ending in ["remove", "replace", "stop"] {
        let links = Links::new(1, MS);
        let leader = leader(&links).await;
        let learner = join(&without_threads(&links, 2), 0, 2, Config::default()).await;
        let sent = || leader.host.transport().peer(member_of(&2)).unwrap().snapshots_sent;
        leader.add_learner(2).await;
        sleep(3000 * MS).await;
        assert_eq!((sent().in_flight, sent().failed), (1, 0));
        match ending {
            "remove" => learner.host.remove(GroupId(0)),
            "replace" => drop::<crate::Network>(learner.host.network_with(GroupId(0), Serde)),
            _ => learner.host.stop().await,
        }
        sleep(25_000 * MS).await;
        assert!(sent().failed > 0 && learner.pairs().is_empty(), "{ending}");
        // The socket has already taken 1 MiB.
        assert!(links.sent_bytes(1) < 2 << 20, "{ending}: {} bytes", links.sent_bytes(1));
        leader.stop().await;
        learner.stop().await;
    }
}
