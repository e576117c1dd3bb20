//! The notices of commits, on a network without delay. The paused clock stands still while writes follow each other.

use crate::shared::cluster::Node;
use crate::shared::simulated::{MS, on_lan};
use openraft::Config;
use raftwire::transport::StreamKind;
use raftwire_openraft_09::member_of;
use tokio::time::{Instant, sleep};

/// Starts two nodes, and writes 100 times. Also returns the last index.
async fn after_quick_writes() -> (Node, Node, u64) {
    let (_, mut nodes) = on_lan(2, &Config::default(), |_| {}).await;
    let (leader, follower) = (nodes.remove(0), nodes.remove(0));
    let (before, mut index) = (heartbeats(&leader), 0);
    for _ in 0..100 {
        index = leader.write("key", "value").await;
    }
    assert!(heartbeats(&leader) - before < 10, "{} notices", heartbeats(&leader) - before);
    (leader, follower, index)
}

fn heartbeats(leader: &Node) -> u64 {
    let peer = leader.host.transport().peer(member_of(&2)).unwrap();
    peer.stream(StreamKind::Message).written_messages
}

#[tokio::test(start_paused = true)]
async fn appends_replace_the_notices_and_the_last_notice_follows_soon() {
    let (_leader, follower, index) = after_quick_writes().await;
    let began = Instant::now();
    follower.applied(index).await;
    assert!(began.elapsed() <= 2 * MS, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn large_appends_that_are_answered_quickly_need_no_heartbeat() {
    let (leader, _follower, _) = after_quick_writes().await;
    let before = heartbeats(&leader);
    for _ in 0..30 {
        leader.write("key", &"v".repeat(70_000)).await;
    }
    assert!(heartbeats(&leader) - before < 5, "{} heartbeats", heartbeats(&leader) - before);
}

#[tokio::test(start_paused = true)]
async fn a_notice_that_waits_confirms_no_read_and_no_later_heartbeat() {
    let (leader, follower, _) = after_quick_writes().await;
    follower.raft.runtime_config().elect(false);
    let began = Instant::now();
    leader.host.transport().cut_peer(member_of(&2));
    assert!(leader.raft.get_read_log_id().await.is_err());
    sleep(1000 * MS).await;
    let since = leader.raft.metrics().borrow().millis_since_quorum_ack.unwrap();
    assert!(u128::from(since) + 200 > began.elapsed().as_millis(), "{since}");
}

#[tokio::test(start_paused = true)]
async fn a_slow_large_append_after_a_quick_one_gets_a_heartbeat_and_is_sent_once() {
    let (lan, nodes) = on_lan(2, &Config::default(), |_| {}).await;
    let (leader, value) = (&nodes[0], "v".repeat(70_000));
    leader.write("key", &value).await;
    sleep(5 * MS).await;
    lan.delay(2, 30_000);
    let peer = || leader.host.transport().peer(member_of(&2)).unwrap();
    let bytes = || peer().stream(StreamKind::MsgApp).written_bytes;
    let before = (heartbeats(leader), bytes());
    let meanwhile = async { (sleep(20 * MS).await, heartbeats(leader) - before.0).1 };
    assert_eq!(tokio::join!(leader.write("key", &value), meanwhile).1, 1);
    assert_eq!((bytes() - before.1) / 70_000, 1);
}
