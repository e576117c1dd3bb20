//! The trait that the embedder implements to receive messages and events.
//!
//! `streams/delivery.rs` and `pipeline/delivery.rs` call it. `group_router.rs` implements it for many groups.

use crate::raftpb::RaftMessage;
use crate::transport::{Event, MessageClass, SnapshotReader};
use crate::{GroupId, MemberId};
use std::io;
use std::task::{Context, Poll};
use tokio::sync::watch;

/// A message type that a transport can carry: messages and entries may move between threads.
pub trait TransportMessage: RaftMessage<Entry: Send> + Send + 'static {}

impl<M: RaftMessage<Entry: Send> + Send + 'static> TransportMessage for M {}

/// Receives messages and events from a [`Transport`](crate::transport::Transport).
///
/// A closure `Fn(MemberId, M)` is a handler that ignores all events.
///
/// All methods run on the transport's tasks, never within [`send`](crate::transport::Transport::send). So they may call
/// `send`, and may take locks that the embedder holds while it sends. They must not block, because all
/// streams share the thread. Put messages into a queue if handling them takes long, and return `Pending` from
/// [`poll_ready`](Self::poll_ready) when the queue is full.
///
/// A handler that holds its `Transport` forms a reference cycle.
/// [`Transport::stop`](crate::transport::Transport::stop) breaks it.
///
/// # Panics
///
/// A panic in `message` or `poll_ready` loses the message and ends the stream with
/// [`Panicked`](crate::transport::ConnectionError::Panicked). The transport then reconnects. A panic in `event` is ignored.
pub trait MessageHandler<M>: Send + Sync + 'static {
    /// Handles a message from the peer `from`.
    ///
    /// Each stream keeps the order in which messages were sent. The two streams of a peer are independent.
    /// With [`is_duplex`](crate::transport::TransportConfig::is_duplex), the answers to appends are a third stream.
    ///
    /// The message is addressed to this member, and local message types are never delivered. The message's
    /// own `from` field is not checked. It differs from `from` in a forwarded proposal. On a runtime with
    /// several threads, a few messages may arrive after the peer was removed.
    fn message(&self, from: MemberId, message: M);

    /// Handles a message of `group`, if the transport [has groups](crate::transport::TransportConfig::has_groups).
    ///
    /// By default the messages of group 0 go to [`message`](Self::message), and the others are ignored.
    /// [`GroupRouter`](crate::transport::GroupRouter) passes each message to a handler for its group.
    ///
    /// Neither `from` nor `to` in the message is checked, because a group may have ids of its own.
    fn group_message(&self, from: MemberId, group: GroupId, message: M) {
        if group == GroupId(0) {
            self.message(from, message);
        }
    }

    /// Returns whether the streams of a transport with groups call [`batch`](Self::batch). False by default.
    ///
    /// A stream then asks [`poll_ready`](Self::poll_ready) once for each batch, and never [`poll_group_ready`](Self::poll_group_ready).
    /// Snapshots and posted messages still arrive one by one, in [`group_message`](Self::group_message).
    fn takes_batches(&self) -> bool {
        false
    }

    /// Handles the messages that one read has brought, each with its group. There are 1 to 1024 of them, in the order of the stream.
    ///
    /// To pass them to another thread, swap the list for an empty one. The transport drops the messages that remain in it.
    /// By default each message goes to [`group_message`](Self::group_message).
    fn batch(&self, from: MemberId, messages: &mut Vec<(GroupId, M)>) {
        messages.drain(..).for_each(|(group, message)| self.group_message(from, group, message));
    }

    /// Saves the database of a received snapshot. By default, snapshots are refused.
    ///
    /// After `Ok`, the transport passes `snapshot`, which is a `MsgSnap`, to [`message`](Self::message). So the
    /// database is there when raft applies the snapshot. After an error, or if the database is incomplete,
    /// the peer learns that the snapshot has failed.
    ///
    /// This method runs on its own thread and may block, unless [`uses_threads`](crate::transport::SnapshotLimits::uses_threads) is off.
    /// The transport may call it for several snapshots at the same time, even if they come from the same peer.
    ///
    /// ```
    /// # use raftwire::MemberId;
    /// # use raftwire::raftpb::Message;
    /// # use raftwire::transport::{MessageHandler, SnapshotReader};
    /// # use std::{io, path::PathBuf};
    /// struct Member {
    ///     directory: PathBuf,
    /// }
    ///
    /// impl MessageHandler<Message> for Member {
    ///     fn save_snapshot(
    ///         &self,
    ///         _: MemberId,
    ///         snapshot: &Message,
    ///         database: &mut SnapshotReader,
    ///     ) -> io::Result<()> {
    ///         let index = snapshot.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index);
    ///         database.save(&self.directory.join(format!("{index:016x}.snap.db")))?;
    ///         Ok(())
    ///     }
    ///     # fn message(&self, _: MemberId, _: Message) {}
    /// }
    /// ```
    ///
    /// # Errors
    ///
    /// The error's text is sent to the peer.
    fn save_snapshot(
        &self,
        from: MemberId,
        snapshot: &M,
        database: &mut SnapshotReader,
    ) -> io::Result<()> {
        let _ = (from, snapshot, database);
        Err(io::Error::new(io::ErrorKind::Unsupported, "this member accepts no snapshots"))
    }

    /// Refuses a snapshot of `group` before its first byte, or returns a channel whose closing ends that snapshot.
    #[doc(hidden)]
    fn expect_snapshot(&self, group: GroupId) -> io::Result<Option<watch::Receiver<()>>> {
        let _ = group;
        Ok(None)
    }

    /// Returns whether a message of a banned member proves that it has been added again.
    #[doc(hidden)]
    fn lifts_ban(&self, from: MemberId, group: GroupId, message: &M) -> bool {
        let _ = (from, group, message);
        false
    }

    /// Handles an event of a stream or of sent messages. Does nothing by default.
    fn event(&self, event: &Event<'_>) {
        let _ = event;
    }

    /// Returns `Ready` if the handler can accept another message from `from`. Always ready by default.
    ///
    /// The transport calls this before each message. After `Pending` it stops reading the stream until the
    /// task is woken. The peer can then write until the sockets' buffers are full, and in etcd's dialects ends the stream after
    /// its [write timeout](crate::transport::Timeouts::write). This also holds back heartbeats and votes. To slow a leader
    /// down, use [`poll_append_ready`](Self::poll_append_ready).
    ///
    /// Several tasks may wait for the same peer: one for each stream, and one for each posted message. So the handler
    /// must keep every waker.
    fn poll_ready(&self, from: MemberId, cx: &mut Context<'_>) -> Poll<()> {
        let _ = (from, cx);
        Poll::Ready(())
    }

    /// Returns `Ready` if the handler can accept an append from `from`. Always ready by default.
    ///
    /// Use this if appends may wait, for example for a slow disk. After `Pending` the transport stops reading the
    /// `msgapp` stream, and still delivers heartbeats and all other messages. Appends keep their order.
    ///
    /// If the sockets stay full for the leader's [write timeout](crate::transport::Timeouts::write), it closes that stream and loses
    /// the appends in its queue. Later ones may then overtake those in the old socket, which raft tolerates.
    /// With groups or a dialect that etcd cannot read, the leader waits instead.
    ///
    /// While its `msgapp` stream is closed, etcd sends appends on the `message` stream. Those are dropped after
    /// `Pending`, and [`Event::Dropped`] reports them.
    fn poll_append_ready(&self, from: MemberId, cx: &mut Context<'_>) -> Poll<()> {
        let _ = (from, cx);
        Poll::Ready(())
    }

    /// Returns `Ready` if `group` can accept an append or a proposal, as `class` says. Only a transport with
    /// [groups](crate::transport::TransportConfig::has_groups) calls this.
    ///
    /// By default it asks [`poll_append_ready`](Self::poll_append_ready) or
    /// [`poll_proposal_ready`](Self::poll_proposal_ready).
    ///
    /// After `Pending` the transport copies the appends or proposals of this group and holds them back, in order. It
    /// goes on reading, so other groups and all heartbeats pass. Each stream holds about 4 MiB for a group, and 64 MiB
    /// for all. Further messages are dropped, and so are posted ones and those that wait when the stream ends.
    /// [`Event::Dropped`] reports them.
    fn poll_group_ready(
        &self,
        from: MemberId,
        group: GroupId,
        class: MessageClass,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let _ = group;
        match class {
            MessageClass::Proposal => self.poll_proposal_ready(from, cx),
            _ => self.poll_append_ready(from, cx),
        }
    }

    /// Returns `Ready` if the handler can accept a proposal from `from`. Always ready by default.
    ///
    /// Use this if proposals may wait for long, for example until there is a leader. The transport calls it before
    /// each `MsgProp`, after [`poll_ready`](Self::poll_ready). After `Pending` it holds proposals back, and
    /// delivers other messages. Proposals keep their order.
    ///
    /// Each stream holds up to 4096 proposals and 16 MiB. Further ones are dropped, and so are those that wait when
    /// the stream ends. [`Event::Dropped`] reports them.
    fn poll_proposal_ready(&self, from: MemberId, cx: &mut Context<'_>) -> Poll<()> {
        let _ = (from, cx);
        Poll::Ready(())
    }
}

impl<M, F: Fn(MemberId, M) + Send + Sync + 'static> MessageHandler<M> for F {
    fn message(&self, from: MemberId, message: M) {
        self(from, message);
    }
}
