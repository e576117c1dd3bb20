//! Large entries on a slow or a dead link.

use super::simulated::{MS, cluster, start};
use crate::adapter::Serde;
use openraft::Config;
use raftwire::transport::StreamKind;
use raftwire_testkit::links::Links;
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn a_new_node_gets_a_large_entry_once() {
    // With many entries, openraft searches for the end of the node's log with several requests.
    for (count, bytes) in [(0, 16 << 20), (200, 4 << 20)] {
        let links = Links::new(20, MS);
        let leader = cluster(&links, 1, Serde).await.remove(0);
        for _ in 0..count {
            leader.write("small", "v").await;
        }
        leader.write("large", &"v".repeat(bytes)).await;
        let learner = start(&links, 2, Config::default()).await;
        learner.applied(leader.add_learner(2).await).await;
        assert!(learner.pairs() == leader.pairs());
        assert!(links.sent_bytes(1) < bytes + (1 << 20), "{} bytes", links.sent_bytes(1));
    }
}

#[tokio::test(start_paused = true)]
async fn an_entry_that_waits_in_the_socket_is_sent_once() {
    for bytes in [40 << 10, 600 << 10] {
        let links = Links::with_rate(20 << 10, MS);
        let leader = cluster(&links, 1, Serde).await.remove(0);
        let learner = start(&links, 2, Config::default()).await;
        learner.applied(leader.add_learner(2).await).await;
        let index = leader.write("large", &"v".repeat(bytes)).await;
        sleep(u32::try_from(bytes / 20).unwrap() * MS).await;
        learner.applied(index).await;
        sleep(3000 * MS).await;
        let stats = leader.host.transport().stats().remove(0);
        let written = usize::try_from(stats.stream(StreamKind::MsgApp).written_bytes).unwrap();
        assert!((bytes..bytes + bytes / 2).contains(&written), "{written} bytes for {bytes}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_goes_on_after_its_link_was_dead() {
    let links = Links::new(100, MS);
    let nodes = cluster(&links, 3, Serde).await;
    nodes[2].raft.runtime_config().elect(false);
    let (value, begin) = ("v".repeat(8 << 20), Instant::now());
    let outage = async {
        sleep(100 * MS).await;
        links.hold(1, 3);
        links.hold(3, 1);
        sleep(8000 * MS).await;
        links.release(1, 3);
        links.release(3, 1);
    };
    let (index, ()) = tokio::join!(nodes[0].write("large", &value), outage);
    nodes[2].applied(index).await;
    assert!(begin.elapsed() < 12_000 * MS, "{:?}", begin.elapsed());
}
