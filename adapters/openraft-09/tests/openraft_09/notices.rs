//! The notices of commits, on a network without delay. The paused clock stands still while writes follow each other.

use crate::shared::cluster::Node;
use crate::shared::simulated::{MS, join};
use openraft::Config;
use raftwire::raftpb::Message;
use raftwire::transport::{BoxSocket, Dial, DialFuture, PeerUrl, StreamKind, Transport};
use raftwire_openraft_09::{ClusterId, Host, HostConfig, member_of};
use raftwire_testkit::links::Links;
use std::io;
use std::sync::{Arc, Mutex};
use tokio::time::{Instant, sleep};

/// The transports of the nodes 1 and 2.
#[derive(Default)]
struct Direct(Mutex<Vec<Transport<Message>>>);

impl Dial for Direct {
    fn dial(&self, url: &PeerUrl) -> DialFuture {
        let (near, far) = tokio::io::duplex(1 << 20);
        let accepted =
            self.0.lock().unwrap()[usize::from(url.port()) - 1].accept(Box::new(far), None);
        let dialed = accepted.map(|()| Box::new(near) as BoxSocket).map_err(io::Error::other);
        Box::pin(async { dialed })
    }
}

/// Starts two nodes, and writes 100 times. Also returns the last index.
async fn after_quick_writes() -> (Node, Node, u64) {
    let direct = Arc::new(Direct::default());
    let hosts = [1, 2].map(|id| {
        let config = HostConfig::new(&id, ClusterId(7)).address(Links::address(id));
        Host::unbound(config.transport(|it| it.dial = Some(direct.clone()))).unwrap()
    });
    direct.0.lock().unwrap().extend(hosts.iter().map(|host| host.transport().clone()));
    let leader = join(&hosts[0], 0, 1, Config::default()).await;
    let follower = join(&hosts[1], 0, 2, Config::default()).await;
    leader.found_up_to(2).await;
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
    leader.host.transport().pause();
    assert!(leader.raft.get_read_log_id().await.is_err());
    sleep(1000 * MS).await;
    let since = leader.raft.metrics().borrow().millis_since_quorum_ack.unwrap();
    assert!(u128::from(since) + 200 > began.elapsed().as_millis(), "{since}");
}
