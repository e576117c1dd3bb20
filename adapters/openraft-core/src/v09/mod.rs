//! The network for openraft 0.9. The package `raftwire-openraft-09` re-exports it, and has the introduction.

mod appends;
mod client;
mod follower;
mod forwarder;
mod host;
#[cfg(feature = "storage-v2")]
mod memory_log;
mod mixed;
mod network;
mod notices;
mod pause;
mod server;
mod snapshots;
mod types;
mod wire;

pub use client::Client;
pub use forwarder::Forwarder;
pub use host::Host;
#[cfg(feature = "storage-v2")]
pub use memory_log::MemoryLog;
pub use mixed::{MixedClient, MixedNetwork};
pub use network::Network;
pub use snapshots::{Chunks, Full, Snapshots};
pub use types::RaftTypes;
pub use wire::V09;
