//! Shared code for the test that switches a cluster from tonic to raftwire, and for its nodes in `openraft/` and `raft_rs/`.
//!
//! Each program is both releases of an application: the old one, and the one with raftwire. Its state is the list of all
//! numbers that were written. So a lost or doubled write shows.

#![forbid(unsafe_code)]

pub use raftwire_services::BoxError;

use futures_util::Stream;
use raftwire::transport::{PeerStats, Transport, TransportMessage};
use raftwire_services::grpc::{self, Json, SNAPSHOT};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use tokio::net::TcpStream;

pub type Client = grpc::Client<Json>;
pub type Routes = grpc::Routes<Json>;

/// Appends a number to the list, on any node. After an error, the number may or may not be in the list.
pub const WRITE: &str = "write";
/// Returns a [`Status`].
pub const STATUS: &str = "status";
/// Starts an election. No node starts one by itself, so a leader stays the leader on a slow machine.
pub const CAMPAIGN: &str = "campaign";
/// Takes a snapshot, and drops the log up to it.
pub const COMPACT: &str = "compact";
/// Returns the [`Traffic`] that has arrived over the old network, by sender. [`serve`] adds this method.
pub const OLD_TRAFFIC: &str = "old-traffic";

/// The only argument of a node, as JSON.
#[derive(Clone, Serialize, Deserialize)]
pub struct Options {
    pub id: u64,
    pub cluster: u64,
    pub dir: PathBuf,
    /// The `HOST:PORT` of each voter.
    pub addresses: BTreeMap<u64, String>,
    /// Without a secret the node is the old release, which has no raftwire.
    pub secret: Option<String>,
}

impl Options {
    pub fn from_arguments() -> Result<Self, BoxError> {
        Ok(serde_json::from_str(&std::env::args().nth(1).ok_or("pass the options as JSON")?)?)
    }

    /// Returns a client of the old network for each node.
    pub fn clients(&self) -> Result<BTreeMap<u64, Client>, BoxError> {
        self.addresses.iter().map(|(id, it)| Ok((*id, Client::lazy(it, Some(self.id))?))).collect()
    }

    pub fn address(&self) -> &str {
        &self.addresses[&self.id]
    }
}

pub async fn serve(
    routes: Routes,
    incoming: impl Stream<Item = io::Result<TcpStream>> + Send + 'static,
) -> Result<(), BoxError> {
    routes.clone().with(OLD_TRAFFIC, &routes, old_traffic).serve_tcp(incoming).await
}

async fn old_traffic(routes: Routes, (): ()) -> Result<BTreeMap<u64, Traffic>, BoxError> {
    let mut all = BTreeMap::<u64, Traffic>::new();
    for (path, calls) in routes.calls() {
        for (from, count) in calls {
            let traffic = all.entry(from).or_default();
            traffic.messages += count;
            traffic.snapshots += if path.ends_with(SNAPSHOT) { count } else { 0 };
        }
    }
    Ok(all)
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Status {
    pub term: u64,
    pub leader: Option<u64>,
    /// The numbers that the node has applied, in their order.
    pub numbers: Vec<u64>,
    /// See [`traffic`].
    pub raftwire: BTreeMap<u64, Exchanged>,
}

/// What a process has received from one node over the old network.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    pub messages: u64,
    pub snapshots: u64,
}

/// What a process has exchanged with one peer over raftwire.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Exchanged {
    pub messages_received: u64,
    /// The sender counts them, because a snapshot may arrive before its sender is a peer.
    pub snapshots_sent: u64,
}

/// Returns what has passed over raftwire, by peer.
pub fn traffic<M: TransportMessage>(transport: &Transport<M>) -> BTreeMap<u64, Exchanged> {
    let of_peer = |peer: &PeerStats| {
        let streamed: u64 = peer.streams.iter().map(|stream| stream.received_messages).sum();
        let messages_received = streamed + peer.pipeline.received_messages;
        (peer.id.0, Exchanged { messages_received, snapshots_sent: peer.snapshots_sent.succeeded })
    };
    transport.stats().iter().map(of_peer).collect()
}
