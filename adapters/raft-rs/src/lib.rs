//! A smaller network for [raft-rs](raft) 0.7 with `protobuf-codec`. **New programs should take [`raftwire_raft_rs_any`].**
//!
//! That crate writes the same bytes. It also takes prost and forks, an old network, and replicas with ids of their own, and
//! it holds proposals while the leader is silent. This crate only saves the receiver one allocation for each append.
//!
//! The entry point is [`config`], from which you create a [`Transport`]. For many groups, give a
//! [`GroupRouter`](raftwire::transport::GroupRouter) an [`Inbox`] for each group, as `examples/guide.rs` does.
//!
//! | call | what it does |
//! |---|---|
//! | [`config`] | returns settings that carry every field of raft-rs |
//! | [`Inbox`] | turns messages, losses and the outcomes of snapshots into [`Input`]s |
//! | [`Input::apply`] | gives one of them to a node |
//! | [`send`], [`send_in`] | send the messages of a `Ready`, and report to the node what fails at once |
//! | [`answer_calls`] | passes calls of other nodes, such as forwarded writes, to a thread without tokio |
//!
//! ```
//! use raft::{RawNode, storage::MemStorage};
//! use raftwire::transport::{Driver, Transport};
//! use raftwire::{ClusterId, MemberId};
//! use raftwire_raft_rs::Inbox;
//! use std::sync::{Arc, mpsc};
//!
//! let driver = Driver::start()?;
//! let (sender, inputs) = mpsc::channel();
//! let transport = Transport::new(raftwire_raft_rs::config(MemberId(1), ClusterId(7)))?;
//! transport.start(Arc::new(Inbox::new(move |input| drop(sender.send(input)))), driver.handle())?;
//! transport.serve(std::net::TcpListener::bind("127.0.0.1:0")?)?;
//! // Call `transport.add_peer` for each other node.
//!
//! let log = MemStorage::new_with_conf_state((vec![1], vec![]));
//! let logger = slog::Logger::root(slog::Discard, slog::o!());
//! let mut node = RawNode::new(&raft::Config::new(1), log, &logger)?;
//! // In the loop of the node:
//! for input in inputs.try_iter() {
//!     // An error means that raft-rs ignores the message.
//!     let _ = input.apply(&mut node);
//! }
//! let mut ready = node.ready();
//! raftwire_raft_rs::send(&transport, &mut node, ready.take_messages());
//! // Save the snapshot, the entries and the hard state of `ready`, and apply its committed entries.
//! raftwire_raft_rs::send(&transport, &mut node, ready.take_persisted_messages());
//! let mut light = node.advance(ready);
//! raftwire_raft_rs::send(&transport, &mut node, light.take_messages());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! `examples/raft_rs.rs` runs a whole cluster. A node's id is the id of its member in the transport.
//!
//! raft-rs 0.7 panics with "term should be set" if a node at term 0 refuses a pre-vote. That happens in a new
//! cluster with `pre_vote` and different `priority`s. Start with term 1 in its hard state.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod calls;

pub use calls::{Reply, answer_calls};

use raft::eraftpb::{Entry, Message, MessageType};
use raft::{RawNode, SnapshotStatus, StateRole, Storage};
use raftwire::raftpb::RaftMessage;
use raftwire::transport::{
    Burst, Event, MessageHandler, SnapshotBody, SnapshotReader, Transport, TransportConfig,
};
use raftwire::{ClusterId, GroupId, MemberId};
use raftwire_raft_rs_any::__is_straggler;
use raftwire_raft_rs_any::__private::{lacks_entry, refuse_body, send_by_peer};
use std::{fmt, io};

/// Returns the default settings for a cluster in which all members use raft-rs.
///
/// Once you set `tls`, the transport [refuses](raftwire::transport::Cleartext::Refuse) all that lacks TLS, such as a peer with `http`.
///
/// ```
/// use raftwire::{ClusterId, MemberId, transport::Cleartext};
///
/// let mut config = raftwire_raft_rs::config(MemberId(1), ClusterId(7));
/// assert_eq!(config.cleartext, Cleartext::Refuse);
/// // While the cluster moves from http to https:
/// config.cleartext = Cleartext::Allow;
/// ```
#[must_use]
pub fn config(id: MemberId, cluster: ClusterId) -> TransportConfig {
    raftwire_raft_rs_any::config(id, cluster)
}

/// What the network has to tell a node.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
#[allow(clippy::large_enum_variant, reason = "a box would cost an allocation for each message")]
pub enum Input {
    /// A message has arrived.
    Message(Message),
    /// Messages to this node were lost.
    Unreachable(u64),
    /// A snapshot to this node has its outcome.
    Snapshot(u64, SnapshotStatus),
}

