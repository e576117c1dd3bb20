//! The service: a list of numbers in each group, on one of three rafts, with raftwire or tonic or both.

mod grpc;
mod openraft;
mod port;
mod raft_rs;
mod state;

pub(crate) use port::tls;
pub(crate) use state::{Command, Filler, SENT_SNAPSHOTS, SNAPSHOTS, Shared};

use crate::net::{self, Ip, PORT, Pid};
use crate::scene::{Raft, Scene};
use futures_util::future::BoxFuture;
use raftwire::tls::Tls;
use raftwire_services::BoxError;
use raftwire_services::disk::Syncer;
use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

/// The data of one group, which outlives a process. A new process works on a copy.
pub(crate) type Disk = Box<dyn Any>;

/// What a process knows when it starts.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) scene: Arc<Scene>,
    pub(crate) id: u64,
    pub(crate) pid: Pid,
    pub(crate) ip: Ip,
    pub(crate) has_raftwire: bool,
    pub(crate) has_tonic: bool,
    pub(crate) tls: Option<Tls>,
    /// The node is one of the first nodes, and starts for the first time.
    pub(crate) is_founder: bool,
}

/// The part of a process that belongs to one group. The futures must run in that process.
pub(crate) trait Replica {
    /// Commits a command, on whichever node leads. A client that gives up drops the future.
    fn write(&self, command: Command) -> BoxFuture<'static, Result<(), BoxError>>;

    /// Tries to change the members, if this node leads.
    fn change(&self, change: Change) -> BoxFuture<'static, ()>;

    /// Takes a snapshot, and drops the log before it.
    fn compact(&self) -> BoxFuture<'static, ()>;

    /// Returns the term if this node thinks that it leads.
    fn leading_term(&self) -> Option<u64>;

    fn term(&self) -> u64;

    fn state(&self) -> &Shared;

    fn disk(&self) -> Disk;
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Change {
    AddLearner(u64),
    Promote(u64),
    Remove(u64),
}

/// Starts a process, and returns its replica of each group. `disks` is empty for a new node.
pub(crate) async fn start(setup: Setup, disks: &[Disk]) -> Result<Vec<Box<dyn Replica>>, BoxError> {
    match setup.scene.raft {
        Raft::Openraft09 => openraft::v09::node::start(setup, disks).await,
        Raft::Openraft010 => openraft::v010::node::start(setup, disks).await,
        Raft::RaftRs => raft_rs::start(&setup, disks),
    }
}

pub(crate) fn name_of(id: u64) -> String {
    format!("node-{id}.scene")
}

fn address_of(id: u64) -> String {
    format!("{}:{PORT}", name_of(id))
}

impl Setup {
    /// Returns the syncer of one log. It takes as long as the scene says for this host.
    fn syncer(&self) -> Syncer {
        let ip = self.ip;
        Syncer::new(move || Duration::from_millis(net::with(|net| net.host(ip).next_sync_ms())))
    }

    /// Whether this node begins the first election of a group.
    fn founds(&self, group: u64) -> bool {
        self.is_founder && self.id == group % self.scene.nodes + 1
    }
}
