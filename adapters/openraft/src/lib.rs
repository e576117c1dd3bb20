//! **Deprecated.** The network for [openraft] `0.10.0-alpha.37`, and for no other release.
//!
//! Upgrade to openraft 0.10.2 or later, and take `raftwire-openraft-010`. The nodes of both crates understand each other.
//! This crate keeps working. It lacks `with_old`, `with_snapshots`, an own `Entry`, and the features `secret`, `axum`,
//! `prometheus` and `log`.
//!
//! The entry point is [`Host`], which owns the port and the connections of a process. Each raft group gets a [`Network`]
//! from it, and passes that to `Raft::new`:
//!
//! ```
//! # extern crate raftwire_openraft as raftwire_openraft_010;
//! # #[path = "../../openraft-010/examples/openraft_kv/store.rs"] mod store;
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
//! raft.client_write(network.check(Payload("color=blue".into()))?).await?;
//! raft.shutdown().await?;
//! host.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! The example `openraft_kv` of `raftwire-openraft-010` has the state machine of the code above.
//!
//! # Types
//!
//! | method of the host | commands | ids | nodes |
//! |---|---|---|---|
//! | [`network`](Host::network) | bytes such as [`Payload`], without a copy | `u64` | [`NodeAddress`] |
//! | [`network_with`](Host::network_with) | any [`Format`] | integers, `String` | [`NodeAddress`] |
//! | [`network_with_nodes`](Host::network_with_nodes) | any [`Format`] | the same format | the same format |
//!
//! [`RaftTypes`] lists what else is required. The data of a snapshot implements [`SnapshotData`], as `Bytes`, `Vec<u8>` and
//! `Cursor<Vec<u8>>` do. Ids that are neither `u64` nor a smaller unsigned integer cost some allocations for each message.
//!
//! A received payload is a slice of a block of 256 KiB, and keeps that block alive. All blocks together have a
//! [budget](raftwire::buf::PoolConfig). When it is used up, the host receives nothing. So a state machine and a
//! log in memory must copy the payloads that they keep. [`MemoryLog`] does.
//!
//! # Writes, reads and calls on any node
//!
//! A [`Forwarder`] sends writes to the leader, and makes reads on a follower linearizable. [`Host::call`] makes your own calls.
//! They all use the port and the TLS of the host. For TLS, see [`Host::bind`] and [`HostConfig`].
//!
//! # Upgrades
//!
//! With a [`Strict`] format, a node refuses a command whose field or variant it lacks, and waits for its upgrade. It
//! starts no election. The node and its leader log the cause with `tracing`.
//!
//! # Addresses
//!
//! Each host follows the addresses in the memberships of its groups. To move a node, change it with `ChangeMembers::SetNodes`,
//! or remove it and add it again.
//!
//! # Timeouts
//!
//! Appends and snapshots have no fixed deadline. They fail when nothing moves. Heartbeats, votes and transfers keep openraft's
//! timeouts. So `heartbeat_interval` must be longer than a round trip.
//!
//! A node may take any time to install a snapshot. [`Timeouts::snapshot`](transport::Timeouts::snapshot) names the exceptions.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod appends;
mod bounds;
mod client;
mod follower;
mod forwarder;
mod host;
mod memory_log;
mod network;
mod release;
mod server;
mod snapshots;
mod types;
mod wire;

pub use bounds::{LeaderIdParts, RaftTypes, TypeConfig};
pub use client::Client;
pub use forwarder::Forwarder;
pub use host::Host;
pub use memory_log::MemoryLog;
pub use network::Network;
#[cfg(feature = "tls-no-provider")]
pub use raftwire::tls;
pub use raftwire::{ClusterId, GroupId, transport};
#[cfg(feature = "postcard")]
pub use raftwire_openraft_core::Postcard;
#[cfg(feature = "serde")]
pub use raftwire_openraft_core::Serde;
pub use raftwire_openraft_core::{
    BoxError, Error, ErrorKind, Format, HostConfig, Method, Packing, Prost, Raw, Strict, member_of,
    raise_glibc_thresholds,
};
pub use types::{NodeAddress, Payload, SnapshotData, member_id};
