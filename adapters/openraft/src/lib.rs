//! The network for [openraft] 0.10, on raftwire's transport. It needs exactly the release `0.10.0-alpha.37`.
//!
//! A [`Host`] owns the port and the connections of a process. Each raft group gets a [`Network`] from it:
//!
//! ```
//! # #[path = "../examples/openraft_kv/store.rs"] mod store;
//! # use store::Store;
//! use openraft::{BasicNode, Raft};
//! use raftwire_openraft::{ClusterId, GroupId, Host, MemoryLog, Payload};
//! use std::collections::BTreeMap;
//!
//! # /*
//! openraft::declare_raft_types!(pub Types: D = Payload, R = ());
//! # */
//!
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let host = Host::listen(1, ClusterId(7), "127.0.0.1:0")?;
//! let network = host.network(GroupId(0));
//! // `Store` is your `RaftStateMachine`.
//! let raft = Raft::new(1, Default::default(), network.clone(), MemoryLog::new(), Store::default()).await?;
//! network.serve(&raft);
//!
//! raft.initialize(BTreeMap::from([(1, BasicNode::new(host.url()))])).await?;
//! raft.wait(None).current_leader(1, "an election").await?;
//! raft.client_write(Payload("color=blue".into())).await?;
//! raft.shutdown().await?;
//! host.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! `examples/openraft_kv` runs three processes, and has the state machine of the code above.
//!
//! # Types
//!
//! Keep openraft's default types for ids, votes, memberships and entries. [`TypeConfig`] lists the required types.
//!
//! | your type | needs | ready-made |
//! |---|---|---|
//! | `D` | `AsRef<Bytes>` and `From<Bytes>` | [`Payload`] |
//! | `Node` | [`NodeAddress`] | `BasicNode`, `NodeInfo` |
//! | the state machine's `SnapshotData` | [`SnapshotData`] | `Bytes`, `Vec<u8>`, `Cursor<Vec<u8>>` |
//!
//! A received payload is a slice of a block of 256 KiB, and keeps that block alive. All blocks together have a
//! [budget](raftwire::buf::PoolConfig). When it is used up, the host receives nothing. So a state machine and a
//! log in memory must copy the payloads that they keep. [`MemoryLog`] does.
//!
//! # Timeouts
//!
//! The network keeps openraft's `soft_ttl`, which is three quarters of these settings:
//!
//! | call | setting | limits |
//! |---|---|---|
//! | appends, heartbeats | `heartbeat_interval` | the time to the next answer. A follower answers at least after each MiB |
//! | a snapshot | `install_snapshot_timeout` | sending and installing all of it. **Raise its default of 200 ms** |
//! | votes, transfers | `election_timeout_min` | the whole call |

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod appends;
mod client;
mod follower;
mod forwarder;
mod host;
mod memory_log;
mod network;
mod server;
mod types;
mod wire;

pub use client::Client;
pub use forwarder::Forwarder;
pub use host::Host;
pub use memory_log::MemoryLog;
pub use network::Network;
#[cfg(feature = "tls-no-provider")]
pub use raftwire::tls;
pub use raftwire::{ClusterId, GroupId, transport};
#[cfg(feature = "serde")]
pub use raftwire_openraft_core::Serde;
pub use raftwire_openraft_core::{
    BoxError, Error, Format, HostConfig, Method, Prost, Raw, member_of,
};
pub use types::{
    LeaderIdParts, NodeAddress, Payload, RaftTypes, SnapshotData, TypeConfig, member_id,
};