impl Input {
    /// Calls `step`, `report_unreachable` or `report_snapshot`.
    ///
    /// Unlike `step`, this returns the list of entries of a leader's append to the decoders.
    ///
    /// # Errors
    ///
    /// raft-rs has ignored the message, for example a proposal while there is no leader. The node goes on.
    pub fn apply<S: Storage>(self, node: &mut RawNode<S>) -> raft::Result<()> {
        match self {
            // `step` does exactly this with such a message, but then frees its list.
            Self::Message(mut message) if is_append_of_leader(&message, node) => {
                node.raft.election_elapsed = 0;
                node.raft.handle_append_entries(&message);
                recycle(message.take_entries().into_vec());
            }
            Self::Message(message) if lacks_entry(&message) => {
                return Err(raft::Error::ProposalDropped);
            }
            Self::Message(message) => node.step(message)?,
            Self::Unreachable(peer) => node.report_unreachable(peer),
            Self::Snapshot(peer, status) => node.report_snapshot(peer, status),
        }
        Ok(())
    }
}

fn is_append_of_leader<S: Storage>(message: &Message, node: &RawNode<S>) -> bool {
    let raft = &node.raft;
    message.msg_type == MessageType::MsgAppend
        && raft.state == StateRole::Follower
        && (message.from, message.term) == (raft.leader_id, raft.term)
}

/// Gives a list to the decoders, so that they need not allocate one. Any thread may call this.
///
/// [`Input::apply`] does it for received appends. If you call `step` yourself, pass other lists that you no longer
/// need, such as that of `take_committed_entries`.
pub fn recycle(entries: Vec<Entry>) {
    Message::vec_pool().put(entries);
}

/// The handler of a transport, or of one group in a [`GroupRouter`](raftwire::transport::GroupRouter).
///
/// It accepts snapshots whose data is in their message, up to
/// [128 MiB](raftwire::transport::SnapshotLimits::message_bytes_max). For a separate database, write a handler with its
/// own `save_snapshot`, and pass `message` and `event` on to an inbox.
pub struct Inbox<F>(F);

impl<F: Fn(Input) + Send + Sync + 'static> Inbox<F> {
    /// Creates a handler that calls `deliver` on the transport's thread. It must not block.
    pub const fn new(deliver: F) -> Self {
        Self(deliver)
    }
}

impl<F: Fn(Input) + Send + Sync + 'static> MessageHandler<Message> for Inbox<F> {
    fn message(&self, _: MemberId, message: Message) {
        self.0(Input::Message(message));
    }

    fn save_snapshot(&self, _: MemberId, _: &Message, body: &mut SnapshotReader) -> io::Result<()> {
        refuse_body(body)
    }

    fn event(&self, event: &Event<'_>) {
        self.0(match *event {
            Event::Lost { peer, .. } => Input::Unreachable(peer.0),
            Event::SnapshotWritten { peer, .. } => Input::Snapshot(peer.0, SnapshotStatus::Finish),
            Event::SnapshotLost { peer, .. } => Input::Snapshot(peer.0, SnapshotStatus::Failure),
            _ => return,
        });
    }
}

impl<F> fmt::Debug for Inbox<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inbox").finish_non_exhaustive()
    }
}

/// Sends the messages of `node`, also snapshots. It never blocks.
///
/// If the transport refuses a message, the node learns that the peer is unreachable or that the snapshot has failed.
/// Appends to a follower outside the quorum may be [deferred](TransportConfig::defers_appends).
/// If several successful append responses follow each other, only the last one is sent.
///
/// Entries that are already on their way to a follower are not sent again. If raft-rs sends more appends than the queue
/// holds, raftwire drops the rest, and makes raft-rs send them again when the queue has drained.
/// So `max_size_per_msg` and `max_inflight_msgs` need not fit the size of the queue.
pub fn send<S: Storage>(
    transport: &Transport<Message>,
    node: &mut RawNode<S>,
    messages: impl IntoIterator<Item = Message>,
) {
    let send =
        |burst: &Burst<'_, _>, node: &mut RawNode<S>, message: &mut Message, may_wait: bool| {
            send_one(burst, GroupId(0), node, message, may_wait);
        };
    let is_straggler = |node: &RawNode<S>, follower| __is_straggler!(raft, node, follower);
    send_by_peer(transport, node, messages, Message::head, is_straggler, send);
}

/// Does what [`send`] does, for a node of `group`. The transport needs [`has_groups`](TransportConfig::has_groups).
///
/// Pass the same [burst](Transport::burst) for all groups that are ready, so that their messages leave in one write.
/// Unlike [`send`], this function never delays appends and never skips redundant responses.
pub fn send_in<S: Storage>(
    burst: &Burst<'_, Message>,
    group: GroupId,
    node: &mut RawNode<S>,
    messages: impl IntoIterator<Item = Message>,
) {
    for message in messages {
        send_one(burst, group, node, &message, false);
    }
}

fn send_one<S: Storage>(
    burst: &Burst<'_, Message>,
    group: GroupId,
    node: &mut RawNode<S>,
    message: &Message,
    may_wait: bool,
) {
    let peer = MemberId(message.to);
    if message.msg_type == MessageType::MsgSnapshot {
        let body = SnapshotBody::empty();
        if burst.transport().send_snapshot_in(group, peer, message, body).is_err() {
            node.report_snapshot(peer.0, SnapshotStatus::Failure);
        }
    } else if burst.send_for_raft_rs(group, peer, message, may_wait).is_err() {
        node.report_unreachable(peer.0);
    }
}
