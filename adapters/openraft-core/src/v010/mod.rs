//! The network for openraft 0.10. The package `raftwire-openraft-010` re-exports it, and has the introduction.

mod appends;
mod bounds;
mod client;
mod follower;
mod forwarder;
mod host;
mod memory_log;
mod mixed;
mod network;
mod own;
mod release;
mod server;
mod snapshots;
mod types;
mod wire;

pub use bounds::{CommittedLeaderParts, RaftTypes, TypeConfig};
pub use client::Client;
pub use forwarder::Forwarder;
pub use host::Host;
pub use memory_log::MemoryLog;
pub use mixed::{MixedClient, MixedNetwork};
pub use network::Network;
pub use own::OwnType;
pub use release::V010;
pub use types::{Payload, member_id};
