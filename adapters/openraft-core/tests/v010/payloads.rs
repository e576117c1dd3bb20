//! Starts hosts and rafts whose commands are payloads.
//!
//! This generic code also shows that it needs no bounds but `TypeConfig` and `SnapshotData`.

use crate::shared::cluster::put;
use crate::store::{Command, Pairs};
use bytes::Bytes;
use openraft::storage::RaftStateMachine;
use openraft::{Config, Raft};
use raftwire_openraft_010::{
    ClusterId, Host, MemoryLog, Network, Payload, SnapshotData, TypeConfig,
};
use raftwire_services::State;
use raftwire_services::openraft_010::Machine;

openraft::declare_raft_types!(pub(crate) Types: D = Payload, R = Option<String>);

pub(crate) type Store = Machine<Types, Pairs>;

/// A payload is the new color.
impl From<Payload> for Command {
    fn from(Payload(color): Payload) -> Self {
        put("color", &String::from_utf8_lossy(&color))
    }
}

/// Returns the data of a snapshot in which the color is blue.
pub(crate) fn blue() -> Bytes {
    Pairs { pairs: [("color".into(), "blue".into())].into() }.to_snapshot().into()
}

#[derive(Debug)]
struct Unbounded<C, D>(Network<C, D>);

pub(crate) fn host(id: u64) -> Host {
    Host::listen(id, ClusterId(7), "127.0.0.1:0").unwrap()
}

/// Starts a raft whose lease outlasts the test.
pub(crate) async fn start<C, D, S>(id: u64, network: Network<C, D>, store: S) -> Raft<C, S>
where
    C: TypeConfig<D: Clone>,
    D: SnapshotData,
    S: RaftStateMachine<C, SnapshotData = D>,
{
    let config = Config {
        heartbeat_interval: 1000,
        election_timeout_min: 600_000,
        election_timeout_max: 601_000,
        enable_pre_vote: Some(true),
        ..Config::default()
    };
    let Unbounded(network) = Unbounded(network);
    let raft = Raft::new(id, config.into(), network.clone(), MemoryLog::default(), store);
    raft.await.inspect(|raft| network.serve(raft)).unwrap()
}
