//! Real rafts on a simulated network, with a paused clock.

use crate::store::{Store, Types};
use openraft::{BasicNode, Config, Raft, ReadPolicy, SnapshotPolicy};
use raftwire::transport::{StreamKind, TransportConfig};
use raftwire_openraft::{ClusterId, GroupId, Host, MemoryLog, Payload, member_id};
use raftwire_testkit::links::Links;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const MS: Duration = Duration::from_millis(1);
const WAIT: Option<Duration> = Some(Duration::from_secs(120));

#[derive(Clone)]
struct Node {
    host: Host,
    raft: Raft<Types, Store>,
    store: Store,
}

impl Node {
    async fn start(links: &Links, id: u64, config: Config) -> Self {
        let mut settings = TransportConfig::new(member_id(id), ClusterId(7));
        links.configure(&mut settings);
        let host = Host::start(settings, TcpListener::bind("127.0.0.1:0").unwrap()).unwrap();
        links.plug(id, host.transport());
        Self::join(host, 0, id, config).await
    }

    async fn join(host: Host, group: u64, id: u64, config: Config) -> Self {
        let (network, store) = (host.network(GroupId(group)), Store::default());
        let raft =
            Raft::new(id, Arc::new(config), network.clone(), MemoryLog::new(), store.clone());
        let raft = raft.await.unwrap();
        network.serve(&raft);
        Self { host, raft, store }
    }

    /// Founds a group of the nodes 1 to `count`, and waits until all have its first entries.
    async fn lead(&self, count: u64) {
        let members = (1..=count).map(|id| (id, BasicNode::new(Links::address(id))));
        self.raft.initialize(members.collect::<BTreeMap<_, _>>()).await.unwrap();
        self.raft.wait(WAIT).applied_index_at_least(Some(1), "an election").await.unwrap();
        sleep(2000 * MS).await;
    }

    async fn put(&self, key: &str, value: &str) -> u64 {
        let written = self.raft.client_write(Payload(format!("{key}={value}").into()));
        timeout(WAIT.unwrap(), written).await.expect("a commit").unwrap().log_id.index
    }

    async fn applies(&self, index: u64) -> u64 {
        let wait = self.raft.wait(WAIT);
        wait.applied_index_at_least(Some(index), "the entry").await.unwrap().current_term
    }

    fn appends_to(&self, node: u64) -> u64 {
        let stats = self.host.transport().peer(member_id(node)).unwrap();
        stats.stream(StreamKind::MsgApp).written_messages
    }
}

/// Starts three nodes with openraft's default settings. The first one leads.
async fn cluster(links: &Links) -> Vec<Node> {
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(Node::start(links, id, Config::default()).await);
    }
    nodes[0].lead(3).await;
    nodes
}

