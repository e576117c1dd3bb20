//! Moves the messages that wait in the pipeline to a stream that has opened.
//!
//! The pipeline posts one message in each round trip. So the burst that wakes a resting peer, or the proposals of a short
//! outage, would take seconds there. Later messages would have to wait as long, or overtake them.

use super::Peer;
use super::routing::ConnectionKind;
use crate::raftpb::{EncodedMessage, RaftMessage};
use crate::transport::send::batch::After;
use crate::transport::send::{PipelineLane, SendQueue, Sending};
use crate::transport::{MessageClass, StreamKind};
use std::sync::MutexGuard;

impl Peer {
    /// Call this when the `message` stream to the peer has opened.
    pub(crate) fn move_backlog<M: RaftMessage>(&self) {
        for lane in PipelineLane::ALL {
            self.move_lane::<M>(lane, &self.last_connections[lane as usize].lock());
        }
    }

    /// Moves the waiting messages of one lane. The caller holds the lock of its `LastConnection`, so no new message overtakes them.
    pub(super) fn move_lane<M: RaftMessage>(
        &self,
        lane: PipelineLane,
        _: &MutexGuard<'_, ConnectionKind>,
    ) {
        let (posts, stream) = (self.pipeline(lane), self.queue(StreamKind::Message));
        // Raft repeats appends by itself. In etcd's dialects no peer rests, and a lane has few other messages.
        let is_wanted = match lane {
            PipelineLane::Append => false,
            PipelineLane::Proposal => true,
            PipelineLane::Control => self.has_dialect,
        };
        if !is_wanted || !stream.is_open() {
            return;
        }
        for (number, mut batch) in posts.take_waiting().into_iter().enumerate() {
            let is_moved = batch.take_request().is_some_and(|(group, class, body)| {
                let Some(message) = EncodedMessage::from_bytes(body, self.dialect).decode::<M>()
                else {
                    return false;
                };
                // The limits of the pipeline hold for these messages.
                let sending = Sending { ignores_limits: true, ..Sending::of(group) };
                let after = if number == 0 { self.after(posts, class) } else { None };
                // The stream may have ended again.
                let sent = stream.lock().push(&message, class, sending, after);
                sent.or_else(|_| posts.send(&message, class, sending)).is_ok()
            });
            if !is_moved {
                posts.count_lost(&batch);
            }
        }
    }

    /// Returns what a message must wait for: the messages that are still in the queue `earlier`.
    pub(super) fn after(&self, earlier: &SendQueue, class: MessageClass) -> Option<After> {
        // Clients' writes wait without a limit, because raft does not restore their order.
        // In etcd's dialects, a proposal may overtake a small request that hangs, as in etcd.
        // It waits for a large request, because that probably needs the time for its transfer.
        let is_slow = || earlier.level().bytes >= self.large_bytes;
        let needs_order = class == MessageClass::Other
            || (class == MessageClass::Proposal && (self.has_dialect || is_slow()));
        earlier.flush().map(|flushed| After::new(flushed, !needs_order))
    }
}
