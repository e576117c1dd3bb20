//! Real rafts with openraft's default settings, on a simulated network with a paused clock.

use crate::node::{MINUTE, Node, Types, put};
use crate::store::Store;
use openraft::{BasicNode, Config, Raft};
use raftwire::transport::{QueueLimits, TransportConfig};
use raftwire_openraft_09::{ClusterId, GroupId, Host, MemoryLog, Serde, member_of};
use raftwire_testkit::links::Links;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const MS: Duration = Duration::from_millis(1);

fn host(links: &Links, id: u64, queue: QueueLimits) -> Host {
    let mut settings = TransportConfig::new(member_of(&id), ClusterId(7));
    links.configure(&mut settings);
    settings.queue = queue;
    let host = Host::start(settings, TcpListener::bind("127.0.0.1:0").unwrap()).unwrap();
    links.plug(id, host.transport());
    host
}

async fn start(links: &Links, id: u64) -> Node {
    join(&host(links, id, QueueLimits::default()), 0, id).await
}

async fn join(host: &Host, group: u64, id: u64) -> Node {
    let (network, store) = (host.network_with::<Types, _>(GroupId(group), Serde), Store::default());
    let config = Arc::new(Config::default());
    let raft = Raft::new(id, config, network.clone(), MemoryLog::new(), store.clone());
    let raft = raft.await.unwrap();
    network.serve(&raft);
    Node { raft, store }
}

/// Starts the nodes 1 to `count`. The first one leads.
async fn cluster(links: &Links, count: u64) -> Vec<Node> {
    let mut nodes = Vec::new();
    for id in 1..=count {
        nodes.push(start(links, id).await);
    }
    nodes[0].found((1..=count).map(|id| (id, BasicNode::new(Links::address(id))))).await;
    sleep(2000 * MS).await;
    nodes
}

fn term(node: &Node) -> u64 {
    node.raft.metrics().borrow().current_term
}

