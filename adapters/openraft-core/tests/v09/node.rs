//! Starts nodes with any types and either way to send snapshots.

use crate::Types;
use crate::shared::cluster::{WAIT, put};
use crate::store::{Kv, Store};
use openraft::impls::OneshotResponder;
use openraft::{Config, Raft, SnapshotPolicy, TokioRuntime};
use raftwire_openraft_09::{MemoryLog, Network, Snapshots};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) trait Tested:
    Kv<Responder = OneshotResponder<Self>, AsyncRuntime = TokioRuntime>
{
}

impl<C: Kv<Responder = OneshotResponder<C>, AsyncRuntime = TokioRuntime>> Tested for C {}

pub(crate) struct Node<C: Tested = Types> {
    pub(crate) raft: Raft<C>,
    pub(crate) store: Store<C>,
}

/// Starts a node that holds an election only when it is told to.
pub(crate) async fn start<C: Tested, S: Snapshots<C> + Clone>(
    id: C::NodeId,
    network: &Network<C, S>,
) -> Node<C> {
    let config = Config {
        heartbeat_interval: 1000,
        election_timeout_min: 60_000,
        election_timeout_max: 61_000,
        enable_elect: false,
        install_snapshot_timeout: 60_000,
        snapshot_max_chunk_size: 1 << 20,
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    };
    let store = Store::default();
    let raft = Raft::new(id, Arc::new(config), network.clone(), MemoryLog::new(), store.clone());
    let raft = raft.await.unwrap();
    network.serve(&raft);
    Node { raft, store }
}

impl<C: Tested> Node<C> {
    /// Founds a cluster, and waits until this node leads it.
    pub(crate) async fn found(&self, members: impl IntoIterator<Item = (C::NodeId, C::Node)>) {
        self.raft.initialize(BTreeMap::from_iter(members)).await.unwrap();
        self.raft.wait(WAIT).state(openraft::ServerState::Leader, "an election").await.unwrap();
    }

    /// Puts a pair, and returns its index.
    pub(crate) async fn put(&self, key: &str, value: &str) -> u64 {
        self.raft.client_write(put(key, value)).await.unwrap().log_id.index
    }

    pub(crate) async fn pairs_at(&self, index: u64) -> BTreeMap<String, String> {
        self.raft.wait(WAIT).applied_index_at_least(Some(index), "the entry").await.unwrap();
        self.store.0.lock().unwrap().pairs.clone()
    }
}
