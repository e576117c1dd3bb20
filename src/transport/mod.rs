//! Exchanges raft messages with etcd's members over their peer streams. Needs the feature `net`, and runs on
//! tokio.
//!
//! ```text
//!            this member                                        a peer
//! raft ──▶ Transport::send ──▶ SendQueue ──▶ StreamWriter ══▶ StreamReader ──▶ MessageHandler::message
//!                                          (on a connection that the peer dialed)
//! ```
//!
//! Each pair of members has four streams. A member dials each peer twice, to receive its `msgapp` and its
//! `message` stream. It sends on the connections that the peer dialed. `MsgApp` uses the `msgapp` stream, and
//! all other messages use the `message` stream. While no stream is open, messages are sent as requests, on
//! connections that this member dials.
//!
//! - [`Transport`] sends messages, dials peers, accepts their connections and reconnects.
//! - [`MessageHandler`] is the trait that you implement to receive messages and [events](Event).
//! - [`TransportConfig`] contains the settings, with their defaults and reasons.
//! - [`Transport::call`] sends a request to another member and returns its answer, for example to forward a write.
//! - [`Transport::share`] uses the port of your own server, such as axum or tonic.
//! - [`HttpHandler`] answers other requests on the same port, such as `/version` and `/metrics`.
//! - [`GroupRouter`] and [`Transport::send_in`] let many raft groups share the connections.
//! - [`Driver`] provides a thread and a runtime, for programs without tokio.
//!
//! # What happens to a message
//!
//! Each lost message is reported exactly once. If [`send`](Transport::send) cannot queue a message, it returns
//! a [`SendError`]. If a queued message is lost with its stream, the handler receives [`Event::Lost`]. A written
//! message may still be lost on the network. Only the missing response of the peer shows that.
//!
//! The crates `raftwire-raft-rs` and `raftwire-openraft` connect these two libraries. Any other raft needs to know this:
//!
//! | what happened | tell the raft |
//! |---|---|
//! | `send` returned an error, or [`Event::Lost`] | the peer is unreachable |
//! | [`send_snapshot`](Transport::send_snapshot) returned an error, or [`Event::SnapshotLost`] | the snapshot has failed |
//! | [`Event::SnapshotWritten`] | the snapshot has arrived |
//! | [`Event::Gone`] for the leader | optional, and only with pre-vote: wait for one more heartbeat, then forget the leader and start an election |
//!
//! # Example
//!
//! One of two members sends heartbeats until the other one answers.
//!
//! ```
//! use raftwire::raftpb::{Message, MessageType};
//! use raftwire::transport::{Driver, MessageHandler, PeerUrl, SendError, Transport, TransportConfig};
//! use raftwire::{ClusterId, MemberId};
//! use std::sync::{Arc, mpsc};
//!
//! /// Stands for a raft.
//! struct Member {
//!     id: MemberId,
//!     transport: Transport<Message>,
//!     answers: mpsc::Sender<MemberId>,
//! }
//!
//! impl Member {
//!     fn send(&self, message_type: MessageType, to: MemberId) -> Result<(), SendError> {
//!         let from = self.id;
//!         self.transport.send(&Message { message_type, from, to, term: 1, ..Message::default() })
//!     }
//! }
//!
//! impl MessageHandler<Message> for Member {
//!     fn message(&self, from: MemberId, message: Message) {
//!         match message.message_type {
//!             MessageType::HEARTBEAT => {
//!                 let _ = self.send(MessageType::HEARTBEAT_RESP, from);
//!             }
//!             _ => drop(self.answers.send(from)),
//!         }
//!     }
//! }
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let driver = Driver::start()?;
//! let (sender, answers) = mpsc::channel();
//! let mut members = Vec::new();
//! for id in [MemberId(1), MemberId(2)] {
//!     // Create the transport first, so that the member can hold it.
//!     let transport = Transport::new(TransportConfig::new(id, ClusterId(7)))?;
//!     let member = Arc::new(Member { id, transport, answers: sender.clone() });
//!     member.transport.start(member.clone(), driver.handle())?;
//!     let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
//!     let url: PeerUrl = format!("http://{}", listener.local_addr()?).parse()?;
//!     member.transport.serve(listener)?;
//!     members.push((member, url));
//! }
//! let [(one, one_url), (two, two_url)] = &members[..] else { unreachable!() };
//! one.transport.add_peer(two.id, &[two_url.clone()])?;
//! two.transport.add_peer(one.id, &[one_url.clone()])?;
//!
//! // A message may be lost while the members connect. So repeat the heartbeat until there is an answer.
//! let wait = std::time::Duration::from_millis(5);
//! let from = loop {
//!     let _ = one.send(MessageType::HEARTBEAT, two.id);
//!     if let Ok(from) = answers.recv_timeout(wait) {
//!         break from;
//!     }
//! };
//! assert_eq!(from, two.id);
//! driver.handle().block_on(async {
//!     one.transport.stop().await;
//!     two.transport.stop().await;
//! });
//! # Ok(())
//! # }
//! ```

