//! The network for [openraft](https://docs.rs/openraft/0.10) 0.10, on raftwire's transport. It needs 0.10.2 or later.
//!
//! The entry point is [`Host`], which owns the port and the connections of a process. Each raft group gets a [`Network`]
//! from it, and passes that to `Raft::new`:
//!
//! ```
//! # use raftwire_services::{State, openraft::Applies};
//! # type Store = raftwire_services::openraft_010::Machine<Types, Empty>;
//! # #[derive(Clone, Default)] struct Empty;
//! # impl State for Empty { fn to_snapshot(&self) -> Vec<u8> { Vec::new() } fn restore(&mut self, _: &[u8]) {} }
//! # impl<E> Applies<E> for Empty { type Response = (); fn apply(&mut self, _: E) {} }
//! use openraft::{BasicNode, Raft};
//! use raftwire_openraft_010::{ClusterId, GroupId, Host, MemoryLog, Payload};
//! use std::collections::BTreeMap;
//!
//! openraft::declare_raft_types!(pub Types: D = Payload, R = ());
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
//! `examples/openraft_kv` runs three processes, and has a state machine for the code above.
//!
//! In the repository, `docs/tutorial.md` ports a service step by step, and `docs/openraft.md` is the reference.
//!
//! # Types
//!
//! | method of the host | commands | ids | nodes |
//! |---|---|---|---|
//! | [`network`](type.Host.html#method.network) | bytes such as [`Payload`], without a copy | `u64` | [`NodeAddress`] |
//! | [`network_with`](type.Host.html#method.network_with) | any [`Format`] | integers, `String` | [`NodeAddress`] |
//! | [`network_with_nodes`](type.Host.html#method.network_with_nodes) | any [`Format`] | the same format | the same format |
//!
//! An `Entry`, `Payload` or `Membership` of your own names its format with [`OwnType`]. [`RaftTypes`] lists what else is required.
//!
//! The data of a snapshot implements [`SnapshotData`], as `Bytes`, `Vec<u8>` and
//! `Cursor<Vec<u8>>` do. For any other type, or to choose where it is received, see [`Network::with_snapshots`].
//!
//! Ids that are neither `u64` nor a smaller unsigned integer cost some allocations for each message.
//!
//! Your log and your state machine may [keep any payload](raftwire::buf#keeping-a-payload).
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
//! # Timeouts
//!
//! Appends and snapshots have no fixed deadline. They fail when nothing moves. Votes and transfers keep openraft's timeouts.
//! The deadline of a heartbeat grows with the round trip, up to 5 s.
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
pub use raftwire_openraft_core::v010::{
    Client, CommittedLeaderParts, Forwarder, Host, MemoryLog, MixedClient, MixedNetwork, Network,
    OwnType, Payload, RaftTypes, TypeConfig, member_id,
};
pub use raftwire_openraft_core::{
    BoxError, Commands, Error, ErrorKind, Format, HostConfig, Method, NodeAddress, Packing, Prost,
    Raw, SnapshotData, member_of, raise_glibc_thresholds,
};
