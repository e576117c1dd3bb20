//! The nodes of openraft. `node.rs` has one raft, and `groups.rs` has many. Both run on either [`Release`].

mod batcher;
pub(crate) mod groups;
pub(crate) mod node;
pub(crate) mod v010;
pub(crate) mod v09;

use std::io;
use std::net::TcpListener;
use std::ops::Range;

use raftwire::raftpb::Message;
use raftwire::transport::{Transport, TransportConfig};
use raftwire::{ClusterId, MemberId};
use raftwire_embedded::{Load, Network};
use raftwire_services::{Shared, disk::Disk};

use crate::ledger::Ledger;
use crate::node::Outcome;
use crate::production::{self, TLS, peer_url};

/// A future that may fail, and that may move to another thread.
pub(crate) trait Task<T = ()>: Future<Output = Outcome<T>> + Send {}

impl<T, F: Future<Output = Outcome<T>> + Send> Task<T> for F {}

/// The `Raft` of one release of openraft, with the benchmark's types.
pub(crate) trait Release: Clone + Send + Sync + 'static {
    type Command: Send + 'static;
    type Forwarder: Clone + Send + Sync + 'static;
    type ToLeader: ToLeader<Self::Command>;

    /// Starts a host, and on it a raft for each group.
    fn on_raftwire(plan: &Plan, url: &str, listener: TcpListener) -> impl Task<Rafts<Self>>;

    /// Starts a raft for each group, and the server of a rival network.
    fn on_rival(plan: &Plan, listener: TcpListener) -> impl Task<Vec<Self>>;

    /// Returns a function that makes the command for a key.
    fn commands(
        load: Load,
        has_vector: bool,
        network: Network,
    ) -> Outcome<impl Fn(u64) -> Self::Command + Clone + Send + 'static>;

    fn pack(commands: Vec<Self::Command>) -> Self::Command;

    /// Founds the group on the hosts with these URLs, and returns when this node leads it.
    fn found(&self, urls: &[String]) -> impl Task;

    fn write(&self, command: Self::Command) -> impl Task;

    fn forward(forwarder: &Self::Forwarder, command: Self::Command) -> impl Task;

    /// Returns the index of the last entry that all nodes have. Only the leader knows it.
    fn last_at_all_nodes(&self) -> impl Task<Option<u64>>;

    /// Waits until all followers have all entries.
    fn wait_for_followers(&self) -> impl Task;

    fn purge_log(&self, last: u64) -> impl Task;

    fn send_heartbeat(&self) -> impl Task;

    fn set_ticks(&self, are_on: bool);
}

/// The connection of a rival network on which a follower forwards commands to the leader, one batch at a time.
pub(crate) trait ToLeader<C>: Sized + Send + 'static {
    fn connect(network: Network, url: &str) -> impl Task<Self>;

    fn write(&mut self, commands: Vec<C>) -> impl Task;
}

/// The settings of a node's rafts.
pub(crate) struct Plan {
    id: u64,
    network: Network,
    /// It is `None` for a node with one raft.
    groups: Option<u32>,
    are_packed: bool,
    heartbeat_ms: u64,
    election_ms: Range<u64>,
    has_ticks: bool,
    /// A raft takes a snapshot after this many entries.
    snapshot_entries: u64,
    /// How many entries of its snapshot a raft keeps.
    kept_entries: u64,
    disk: Option<production::Disk>,
    ledger: Shared<Ledger>,
}

/// The rafts of a node, by their group.
pub(crate) struct Rafts<R: Release> {
    /// A raft has a forwarder only if its network is raftwire.
    all: Vec<(R, Option<R::Forwarder>)>,
    /// This is `None` for the rival networks.
    transport: Option<Transport<Message>>,
}

impl Plan {
    async fn start<R: Release>(&self, url: &str, listener: TcpListener) -> Outcome<Rafts<R>> {
        use Network::{Encoded, Pipelined, Postcard, Raftwire};
        if let Raftwire | Pipelined | Postcard | Encoded = self.network {
            return R::on_raftwire(self, url, listener).await;
        }
        let all = R::on_rival(self, listener).await?;
        Ok(Rafts { all: all.into_iter().map(|raft| (raft, None)).collect(), transport: None })
    }

    fn group_ids(&self) -> Range<u32> {
        0..self.groups.unwrap_or(1)
    }
}

fn host_settings(id: MemberId, url: &str) -> Outcome<TransportConfig> {
    let mut settings = TransportConfig::new(id, ClusterId(1));
    settings.urls = vec![peer_url(url).parse()?];
    settings.tls = TLS.get().cloned();
    Ok(settings)
}

/// An entry of a log.
trait Recorded: Sized {
    /// Returns what goes to the disk in production.
    fn record(entries: &[Self]) -> Vec<u8>;
}

impl<E: Recorded> Disk<E> for production::Disk {
    fn encode(&self, entries: &[E]) -> Vec<u8> {
        E::record(entries)
    }

    fn write(&self, bytes: Vec<u8>) -> impl Future<Output = io::Result<()>> + Send + 'static {
        Self::write(self, bytes)
    }
}
