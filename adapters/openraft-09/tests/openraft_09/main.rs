//! The adapter with real rafts over loopback.

#![allow(clippy::unwrap_used, reason = "a test")]

#[cfg(target_os = "linux")]
mod distant_snapshots;
mod encoded;
mod forwarding;
mod group_commit;
mod node;
mod notices;
mod pipelined_notices;
#[path = "../../../openraft-core/tests/shared/mod.rs"]
mod shared;
mod simulation;
mod snapshots;
#[allow(unreachable_pub, reason = "the documentation uses the module too")]
mod store;
mod stuck;
mod types;

use openraft::network::RaftNetwork;
use raftwire_openraft_09 as adapter;
use std::io::Cursor;

openraft::declare_raft_types!(Types: D = store::Command, R = Option<String>);

type Raft = openraft::Raft<Types>;
type Network = adapter::Network<Types>;
type Log = adapter::MemoryLog<Types>;

fn log() -> Log {
    Log::new()
}
