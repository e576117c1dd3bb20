//! The adapter with an application's own types, and with real rafts over loopback.

#![allow(clippy::unwrap_used, reason = "a test")]

#[path = "../../../openraft-core/tests/shared/mod.rs"]
mod shared;
mod simulation;
mod store;
mod types;

use openraft::network::RaftNetworkV2 as RaftNetwork;
use raftwire_openraft as adapter;

openraft::declare_raft_types!(Types: D = store::Command, R = Option<String>);

type Raft = openraft::Raft<Types, store::Store<Types>>;
type Network = adapter::Network<Types, bytes::Bytes>;
type Log = adapter::MemoryLog<Types, false>;

fn log() -> Log {
    Log::typed()
}
