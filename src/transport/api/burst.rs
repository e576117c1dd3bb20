//! Many messages that leave together.
//!
//! A burst holds no message. Each one goes into its queue in `send` at once.

use crate::raftpb::RaftMessage;
use crate::transport::send::Sending;
use crate::transport::{SendError, StreamKind, Transport};
use crate::{GroupId, MemberId};
use std::fmt;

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
        self.transport.peers.send(peer, message, Sending { wakes: false, ..Sending::of(group) })
    }

    /// Sends an append in group 0 to a follower that has not acknowledged all committed entries. The append may be delayed.
    #[doc(hidden)]
    pub fn send_to_straggler(&self, peer: MemberId, message: &M) -> Result<(), SendError> {
        let peers = &self.transport.peers;
        let is_deferred = peers
            .find(peer)
            .is_some_and(|peer| peer.may_defer() && peer.queue(StreamKind::MsgApp).defer(message));
        peers.send(peer, message, Sending { group: GroupId(0), wakes: false, is_deferred })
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
