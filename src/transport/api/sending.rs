//! The methods that send messages and snapshots.

use crate::raftpb::RaftMessage;
use crate::transport::send::Sending;
use crate::transport::settings::config::SNAPSHOT_RATE_MIN;
use crate::transport::snapshots::send::SnapshotRequest;
use crate::transport::{
    MessageClass, SendError, SentSnapshot, SnapshotBody, StreamKind, Transport, TransportError,
    TransportMessage,
};
use crate::{GroupId, MemberId};
use std::fmt;

impl<M: RaftMessage> Transport<M> {
    /// Queues `message` for the member in its `to` field.
    ///
    /// This never blocks and never calls the [handler](crate::transport::MessageHandler). It allocates nothing once the queues have
    /// reached their usual size. The message is encoded at once and may be dropped afterwards. Payloads of
    /// 1 KiB and more may be kept by reference until they are written.
    ///
    /// # Errors
    ///
    /// The message was not queued. The handler receives no event for it. If a queued message is lost later,
    /// the handler receives [`Event::Lost`](crate::transport::Event::Lost) instead. In both cases, tell your raft that
    /// the peer is unreachable.
    ///
    /// # When the message is written
    ///
    /// The message is written when the writer task of its stream runs next. Before blocking the thread, for
    /// example for an fsync, yield once so that the writers run.
    ///
    /// On a runtime with one thread, such as that of [`Driver`](crate::transport::Driver), yielding once is enough: a
    /// task that wakes itself and returns `Pending` runs again after all writers that it woke. By then each
    /// writer has passed up to four batches to its socket. A full batch has 1 MiB, or 256 KiB for large
    /// messages on the `message` stream. If the socket has no room, it accepts the rest later.
    ///
    /// Yielding once is not enough on a runtime with several threads, in the future passed to `block_on`,
    /// and for a writer that was woken by `send` on another thread.
    #[inline]
    pub fn send(&self, message: &M) -> Result<(), SendError> {
        self.send_in(GroupId(0), message.head().to, message)
    }

    /// Queues a message of `group` for `peer`. Any group but 0 needs [`has_groups`](crate::transport::TransportConfig::has_groups).
    ///
    /// A group needs no registration, and costs the transport nothing while it has no queued message. Each group keeps
    /// its order and gets [a share of the queue](crate::transport::QueueLimits). With groups, `from` and `to` in the message may be
    /// any ids but 0, such as those of replicas. All else is as for [`send`](Self::send).
    ///
    /// # Errors
    ///
    /// The message was not queued.
    #[inline]
    pub fn send_in(&self, group: GroupId, peer: MemberId, message: &M) -> Result<(), SendError> {
        self.peers.send(peer, message, Sending::of(group))
    }

    /// Begins to send many messages that should leave in one write, such as the heartbeats of all groups.
    ///
    /// The writers are woken when the burst is dropped. It holds no lock, and delays no other message. If another
    /// message wakes a writer earlier, the messages so far leave with it.
    ///
    /// A task on a runtime with one thread needs no burst, because the writers run only once it yields.
    #[must_use]
    pub const fn burst(&self) -> Burst<'_, M> {
        Burst { transport: self }
    }
}

impl<M: TransportMessage> Transport<M> {
    /// Sends a `MsgSnap` and then `body`, the database that belongs to it.
    ///
    /// This never blocks. The body is read while it is sent, and never held in memory as a whole. Each accepted
    /// snapshot has exactly one outcome:
    ///
    /// - [`SnapshotWritten`](crate::transport::Event::SnapshotWritten): the peer has saved it, and its raft has the
    ///   message.
    /// - [`SnapshotLost`](crate::transport::Event::SnapshotLost): anything else. [`NotPosted`](crate::transport::Event::NotPosted)
    ///   tells the reason. [`stop`](Self::stop) and [`remove_peer`](Self::remove_peer) cancel the request.
    ///
    /// # Errors
    ///
    /// The snapshot is not sent, and the handler receives no event for it.
    pub fn send_snapshot(&self, message: &M, body: SnapshotBody) -> Result<(), SendError> {
        self.send_snapshot_in(GroupId(0), message.head().to, message, body).map(drop)
    }

