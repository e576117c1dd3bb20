//! Sends and receives raft messages over the network. Needs the feature `net`, and runs on tokio.
//!
//! The entry point is [`Transport`]. It dials peers, accepts their connections and reconnects. With an adapter you do not
//! create it: `host.transport()` returns it with openraft, and `network.transport()` with raft-rs. For a raft of your own,
//! start with [the example](#example).
//!
//! A *member* is one process with its transport, and a [`MemberId`](crate::MemberId) is its id. The adapters call it a host.
//! A *peer* is another member, as this one sees it. A *node* is one raft instance of one group.
//!
//! ```
//! use raftwire::MemberId;
//! use raftwire::transport::{Transport, TransportMessage};
//!
//! /// Whether this member reaches the peer, and the peer keeps up with what it gets.
//! fn is_healthy<M: TransportMessage>(transport: &Transport<M>, peer: MemberId) -> bool {
//!     let status = transport.status(peer);
//!     status.is_reachable == Some(true) && status.waiting.bytes < 16 << 20
//! }
//! ```
//!
//! # Which names you need
//!
//! A name without a link needs the feature in parentheses.
//!
//! ## Every user of an adapter
//!
//! | to | use |
//! |---|---|
//! | start and stop | [`Transport`], [`TransportError`], and [`Driver`] in a program without tokio |
//! | change a setting | [`TransportConfig`], with [`Timeouts`], [`QueueLimits`] and [`SnapshotLimits`] |
//! | name an address | [`PeerUrl`], [`UrlError`] |
//! | use the port of your server | [`Transport::share`], which returns a [`SharedListener`] |
//! | keep strangers out | `Secret` (`secret`) or TLS with a CA, unless you [trust the network](TransportConfig::trusts_network). [`Cleartext`] during a move to TLS |
//! | call another member, with raft-rs | [`Transport::call`], [`Call`], [`CallError`], [`CallErrorKind`] |
//!
//! ## Operators and tests
//!
//! | to | use |
//! |---|---|
//! | see whether a peer is reachable, and what waits for it | [`Transport::status`], [`PeerStatus`], [`QueueLevel`] |
//! | tell whose fault an error is | [`ConnectionError`], [`Fault`] |
//! | export metrics to Prometheus | `Metrics` (`prometheus`) |
//! | read all counters | [`Transport::stats`], [`PeerStats`], [`StreamStats`], [`PipelineStats`], [`SnapshotStats`], [`ProbeStats`] |
//! | break a link, or crash a member | [`Transport::cut_to`], [`Transport::mend_peer`], [`Transport::abort`] |
//!
//! ## A raft of your own
//!
//! | to | use |
//! |---|---|
//! | send messages | [`Transport::send`], [`TransportMessage`], [`SendError`], [`MessageClass`] |
//! | receive messages and events | [`MessageHandler`], [`Event`], [`StreamKind`], [`Direction`] |
//! | send and receive snapshots | [`SnapshotBody`], [`SentSnapshot`], [`SnapshotReader`] |
//! | run many groups on the same connections | [`GroupRouter`], [`Transport::send_in`], [`Burst`] |
//!
//! ## Special cases
//!
//! | to | use |
//! |---|---|
//! | share the port of axum-server, or of your own loop | [`Acceptor`], [`axum_server_acceptor!`] |
//! | listen with a listener of tokio, or on a Unix socket | [`Listener`] |
//! | call a member whose id you do not know | [`call_address`] |
//! | dial in your own way, or in a simulation | [`Dial`], [`DialFuture`], [`ResolveFuture`], [`TcpDial`], [`Socket`], [`BoxSocket`] |
//! | dial through a proxy | [`Proxies`] |
//! | tune sockets, and the pauses between dials | [`SocketOptions`], [`Redial`] |
//! | answer other requests on the transport's port | [`HttpHandler`], [`HttpRequest`], [`HttpResponse`], [`ResponseFuture`] |
//! | tell why a compressed stream is invalid | [`CompressionError`] |
//! | compare versions as etcd does | [`Version`], [`VersionError`] |
//! | serve etcd's `/v2/stats` | `LeaderStats`, `FollowerStats`, `LatencyStats`, `SendCounts`, `SelfStats`, `LeaderInfo`, `MemberState` (`serde`) |
//!
//! # The streams between two members
//!
//! ```text
//!            this member                                        a peer
//! raft ──▶ Transport::send ──▶ SendQueue ──▶ StreamWriter ══▶ StreamReader ──▶ MessageHandler::message
//!                                          (on a connection that the peer dialed)
//! ```
//!
//! Two members have four streams, unless they [rest](Transport::add_peer). A member dials each peer twice, to receive its `msgapp` and its
//! `message` stream. It sends on the connections that the peer dialed. `MsgApp` uses the `msgapp` stream, and
//! all other messages use the `message` stream. While no stream is open, messages are sent as requests, on
//! connections that this member dials. Snapshots and calls always take such connections. So as with plain RPC, each member
//! must be able to dial the others.
//!
//! # What happens to a message
//!
//! Each lost message is reported exactly once. If [`send`](Transport::send) cannot queue a message, it returns
//! a [`SendError`]. If a queued message is lost with its stream, the handler receives [`Event::Lost`]. A written
//! message may still be lost on the network. Only the missing response of the peer shows that.
//!
//! The adapters `raftwire-openraft-010`, `raftwire-openraft-09` and `raftwire-raft-rs-any` report these outcomes to their
//! raft. For any other raft, you do that:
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

