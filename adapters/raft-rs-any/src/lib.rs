//! The network for any build of raft-rs 0.7: with either codec, from git, or as a fork under another name.
//!
//! The entry point is [`Network::start`]. The network sends the messages of each `Ready`, and passes what arrives to you as
//! [`Input`]s. This crate depends on no raft and on no protobuf library, so [`declare_raft!`] first names the crate that you have.
//!
//! ```
//! use raft::{RawNode, storage::MemStorage};
//! use raftwire_raft_rs_any::{ClusterId, MemberId, Network, config, declare_raft, transport::Secret};
//! use std::{error::Error, net::TcpListener, sync::mpsc};
//! use tokio::runtime::Handle;
//!
//! // With the feature `prost-codec`, write `prost`.
//! declare_raft!(MyRaft = raft, protobuf);
//!
//! fn run(mut node: RawNode<MemStorage>, runtime: &Handle) -> Result<(), Box<dyn Error>> {
//!     let (sender, inputs) = mpsc::channel();
//!     let mut config = config(MemberId(node.raft.id), ClusterId(7));
//!     config.secret = Some(Secret::new(std::env::var("CLUSTER_SECRET")?));
//!     let network = Network::<MyRaft>::start(config, runtime, move |it| drop(sender.send(it)))?;
//!     network.transport().serve(TcpListener::bind("10.0.0.1:2380")?)?;
//!     network.set_peer(2, "10.0.0.2:2380")?;
//!
//!     // In the loop of the node:
//!     for input in inputs.try_iter() {
//!         // An error means that raft-rs ignores the message.
//!         let _ = input.apply(&mut node);
//!     }
//!     let mut ready = node.ready();
//!     network.send(ready.take_messages());
//!     // Save and apply what `ready` has.
//!     network.send(ready.take_persisted_messages());
//!     network.send(node.advance(ready).take_messages());
//!     Ok(())
//! }
//! ```
//!
//! A service with many groups takes one [`Host`] instead of a network for each.
//!
//! All builds write the same bytes, so their nodes can be in one cluster.
//!
//! `examples/raft_rs.rs` runs a whole cluster, and `examples/forward.rs` writes and reads through a follower.
//!
//! raft-rs 0.7 panics with "term should be set" if a node at term 0 refuses a pre-vote. That happens in a new
//! cluster with `pre_vote` and different `priority`s. Start with term 1 in its hard state.
//!
//! In the repository, `docs/tutorial.md` ports a service step by step, and `docs/raft-rs.md` is the reference.
//!
//! # Health, metrics and tests
//!
//! [`Network::transport`] returns the [`Transport`](transport::Transport). Its [`status`](transport::Transport::status) tells
//! whether a peer is reachable, and how much waits for it. **The log says why a connection fails only with the feature
//! `tracing` or `log`.** The feature `prometheus` adds metrics.
//! A test breaks a link with [`cut_to`](transport::Transport::cut_to), and frees a port with [`abort`](transport::Transport::abort).
//!
//! # Costs
//!
//! These costs of an append come on top of the transport's. A payload is the data or the context of an entry.
//!
//! | codec | sender | receiver |
//! |---|---|---|
//! | `protobuf` | nothing | nothing |
//! | `prost` | no copy. One small allocation for a payload with spare capacity, and at most one for a payload from 1 KiB on | one allocation and one copy for each payload |
//!
//! The receiver also allocates the list of entries, unless raft-rs is declared as [`unmodified`](declare_raft#an-unmodified-raft-rs).

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod calls;
mod declare;
mod host;
mod inbox;
mod input;
mod message;
mod mutex;
mod network;
mod old_network;
mod peers;
mod repeats;
mod replicas;
mod sender;

pub use calls::{Reply, answer_calls};
pub use declare::{Drives, RaftCrate};
pub use host::{Arrival, Batch, Host, Outbox};
pub use input::{Input, Received};
pub use message::WireMessage;
pub use network::Network;
#[cfg(feature = "tls-no-provider")]
pub use raftwire::tls;
pub use raftwire::{self, ClusterId, GroupId, MemberId, transport};

/// For the code that [`declare_raft!`] writes.
#[doc(hidden)]
pub mod __private {
    pub use crate::declare::{Payload, from_members, to_members, variant};
    pub use crate::message::{Fields, WireEntry};
}

use raftwire::raftpb::Dialect;
use raftwire::transport::TransportConfig;
use raftwire::transport::internal::MemberNames;

/// Returns the default settings for a cluster in which all members use raft-rs.
///
/// Up to 64 MiB of snapshots wait for each peer, and a message counts as large from 1 MiB on.
#[must_use]
pub fn config(id: MemberId, cluster: ClusterId) -> TransportConfig {
    let mut config = TransportConfig::new(id, cluster);
    config.codec.dialect = Dialect::RaftRs;
    config.is_duplex = true;
    config.names = MemberNames::new(|member| member.0.to_string());
    // A busy follower puts many writes into one proposal. With a lower limit, its reads would be posted, one in each round trip.
    config.large_bytes = 1 << 20;
    // raft-rs builds a refused snapshot again at each heartbeat. Many groups would take quadratic time to catch up.
    config.snapshot_limits.waiting_bytes_max = 64 << 20;
    config
}
