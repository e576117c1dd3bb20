//! Starts nodes and groups over loopback.

use crate::adapter::{ClusterId, Error, Forwarder, GroupId, Host, HostConfig, Method, Serde};
use crate::store::{Command, Store};
use crate::{Log, Network, Raft, Types, log};
use openraft::raft::AppendEntriesRequest;
use openraft::{BasicNode, ChangeMembers, Config, ServerState, Vote};
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::hash::{BuildHasher, RandomState};
use std::io::Read;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

pub(crate) const MINUTE: Duration = Duration::from_secs(60);
pub(crate) const WAIT: Option<Duration> = Some(MINUTE);

/// Returns the URL of the host.
pub(crate) const URL: Method<(), String> = Method::new("url", Serde);

thread_local! {
    /// Each test has its own cluster, because it may get a port that the nodes of another test still dial.
    static CLUSTER: ClusterId = ClusterId(RandomState::new().hash_one(0) | 1 << 63);
}

pub(crate) fn settings(id: impl Display) -> HostConfig {
    HostConfig::new(&id, CLUSTER.with(|cluster| *cluster))
}

/// Returns whether a node of this test has sent a request to `listener`.
pub(crate) fn was_dialed(listener: &TcpListener) -> bool {
    let cluster = CLUSTER.with(|cluster| format!("{:x}", cluster.0));
    listener.set_nonblocking(true).unwrap();
    listener.incoming().map_while(Result::ok).any(|mut socket| {
        let mut request = Vec::new();
        socket.set_nonblocking(true).unwrap();
        let _ = socket.read_to_end(&mut request);
        String::from_utf8_lossy(&request).contains(&cluster)
    })
}

pub(crate) fn bind(config: HostConfig) -> Host {
    let host = Host::bind(config, "127.0.0.1:0").unwrap();
    let url = host.url().to_string();
    host.answer(URL, move |()| std::future::ready(Ok(url.clone())));
    host
}

pub(crate) fn host(id: impl Display) -> Host {
    raftwire_testkit::deadline();
    bind(settings(id))
}

pub(crate) fn address(host: &Host) -> BasicNode {
    BasicNode::new(host.url().authority())
}

pub(crate) fn put(key: &str, value: &str) -> Command {
    Command::Put { key: key.into(), value: value.into() }
}

pub(crate) fn heartbeat(term: u64, leader: u64) -> AppendEntriesRequest<Types> {
    let vote = Vote::new_committed(term, leader);
    AppendEntriesRequest { vote, prev_log_id: None, entries: Vec::new(), leader_commit: None }
}

/// A node holds no election until the test lets it. So a leader stays the leader on a slow machine.
pub(crate) fn config() -> Config {
    Config {
        heartbeat_interval: 250,
        election_timeout_min: 300,
        election_timeout_max: 350,
        enable_elect: false,
        max_payload_entries: 1,
        ..Config::default()
    }
}

/// Repeats `attempt` until it succeeds.
pub(crate) async fn until<T, E: Debug>(mut attempt: impl AsyncFnMut() -> Result<T, E>) -> T {
    let start = Instant::now();
    loop {
        match attempt().await {
            Ok(value) => return value,
            Err(error) => assert!(start.elapsed() < MINUTE, "{error:?}"),
        }
        sleep(Duration::from_millis(5)).await;
    }
}

pub(crate) struct Node {
    pub(crate) id: u64,
    pub(crate) host: Host,
    pub(crate) raft: Raft,
    pub(crate) network: Network,
    pub(crate) log: Log,
    pub(crate) store: Store<Types>,
    pub(crate) forwarder: Forwarder<Types>,
}

/// Starts a group with a node on each host. The ids begin with 0.
pub(crate) async fn group(hosts: &[Host], group: u64, leader: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for (id, host) in (0..).zip(hosts) {
        nodes.push(Node::start(id, host, group, log()).await);
    }
    nodes[leader].found((0..).zip(hosts.iter().map(address))).await;
    let index = nodes[leader].put("known", "to all").await;
    for node in &nodes {
        node.applied(index).await;
    }
    nodes
}

impl Node {
    pub(crate) async fn start(id: u64, host: &Host, group: u64, log: Log) -> Self {
        let network = host.network_with(GroupId(group), Serde);
        Self::on(id, host, network, config(), log, Store::default()).await
    }

    pub(crate) async fn on(
        id: u64,
        host: &Host,
        network: Network,
        config: Config,
        log: Log,
        store: Store<Types>,
    ) -> Self {
        let raft = Raft::new(id, Arc::new(config), network.clone(), log.clone(), store.clone());
        let raft = raft.await.unwrap();
        network.serve(&raft);
        let forwarder = network.forwarder(&raft, Serde).with_timeout(MINUTE);
        Self { id, host: host.clone(), raft, network, log, store, forwarder }
    }

    pub(crate) async fn found(&self, members: impl IntoIterator<Item = (u64, BasicNode)>) {
        self.raft.initialize(BTreeMap::from_iter(members)).await.unwrap();
        self.lead().await;
    }

    /// Wins an election. The old leader must be silent.
    pub(crate) async fn lead(&self) {
        self.raft.runtime_config().elect(true);
        self.raft.wait(WAIT).state(ServerState::Leader, "an election").await.unwrap();
        self.raft.runtime_config().elect(false);
    }

    pub(crate) async fn stop(&self) {
        self.host.stop().await;
        self.raft.shutdown().await.unwrap();
    }

    pub(crate) async fn change(&self, change: ChangeMembers<u64, BasicNode>) {
        until(async || self.raft.change_membership(change.clone(), false).await).await;
    }

    /// Puts a pair, and returns its index.
    pub(crate) async fn put(&self, key: &str, value: &str) -> u64 {
        self.forwarder.write(put(key, value)).await.unwrap().log_id.index
    }

    /// Returns the error of a write that may take this many milliseconds.
    pub(crate) async fn failed_write(&self, ms: u64) -> Error {
        let hasty = self.forwarder.clone().with_timeout(Duration::from_millis(ms));
        hasty.write(put("color", "blue")).await.unwrap_err()
    }

    pub(crate) async fn applied(&self, index: u64) {
        self.raft.wait(WAIT).applied_index_at_least(Some(index), "the entry").await.unwrap();
    }

    /// Reads a key linearizably.
    pub(crate) async fn get(&self, key: &str) -> Option<String> {
        self.forwarder.ensure_linearizable().await.unwrap();
        self.store.0.lock().unwrap().pairs.get(key).cloned()
    }
}
