//! Large entries on a slow or a dead link.

use super::cluster::Node;
use super::simulated::{MS, cluster, start};
use crate::adapter::Serde;
use futures_util::future::join_all;
use openraft::Config;
use raftwire::transport::StreamKind;
use raftwire_testkit::links::Links;
use std::time::Duration;
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn large_entries_are_sent_once_and_cause_no_election() {
    let fast = [(1000, 1, 5 << 20), (100, 1, 16 << 20), (100, 1, 1 << 20), (100, 20, 300_000)];
    let slow = [(4, 1, 3 << 20), (1, 1, 200_000), (1, 1, 30_000)];
    for (megabits, count, bytes) in fast.into_iter().chain(slow) {
        let links = Links::new(megabits, MS);
        let nodes = cluster(&links, 3, Serde).await;
        let (term, begin, before) = (nodes[0].term().await, Instant::now(), links.sent_bytes(1));
        let write = async |key: usize| nodes[0].write(&key.to_string(), &"v".repeat(bytes)).await;
        join_all((0..count).map(write)).await;
        let index = nodes[0].write("small", "v").await;
        for node in &nodes {
            node.applied(index).await;
            assert!(node.pairs().len() == count + 1 && node.pairs() == nodes[0].pairs());
            assert_eq!(node.term().await, term, "{megabits} Mbit/s");
        }
        let (least, time) = (2 * count * bytes, begin.elapsed());
        let on_the_link = Duration::from_micros(8 * least as u64) / megabits;
        assert!(time < on_the_link * 3 / 2, "{time:?} at {megabits} Mbit/s");
        sleep(2000 * MS).await;
        let sent = links.sent_bytes(1) - before;
        assert!(sent < least + least / 8, "{sent} bytes at {megabits} Mbit/s");
        join_all(nodes.iter().map(Node::stop)).await;
    }
}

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
