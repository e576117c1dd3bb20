//! Sends the messages of a burst to one peer, and keeps the queue locked from one message to the next.

use super::Peer;
use super::peers::Peers;
use crate::raftpb::RaftMessage;
use crate::transport::send::{LockedQueue, PipelineLane, Sending};
use crate::transport::{MessageClass, QueueLevel, SendError, StreamKind};
use std::fmt;
use std::sync::{Arc, Weak};

/// Gives a sender access to the queues of one peer. An outlet locks at most one queue at a time, so outlets cannot deadlock.
pub struct Outlet<'a> {
    peers: &'a Peers,
    peer: &'a Arc<Peer>,
    held: Option<LockedQueue<'a>>,
}

/// The connection that carries the appends to a peer, with its number. Appends queued for an earlier connection may be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "only the adapters see it")]
pub enum AppendWay {
    /// The `msgapp` stream.
    Stream(u64),
    /// One request for each append.
    Pipeline(u64),
}

/// Identifies one instance of a peer. If the peer is forgotten and added again, its connection numbers restart at 1.
#[derive(Debug)]
pub struct PeerLifetime(Weak<Peer>);

impl PeerLifetime {
    /// Returns whether the transport has forgotten the peer.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.0.strong_count() == 0
    }

    /// Returns whether `outlet` leads to this peer.
    #[must_use]
    pub fn has(&self, outlet: &Outlet<'_>) -> bool {
        std::ptr::eq(self.0.as_ptr(), Arc::as_ptr(outlet.peer))
    }
}

impl<'a> Outlet<'a> {
    #[inline]
    pub(crate) const fn new(peers: &'a Peers, peer: &'a Arc<Peer>) -> Self {
        Self { peers, peer, held: None }
    }

    /// Queues a message.
    ///
    /// # Errors
    ///
    /// The message was not queued. Call [`count_refusal`](Self::count_refusal), unless you send something in its place.
    #[inline]
    pub fn send<M: RaftMessage>(&mut self, message: &M, sending: Sending) -> Result<(), SendError> {
        let class = MessageClass::of(message.head().message_type);
        self.peer.send(&mut self.held, message, class, sending).or_else(|error| {
            self.unlock();
            self.peers.send_again(self.peer, error, message, sending)
        })
    }

    /// Counts a message that was not queued, for the metrics and the log.
    #[cold]
    pub fn count_refusal(&mut self, class: MessageClass, error: SendError) {
        self.unlock();
        self.peer.drops.refused(self.peer.id, class, error);
    }

    /// Unlocks the queue that the last `send` has locked.
    #[inline]
    pub fn unlock(&mut self) {
        self.held = None;
    }

    /// Returns a handle that distinguishes this peer from an earlier or later peer with the same id.
    #[must_use]
    pub fn lifetime(&self) -> PeerLifetime {
        PeerLifetime(Arc::downgrade(self.peer))
    }

    /// Returns whether an append to a straggler may be [deferred](Sending::is_deferred).
    pub fn may_defer<M: RaftMessage>(&mut self, append: &M) -> bool {
        let queue = self.peer.queue(StreamKind::MsgApp);
        self.peer.may_defer() && queue.lock_in(&mut self.held).defer(append)
    }

    /// Returns the connection that the next append takes. A resting peer wakes up first.
    #[inline]
    pub fn append_way(&mut self) -> Option<AppendWay> {
        if self.peer.is_resting() {
            self.unlock();
            self.peers.wake(self.peer);
        }
        let stream = self.peer.queue(StreamKind::MsgApp).connection().map(AppendWay::Stream);
        let posts = self.peer.pipeline(PipelineLane::Append);
        stream.or_else(|| posts.connection().map(AppendWay::Pipeline))
    }

    /// Drops the appends that wait to be posted, if `is_too_much` returns true for their queue. They count as lost.
    pub fn drop_posted_appends(&mut self, is_too_much: impl FnOnce(QueueLevel) -> bool) {
        self.unlock();
        let posts = self.peer.pipeline(PipelineLane::Append);
        if is_too_much(posts.level()) {
            posts.end_moved();
        }
    }

    /// Returns how many messages have come from the peer, without the appends on its `msgapp` stream.
    #[must_use]
    pub fn received(&self) -> u64 {
        let streamed = self.peer.counters(StreamKind::Message).received_count();
        streamed + self.peer.pipeline_counters.received_count()
    }
}

impl fmt::Debug for Outlet<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outlet").field("peer", &self.peer.id).finish_non_exhaustive()
    }
}
