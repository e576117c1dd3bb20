//! The network for [openraft](https://docs.rs/openraft/0.9) 0.9, on raftwire's transport. It works with all of openraft's features but `singlethreaded`.
//!
//! The entry point is [`Host`], which owns the port and the connections of a process. Each raft group gets a [`Network`]
//! from it, and passes that to `Raft::new`:
//!
//! ```
//! # use raftwire_services::{State, openraft::Applies};
//! # type Store = raftwire_services::openraft_09::Machine<Types, Empty>;
//! # #[derive(Clone, Default)] struct Empty;
//! # impl State for Empty { fn to_snapshot(&self) -> Vec<u8> { Vec::new() } fn restore(&mut self, _: &[u8]) {} }
//! # impl<E> Applies<E> for Empty { type Response = Option<String>; fn apply(&mut self, _: E) -> Option<String> { None } }
//! # #[derive(Clone, serde::Serialize, serde::Deserialize)] pub enum Command { Put { key: String, value: String } }
//! use openraft::{BasicNode, Raft};
//! use raftwire_openraft_09::{ClusterId, GroupId, Host, MemoryLog, Serde};
//! use std::collections::BTreeMap;
//! use std::io::Cursor;
//!
//! openraft::declare_raft_types!(pub Types: D = Command, R = Option<String>);
//!
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let host = Host::listen(1, ClusterId(7), "127.0.0.1:0")?;
//! let network = host.network_with(GroupId(0), Serde);
//! // `Store` is your `RaftStateMachine`.
//! let raft = Raft::<Types>::new(1, Default::default(), network.clone(), MemoryLog::new(), Store::default()).await?;
//! network.serve(&raft);
//!
//! raft.initialize(BTreeMap::from([(1, BasicNode::new(host.url()))])).await?;
//! raft.wait(None).current_leader(1, "an election").await?;
//! let command = network.check(Command::Put { key: "color".into(), value: "blue".into() })?;
//! raft.client_write(command).await?;
//! raft.shutdown().await?;
//! host.stop().await;
//! # Ok(())
//! # }
//! ```
//!
//! In the repository, `docs/tutorial.md` ports a service step by step, and `docs/openraft.md` is the reference.
//!
//! # Types
//!
//! | method of the host | commands | ids | nodes |
//! |---|---|---|---|
//! | [`network`](type.Host.html#method.network) | `Bytes`, without a copy | integers | [`NodeAddress`] |
//! | [`network_with`](type.Host.html#method.network_with) | any [`Format`] | integers | [`NodeAddress`] |
//! | [`network_with_nodes`](type.Host.html#method.network_with_nodes) | any [`Format`] | the same format | the same format |
//!
//! Your log and your state machine may [keep any received `Bytes`](raftwire::buf#keeping-a-payload).
//!
//! # Writes, reads and calls on any node
//!
//! A [`Forwarder`] sends writes to the leader, and makes reads on a follower linearizable. [`Host::call`] makes your own calls.
//! They all use the port and the TLS of the host. For TLS, see [`Host::bind`] and [`HostConfig`].
//!
//! # Health, metrics and tests
//!
//! [`Host::transport`] returns the host's [`Transport`](transport::Transport), whose methods take the [`member_of`] a node.
//! [`status`](transport::Transport::status) tells whether a node is reachable, and how much waits for it.
//! The feature `prometheus` adds metrics, and the feature `log` passes the log lines to the crate `log`.
//! A test breaks a link with [`cut_to`](transport::Transport::cut_to), and frees a port with [`Host::abort`].
//!
//! # A cluster that runs already
//!
//! With [`Network::with_old`] it switches node by node. [`Network::with_replica`] is for nodes with another id than their host,
//! and [`HostConfig::without_id`] for a node that learns its id when it joins.
//!
//! # Upgrades
//!
//! A node refuses a command whose field or variant it lacks, and waits for its upgrade. It
//! starts no election. The node and its leader log the cause with `tracing`.
//!
//! # Addresses
//!
//! Each host follows the addresses in the memberships of its groups. To move a node, change it with `ChangeMembers::SetNodes`,
//! or remove it and add it again.
//!
//! # Snapshots
//!
//! A network sends [`Chunks`] by default. With openraft's feature `generic-snapshot-data`, a snapshot may be of any type. Then
//! implement [`SnapshotData`] for it, and call [`Network::with_full_snapshots`].
//!
//! # Commits on followers
//!
//! While writes follow each other quickly, the new commit index waits up to 4 ms for the next append. openraft counts that call
//! as answered. So its metric `millis_since_quorum_ack` may be up to 2 ms too low. Linearizable reads do not depend on it.
//!
//! On a slow link, a write waits one round trip for the previous commit notice.
//! [`Network::with_pipelined_notices`] removes that wait.
//!
//! # Timeouts
//!
//! Appends and snapshots have no fixed deadline. They fail when nothing moves. Heartbeats and votes keep openraft's timeouts.
//!
//! A node may take any time to install a snapshot. [`Timeouts::snapshot`](transport::Timeouts::snapshot) names the exceptions.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

#[cfg(feature = "tls-no-provider")]
pub use raftwire::tls;
pub use raftwire::{ClusterId, GroupId, transport};
#[cfg(feature = "postcard")]
pub use raftwire_openraft_core::Postcard;
#[cfg(feature = "serde")]
pub use raftwire_openraft_core::Serde;
#[cfg(feature = "storage-v2")]
pub use raftwire_openraft_core::v09::MemoryLog;
pub use raftwire_openraft_core::v09::{
    Chunks, Client, Forwarder, Full, Host, MixedClient, MixedNetwork, Network, RaftTypes, Snapshots,
};
pub use raftwire_openraft_core::{
    BoxError, Commands, Error, ErrorKind, Format, HostConfig, Method, NodeAddress, Packing, Prost,
    Raw, SnapshotData, member_of, raise_glibc_thresholds,
};