// Each folder uses only those above it, and `layers.rs` checks that.
//
// | folder | job |
// |---|---|
// | `report` | errors, events, counters and the log |
// | `protocol` | URLs, headers, requests and responses, the secret and compression, without sockets |
// | `net` | sockets, timers, proxies, and HTTP on one connection |
// | `settings` | the settings, and their checks |
// | `handler` | what the embedder implements, and the bodies of snapshots |
// | `send` | the queues of encoded messages, and their writer |
// | `calls` | the frames and the open calls of one connection |
// | `peer` | what this member knows about the others, and which connection each message takes |
// | `context` | the state and the limits that all tasks share |
// | `dial` | connects to a peer, and finds out who answers there |
// | `streams` | opens, reads and writes the streams |
// | `pipeline` | sends and receives messages as requests, while there is no stream |
// | `snapshots` | sends and receives snapshots |
// | `call_tasks` | the tasks at both ends of a connection for calls |
// | `accept` | accepts connections, and passes each request to its folder |
// | `tasks` | starts and ends the tasks |
// | `metrics` | exports the counters to Prometheus |
// | `api` | the methods of `Transport` |
// | `shared_port` | shares a port with the application's server |
//
// `docs/architecture.md` says where to add a frame, a metric, an event or a setting.

#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod accept;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod api;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod call_tasks;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod calls;
mod context;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod dial;
mod handler;
#[cfg(test)]
mod layers;
#[cfg(feature = "prometheus")]
mod metrics;
mod net;
mod peer;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod pipeline;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod protocol;
mod report;
mod send;
mod settings;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod shared_port;
mod snapshots;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
mod streams;
mod tasks;

#[doc(inline)]
pub use crate::axum_server_acceptor;
#[doc(no_inline)]
pub use crate::error::Fault;
pub use accept::Listener;
pub use api::Transport;
pub use api::by_address::call_address;
#[doc(hidden)]
pub use api::internal;
pub use api::sending::Burst;
pub use calls::Call;
pub use handler::group_router::GroupRouter;
pub use handler::message_handler::{MessageHandler, TransportMessage};
pub use handler::snapshot_body::SnapshotBody;
pub use handler::snapshot_reader::SnapshotReader;
#[cfg(feature = "prometheus")]
pub use metrics::Metrics;
pub use net::proxy::Proxies;
pub use net::socket::{BoxSocket, Dial, DialFuture, ResolveFuture, Socket, SocketOptions, TcpDial};
pub use protocol::response::HttpResponse;
#[cfg(feature = "secret")]
pub use protocol::secret::Secret;
pub use protocol::url::{PeerUrl, UrlError};
pub use protocol::version::{Version, VersionError};
pub use report::call_error::{CallError, CallErrorKind};
pub use report::compression_error::CompressionError;
pub use report::error::{ConnectionError, SendError, TransportError};
pub use report::event::{Direction, Event, StreamKind};
#[cfg(feature = "serde")]
pub use report::json_stats::{
    FollowerStats, LatencyStats, LeaderInfo, LeaderStats, MemberState, SelfStats, SendCounts,
};
pub use report::measurements::ProbeStats;
pub use report::message_class::MessageClass;
pub use report::snapshot_counters::SnapshotStats;
pub use report::stats::{PeerStats, PipelineStats, QueueLevel, StreamStats};
pub use report::status::PeerStatus;
pub use settings::cleartext::Cleartext;
pub use settings::config::{QueueLimits, Redial, SnapshotLimits, Timeouts, TransportConfig};
pub use settings::http_handler::{HttpHandler, HttpRequest, ResponseFuture};
pub use shared_port::{Acceptor, SharedListener};
pub use snapshots::send::SentSnapshot;
pub use tasks::driver::Driver;

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Locks a mutex, and ignores poisoning. A panic of the embedder's code must not stop the other tasks.
#[inline]
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