#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod accept;
mod alarm;
mod api;
mod burst;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod calls;
mod cleartext;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod client;
#[cfg(feature = "compression")]
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod compression;
mod config;
mod connection_slots;
mod context;
mod deferral;
mod driver;
mod drops;
mod error;
mod event;
mod explain;
mod failures;
mod first;
mod group_router;
mod histogram;
mod http_handler;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod identity;
#[cfg(feature = "serde")]
mod json_stats;
#[cfg(feature = "tracing")]
mod log;
mod message_class;
mod message_handler;
#[cfg(feature = "prometheus")]
mod metrics;
mod old_peers;
mod pack_error;
mod peer;
mod peer_status;
mod peers;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod probe;
mod progress;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod proxy;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod receive;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod remotes;
#[cfg(feature = "secret")]
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod secret;
mod send;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod shared;
mod snapshot_body;
mod snapshot_counters;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod snapshot_part;
mod socket;
mod stats;
mod stream_codec;
mod tasks;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod url;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod version;

#[doc(inline)]
pub use crate::axum_server_acceptor;
pub use accept::{HttpResponse, Listener, SnapshotReader};
#[doc(hidden)]
pub use alarm::Alarm;
pub use api::{Transport, TransportMessage};
pub use burst::Burst;
pub use calls::{Call, CallError, CallErrorKind, call_address};
pub use cleartext::Cleartext;
#[cfg(feature = "compression")]
#[doc(hidden)]
pub use compression::Unpacker;
pub use config::{Polling, QueueLimits, Redial, SnapshotLimits, Timeouts, TransportConfig};
#[doc(hidden)]
pub use deferral::{Commits, Deferral};
pub use driver::Driver;
pub use error::{ConnectionError, SendError, TransportError};
pub use event::{Direction, Event, StreamKind};
pub use group_router::GroupRouter;
pub use http_handler::{HttpHandler, HttpRequest, ResponseFuture};
#[cfg(feature = "serde")]
pub use json_stats::{
    FollowerStats, LatencyStats, LeaderInfo, LeaderStats, MemberState, SelfStats, SendCounts,
};
pub use message_class::MessageClass;
pub use message_handler::MessageHandler;
#[cfg(feature = "prometheus")]
pub use metrics::Metrics;
pub use pack_error::PackError;
pub use probe::ProbeStats;
pub use proxy::Proxies;
#[doc(hidden)]
pub use proxy::{Dialer, Purpose, Via};
#[cfg(feature = "secret")]
pub use secret::Secret;
pub use send::SentSnapshot;
pub use shared::{Acceptor, SharedListener};
pub use snapshot_body::SnapshotBody;
pub use snapshot_counters::SnapshotStats;
pub use socket::{BoxSocket, Dial, DialFuture, Socket, SocketOptions, TcpDial};
pub use stats::{PeerStats, PipelineStats, QueueLevel, StreamStats};
pub use url::{PeerUrl, UrlError};
pub use version::{Version, VersionError};