    /// Sends a snapshot of `group` to `peer`, as [`send_snapshot`](Self::send_snapshot) does. Without groups, pass
    /// group 0.
    ///
    /// The result can cancel this snapshot, and wait for its outcome. Dropping the result cancels nothing.
    ///
    /// # Errors
    ///
    /// The snapshot is not sent, and the handler receives no event for it.
    pub fn send_snapshot_in(
        &self,
        group: GroupId,
        peer: MemberId,
        message: &M,
        body: SnapshotBody,
    ) -> Result<SentSnapshot, SendError> {
        let peer = self.peers.destination(peer)?;
        let (request, sent) = SnapshotRequest::new(peer, group, message, body, &self.config)?;
        match self.tasks.spawn_unlocked(|context| request.run(context)) {
            Ok(()) => Ok(sent),
            Err(TransportError::NotStarted) => Err(SendError::NoStream),
            _ => Err(SendError::Stopped),
        }
    }

    /// Returns how many bytes all snapshots together may send in a second, or `None` if there is no limit.
    #[must_use]
    pub fn snapshot_rate(&self) -> Option<u64> {
        self.pacer.rate()
    }

    /// Replaces the limit of [`SnapshotLimits::bytes_per_second`](crate::transport::SnapshotLimits::bytes_per_second). A limit
    /// below 64 KiB counts as 64 KiB.
    ///
    /// It also holds for the snapshots on their way, except for files that the kernel already copies to a socket.
    pub fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        self.pacer.set_rate(bytes_per_second.map(|rate| rate.max(SNAPSHOT_RATE_MIN)));
    }

    /// Waits until all messages that were queued before the call are written or lost.
    ///
    /// A message is written once the socket has accepted it. The peer may not have received it yet. A peer
    /// that accepts nothing delays this call by up to the [write timeout](crate::transport::Timeouts::write).
    /// With groups or another dialect of raftwire, it also waits while the peer's handler holds messages back. So give it a timeout.
    pub async fn flush(&self) {
        let mut peers = self.peers.receivers();
        let flushes: Vec<_> = peers.iter().flat_map(|peer| peer.flush()).collect();
        // Meanwhile, the messages of a pipeline may move to a stream. `moved` is lazy, so it sees them there.
        peers.retain(|peer| peer.pipeline_level().messages > 0);
        let moved = peers.iter().filter_map(|peer| peer.queue(StreamKind::Message).flush());
        for flush in flushes.into_iter().chain(moved) {
            // The queue drops the sender without using it. So the result is always an error.
            let _ = flush.await;
        }
    }
}

/// Queues messages, and wakes the writers once, when it is dropped. See [`Transport::burst`].
pub struct Burst<'a, M> {
    pub(crate) transport: &'a Transport<M>,
}

impl<M: RaftMessage> Burst<'_, M> {
    /// Does what [`Transport::send_in`] does, but does not wake the writer.
    ///
    /// # Errors
    ///
    /// The message was not queued.
    #[inline]
    pub fn send_in(&self, group: GroupId, peer: MemberId, message: &M) -> Result<(), SendError> {
        self.transport.peers.send(peer, message, Sending::in_burst(group))
    }

    /// Does what [`send_in`](Self::send_in) does for each message, with one look-up of the peer.
    ///
    /// Consecutive messages of the same [class](crate::transport::MessageClass) are queued under one lock. The writer task
    /// waits for that lock, so pass at most a few hundred messages at a time.
    ///
    /// # Errors
    ///
    /// Returns the position and the error of each message that was not queued. All others are queued.
    pub fn send_all(
        &self,
        peer: MemberId,
        messages: &[(GroupId, M)],
    ) -> Result<(), Vec<(usize, SendError)>> {
        let refused = self.with_outlet(peer, |outlet| {
            let refusal = |(at, (group, message)): (usize, &(GroupId, M))| {
                let error = outlet.send(message, Sending::in_burst(*group)).err()?;
                outlet.count_refusal(MessageClass::of(message.head().message_type), error);
                Some((at, error))
            };
            Vec::from_iter(messages.iter().enumerate().filter_map(refusal))
        });
        let unknown = || (0..messages.len()).map(|at| (at, SendError::UnknownPeer)).collect();
        let refused = refused.unwrap_or_else(unknown);
        if refused.is_empty() { Ok(()) } else { Err(refused) }
    }

    /// Returns the transport of this burst.
    #[must_use]
    pub const fn transport(&self) -> &Transport<M> {
        self.transport
    }
}

impl<M> Drop for Burst<'_, M> {
    fn drop(&mut self) {
        self.transport.peers.wake_writers();
    }
}

impl<M> fmt::Debug for Burst<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Burst").finish_non_exhaustive()
    }
}
