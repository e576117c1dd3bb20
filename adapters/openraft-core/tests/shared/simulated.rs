//! Starts nodes on a simulated network, for a paused clock.

use super::cluster::{MINUTE, Node, WAIT, put};
use crate::adapter::{ClusterId, Format, GroupId, Host, HostConfig, Serde};
use crate::store::{Command, Store};
use crate::{Network, log};
use openraft::{BasicNode, Config};
use raftwire::raftpb::Message;
use raftwire::transport::TransportConfig;
use raftwire_testkit::lan::Lan;
use raftwire_testkit::links::Links;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

pub(crate) const MS: Duration = Duration::from_millis(1);

/// Returns links of 10 Gbit/s with this round trip. tokio's timers round the delay up to a whole millisecond.
pub(crate) fn distant(round_trip: Duration) -> Links {
    Links::new(10_000, round_trip / 2 - MS / 2)
}

pub(crate) fn host(links: &Links, id: u64) -> Host {
    host_with(links, id, |_| ())
}

pub(crate) fn host_with(links: &Links, id: u64, change: fn(&mut TransportConfig)) -> Host {
    let settings = HostConfig::new(&id, ClusterId(7)).transport(|it| links.configure(it));
    let host = Host::unbound(settings.transport(change)).unwrap();
    links.plug(id, host.transport());
    host
}

/// A paused clock does not advance while a thread reads or saves a snapshot.
pub(crate) fn without_threads(links: &Links, id: u64) -> Host {
    host_with(links, id, |it| it.snapshot_limits.uses_threads = false)
}

/// Each open connection of [`Links`] counts twice.
pub(crate) fn tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

pub(crate) async fn join(host: &Host, group: u64, id: u64, config: Config) -> Node {
    let network = host.network_with(GroupId(group), Serde);
    Node::on(id, host, network, config, log(), Store::default()).await
}

pub(crate) async fn start(links: &Links, id: u64, config: Config) -> Node {
    join(&host(links, id), 0, id, config).await
}

/// Starts the nodes 1 to `count`, with openraft's default settings. The first one leads.
pub(crate) async fn cluster(
    links: &Links,
    count: u64,
    format: impl Format<Command> + Copy,
) -> Vec<Node> {
    cluster_with(links, count, |_, host| host.network_with(GroupId(0), format)).await
}

pub(crate) async fn cluster_with(
    links: &Links,
    count: u64,
    network: impl Fn(u64, &Host) -> Network,
) -> Vec<Node> {
    let mut nodes = Vec::new();
    for id in 1..=count {
        let host = host(links, id);
        let (network, config) = (network(id, &host), Config::default());
        nodes.push(Node::on(id, &host, network, config, log(), Store::default()).await);
    }
    nodes[0].found_up_to(count).await;
    nodes
}

/// Starts the nodes 1 to `count` on a network that has no delay yet. The first one leads.
pub(crate) async fn on_lan(
    count: u64,
    config: &Config,
    change: impl Fn(&mut TransportConfig),
) -> (Arc<Lan<Message>>, Vec<Node>) {
    let (lan, mut nodes) = (Lan::new(), Vec::new());
    for id in 1..=count {
        let settings =
            HostConfig::new(&id, ClusterId(7)).address(Links::address(id)).transport(&change);
        let host = Host::unbound(settings.transport(|it| lan.configure(id, it))).unwrap();
        lan.plug(id, host.transport());
        nodes.push(join(&host, 0, id, config.clone()).await);
    }
    nodes[0].found_up_to(count).await;
    (lan, nodes)
}

impl Node {
    /// Founds a group of the nodes 1 to `count`, and waits until all have its first entries.
    pub(crate) async fn found_up_to(&self, count: u64) {
        let members = (1..=count).map(|id| (id, BasicNode::new(Links::address(id))));
        self.raft.initialize(BTreeMap::from_iter(members)).await.unwrap();
        self.raft.wait(WAIT).current_leader(self.id, "an election").await.unwrap();
        sleep(2000 * MS).await;
    }

    /// Returns the index of the new membership.
    pub(crate) async fn add_learner(&self, id: u64) -> u64 {
        let added = self.raft.add_learner(id, BasicNode::new(Links::address(id)), false);
        added.await.unwrap().log_id.index
    }

    /// Puts a pair without the forwarder, which limits its size. Returns its index.
    pub(crate) async fn write(&self, key: &str, value: &str) -> u64 {
        let written = timeout(MINUTE, self.raft.client_write(put(key, value))).await;
        written.expect("a commit").unwrap().log_id.index
    }

    /// Lets each of the writers write `count` times in a row. Returns the mean time of a write.
    pub(crate) async fn write_time(&self, writers: usize, count: u32) -> Duration {
        let (began, mut tasks) = (Instant::now(), JoinSet::new());
        for raft in std::iter::repeat_n(self.raft.clone(), writers) {
            tasks.spawn(async move {
                for _ in 0..count {
                    raft.client_write(put("key", "value")).await.unwrap();
                }
            });
        }
        timeout(MINUTE, tasks.join_all()).await.expect("the commits");
        began.elapsed() / count
    }

    /// Starts the node again, with its log and another state machine.
    pub(super) async fn restart(
        &mut self,
        format: impl Format<Command>,
        store: Store<crate::Types>,
    ) {
        let (id, network) = (self.id, self.host.network_with(GroupId(0), format));
        self.raft.shutdown().await.unwrap();
        *self = Self::on(id, &self.host, network, Config::default(), self.log.clone(), store).await;
    }

    /// Stops the host too, and starts a new one with the same log after this time.
    pub(super) async fn reboot(&mut self, links: &Links, down: Duration) {
        self.stop().await;
        sleep(down).await;
        let (host, log) = (host(links, self.id), self.log.clone());
        let network = host.network_with(GroupId(0), Serde);
        *self = Self::on(self.id, &host, network, Config::default(), log, Store::default()).await;
    }

    pub(crate) async fn term(&self) -> u64 {
        self.raft.wait(WAIT).metrics(|_| true, "the term").await.unwrap().current_term
    }

    pub(crate) fn pairs(&self) -> BTreeMap<String, String> {
        self.store.0.lock().unwrap().pairs.clone()
    }
}