#[tokio::test(start_paused = true)]
async fn a_large_entry_is_sent_once_and_causes_no_election() {
    for (megabits, bytes) in
        [(100, 16 << 20), (100, 1 << 20), (1000, 5 << 20), (4, 3 << 20), (1, 200_000)]
    {
        let links = Links::new(megabits, MS);
        let nodes = cluster(&links).await;
        let term = nodes[0].applies(1).await;
        nodes[0].put("large", &"v".repeat(bytes)).await;
        let index = nodes[0].put("small", "v").await;
        for node in &nodes {
            assert_eq!(node.applies(index).await, term, "{megabits} Mbit/s");
        }
        sleep(2000 * MS).await;
        let sent = links.sent_bytes(1);
        assert!(sent < 2 * bytes + bytes / 4, "{sent} bytes at {megabits} Mbit/s");
        for node in &nodes {
            node.raft.shutdown().await.unwrap();
            node.host.stop().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_node_gets_a_large_entry_once() {
    let links = Links::new(20, MS);
    let leader = Node::start(&links, 1, Config::default()).await;
    leader.lead(1).await;
    leader.put("large", &"v".repeat(16 << 20)).await;
    let learner = Node::start(&links, 2, Config::default()).await;
    let added = leader.raft.add_learner(2, BasicNode::new(Links::address(2)), false).await;
    learner.applies(added.unwrap().log_id.index).await;
    assert!(links.sent_bytes(1) < 17 << 20, "{} bytes", links.sent_bytes(1));
}

#[tokio::test(start_paused = true)]
async fn a_new_node_gets_the_parts_of_a_request_once() {
    let links = Links::new(100, MS);
    let leader = Node::start(&links, 1, Config::default()).await;
    leader.lead(1).await;
    for _ in 0..6 {
        leader.put("large", &"v".repeat(1 << 20)).await;
    }
    let learner = Node::start(&links, 2, Config::default()).await;
    let added = leader.raft.add_learner(2, BasicNode::new(Links::address(2)), false).await;
    learner.applies(added.unwrap().log_id.index).await;
    sleep(2000 * MS).await;
    assert!(links.sent_bytes(1) < 7 << 20, "{} bytes", links.sent_bytes(1));
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_may_take_longer_than_its_timeout() {
    let links = Links::new(20, MS);
    let config = Config {
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    };
    let leader = Node::start(&links, 1, config).await;
    leader.lead(1).await;
    let index = leader.put("large", &"v".repeat(2 << 20)).await;
    leader.raft.trigger().snapshot().await.unwrap();
    let is_purged =
        |it: &openraft::RaftMetrics<Types>| it.purged.is_some_and(|it| it.index == index);
    leader.raft.wait(WAIT).metrics(is_purged, "the purge").await.unwrap();

    let learner = Node::start(&links, 2, Config::default()).await;
    leader.raft.add_learner(2, BasicNode::new(Links::address(2)), false).await.unwrap();
    // A paused clock would stand still while a thread reads or saves the snapshot.
    tokio::time::resume();
    learner.applies(index).await;
    assert!(links.sent_bytes(1) < 3 << 20, "{} bytes", links.sent_bytes(1));
}

#[tokio::test(start_paused = true)]
async fn appends_succeed_if_a_round_trip_takes_nearly_a_heartbeat() {
    let links = Links::new(100, 22 * MS);
    let nodes = cluster(&links).await;
    for round in 0..20 {
        let begin = Instant::now();
        nodes[0].put("round", &round.to_string()).await;
        assert!(begin.elapsed() < 50 * MS, "{:?} in round {round}", begin.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_entry_of_one_group_does_not_stop_another_group() {
    let links = Links::new(100, MS);
    let (large, mut small) = (cluster(&links).await, Vec::new());
    for (id, node) in (1..).zip(&large) {
        small.push(Node::join(node.host.clone(), 1, id, Config::default()).await);
    }
    small[0].lead(3).await;
    let value = "v".repeat(8 << 20);
    let later = async {
        sleep(10 * MS).await;
        small[0].put("small", &value[..1 << 20]).await
    };
    let (_, index) = tokio::join!(large[0].put("large", &value), later);
    assert_eq!(small[2].applies(index).await, 1);
    sleep(2000 * MS).await;
    assert!(links.sent_bytes(1) < 19 << 20, "{} bytes", links.sent_bytes(1));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_goes_on_after_its_link_was_dead() {
    let links = Links::new(100, MS);
    let nodes = cluster(&links).await;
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
    let (index, ()) = tokio::join!(nodes[0].put("large", &value), outage);
    nodes[2].applies(index).await;
    assert!(begin.elapsed() < 12_000 * MS, "{:?}", begin.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_commit_of_one_proposer_takes_one_append_for_each_follower() {
    let nodes = cluster(&Links::new(1000, MS)).await;
    let (before, mut index) = ([2, 3].map(|id| nodes[0].appends_to(id)), 0);
    for _ in 0..100 {
        index = nodes[0].put("key", "value").await;
    }
    // The followers still learn of the last commit before the next heartbeat.
    let begin = Instant::now();
    for (id, before) in (2..).zip(before) {
        nodes[usize::try_from(id).unwrap() - 1].applies(index).await;
        let appends = nodes[0].appends_to(id) - before;
        assert!((100..=103).contains(&appends), "{appends}");
    }
    assert!(begin.elapsed() < 6 * MS, "{:?}", begin.elapsed());
}

/// The answers of a follower wait on their way, as they do in the socket of a leader that is paused.
#[tokio::test(start_paused = true)]
async fn old_answers_confirm_no_read_of_a_deposed_leader() {
    for pause in [1, 10] {
        let links = Links::new(1000, MS);
        let patient = Config {
            heartbeat_interval: 10_000,
            election_timeout_min: 60_000,
            election_timeout_max: 61_000,
            ..Config::default()
        };
        let old = Node::start(&links, 1, patient).await;
        let manual = Config { enable_elect: false, ..Config::default() };
        let new = Node::start(&links, 2, manual.clone()).await;
        let _third = Node::start(&links, 3, manual).await;
        old.lead(3).await;
        old.put("color", "green").await;
        sleep(100 * MS).await;

        [2, 3].into_iter().for_each(|id| links.hold(id, 1));
        let mut answered = Vec::new();
        for line in ["color=red", "color=pink"] {
            let writer = old.raft.clone();
            tokio::spawn(async move { writer.client_write(Payload(line.into())).await });
            sleep(10 * MS).await;
            answered.push(Instant::now());
        }
        sleep(1000 * MS).await;
        [2, 3].into_iter().for_each(|id| links.hold(1, id));
        // The followers refuse to vote while they trust the old leader.
        sleep(400 * MS).await;
        new.raft.trigger().elect(false).await.unwrap();
        sleep(100 * MS).await;
        new.put("color", "blue").await;

        let answers = async {
            // The first answer commits a write. So openraft makes a new request, before the second answer arrives.
            for time in answered {
                sleep(pause * MS).await;
                links.hold_after(3, 1, time);
            }
        };
        let read = timeout(1000 * MS, old.raft.ensure_linearizable(ReadPolicy::ReadIndex));
        let (read, ()) = tokio::join!(read, answers);
        let color = old.store.0.lock().unwrap().pairs["color"].clone();
        assert!(!matches!(read, Ok(Ok(_))), "the old leader reads {color}");
    }
}