#[tokio::test(start_paused = true)]
async fn large_entries_are_sent_once_and_cause_no_election() {
    for (megabits, count, bytes) in
        [(100, 1, 16 << 20), (100, 20, 300_000), (4, 1, 2 << 20), (1, 1, 30_000)]
    {
        let links = Links::new(megabits, MS);
        let nodes = cluster(&links, 3).await;
        let (before, begin, sent_before) = (term(&nodes[0]), Instant::now(), links.sent_bytes(1));
        for key in 0..count {
            nodes[0].raft.client_write_ff(put(&key.to_string(), &"v".repeat(bytes))).await.unwrap();
        }
        let index = timeout(MINUTE, nodes[0].put("small", "v")).await.unwrap();
        for node in &nodes {
            assert_eq!(node.pairs_at(index).await.len(), count + 1);
            assert_eq!(term(node), before, "{megabits} Mbit/s");
        }
        let (sent, least) = (links.sent_bytes(1) - sent_before, 2 * count * bytes);
        assert!(sent < least + least / 8, "{sent} bytes at {megabits} Mbit/s");
        let on_the_link = Duration::from_micros(8 * least as u64) / megabits;
        assert!(
            begin.elapsed() < on_the_link * 3 / 2,
            "{:?} at {megabits} Mbit/s",
            begin.elapsed()
        );
        for node in &nodes {
            node.raft.shutdown().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_node_gets_a_large_entry_once() {
    let links = Links::new(20, MS);
    let leader = cluster(&links, 1).await.remove(0);
    // openraft searches for the end of the node's log with several requests.
    for _ in 0..200 {
        leader.put("small", "v").await;
    }
    leader.put("large", &"v".repeat(4 << 20)).await;
    let learner = start(&links, 2).await;
    let added = leader.raft.add_learner(2, BasicNode::new(Links::address(2)), false).await;
    assert_eq!(learner.pairs_at(added.unwrap().log_id.index).await.len(), 2);
    assert!(links.sent_bytes(1) < 5 << 20, "{} bytes", links.sent_bytes(1));
}

#[tokio::test(start_paused = true)]
async fn appends_succeed_if_a_round_trip_takes_nearly_a_heartbeat() {
    let nodes = cluster(&Links::new(100, 21 * MS), 3).await;
    for value in ["v".to_owned(), "v".repeat(1 << 20)] {
        timeout(1000 * MS, nodes[0].put("key", &value)).await.unwrap();
    }
}

/// openraft calls again at once after an error. If the call does not wait, the paused clock never moves.
#[tokio::test(start_paused = true)]
async fn a_group_that_finds_the_queue_full_waits_and_keeps_its_leader() {
    let (links, mut queue) = (Links::new(20, MS), QueueLimits::default());
    queue.bytes_max = 1 << 20;
    let (hosts, mut groups) = ([1, 2].map(|id| host(&links, id, queue)), Vec::new());
    for group in 0..3 {
        let nodes = [join(&hosts[0], group, 1).await, join(&hosts[1], group, 2).await];
        nodes[0].found([1, 2].map(|id| (id, BasicNode::new(Links::address(id))))).await;
        groups.push(nodes);
    }
    sleep(2000 * MS).await;
    let before = groups.iter().map(|nodes| term(&nodes[0])).collect::<Vec<_>>();
    for (nodes, bytes) in groups.iter().zip([3 << 20, 2 << 20, 1]) {
        nodes[0].raft.client_write_ff(put("key", &"v".repeat(bytes))).await.unwrap();
        sleep(5 * MS).await;
    }
    for (nodes, before) in groups.iter().zip(before) {
        nodes[1].pairs_at(2).await;
        assert_eq!(term(&nodes[1]), before);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_goes_on_after_its_link_was_dead() {
    let links = Links::new(100, MS);
    let nodes = cluster(&links, 3).await;
    nodes[2].raft.runtime_config().elect(false);
    let (value, begin) = ("v".repeat(4 << 20), Instant::now());
    let outage = async {
        sleep(100 * MS).await;
        links.hold(1, 3);
        links.hold(3, 1);
        sleep(8000 * MS).await;
        links.release(1, 3);
        links.release(3, 1);
    };
    let (index, ()) = tokio::join!(nodes[0].put("large", &value), outage);
    nodes[2].pairs_at(index).await;
    assert!(begin.elapsed() < 12_000 * MS, "{:?}", begin.elapsed());
}

/// The answer to the entry arrives a second late, during a later call that never reaches the follower.
#[tokio::test(start_paused = true)]
async fn an_old_answer_does_not_renew_the_lease_of_the_leader() {
    let links = Links::new(100, MS);
    let nodes = cluster(&links, 2).await;
    nodes[1].raft.runtime_config().elect(false);
    nodes[0].raft.client_write_ff(put("large", &"v".repeat(100_000))).await.unwrap();
    sleep(5 * MS).await;
    links.hold(2, 1);
    sleep(20 * MS).await;
    links.hold(1, 2);
    sleep(1000 * MS).await;
    links.release(2, 1);
    sleep(100 * MS).await;
    let since = nodes[0].raft.metrics().borrow().millis_since_quorum_ack;
    assert!(since > Some(1000), "{since:?}");
}

/// openraft sends a heartbeat for each read that the application makes without a `Forwarder`.
#[tokio::test(start_paused = true)]
async fn the_heartbeats_of_reads_take_no_place_of_an_append() {
    let nodes = cluster(&Links::new(1000, MS), 3).await;
    let before = term(&nodes[0]);
    for round in 0..10 {
        let reads = || {
            for raft in std::iter::repeat_n(nodes[0].raft.clone(), 300) {
                tokio::spawn(async move { raft.get_read_log_id().await.is_ok() });
            }
        };
        // The commit of the first write is a heartbeat too, and its refusal must not delay the second write.
        let begin = Instant::now();
        for key in ["first", "second", "third"] {
            reads();
            tokio::task::yield_now().await;
            nodes[0].put(key, "value").await;
        }
        assert!(begin.elapsed() < 100 * MS, "{:?} in round {round}", begin.elapsed());
    }
    assert_eq!(term(&nodes[1]), before);
}
