//! Many messages that leave together.
//!
//! A burst holds no message. Each one goes into its queue in `send` at once.

use crate::raftpb::{MessageType, RaftMessage};
use crate::transport::send::Sending;
use crate::transport::{MessageClass, SendError, StreamKind, Transport};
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

    /// Sends a message of raft-rs, without entries that are already on their way. With `may_wait`, an append may be delayed.
    #[doc(hidden)]
    pub fn send_for_raft_rs(
        &self,
        group: GroupId,
        to: MemberId,
        message: &M,
        may_wait: bool,
    ) -> Result<(), SendError> {
        let peer = || self.transport.peers.receiver(to).ok_or(SendError::UnknownPeer);
        match message.head().message_type {
            MessageType::APP => {
                let peer = peer()?;
                self.transport.peers.wake(&peer);
                let is_deferred =
                    may_wait && peer.may_defer() && peer.queue(StreamKind::MsgApp).defer(message);
                let sending = Sending { wakes: false, is_deferred, ..Sending::of(group) };
                let sent = peer.repeats.send(&peer, message, sending);
                return sent
                    .inspect_err(|error| peer.drops.refused(to, MessageClass::Append, *error));
            }
            MessageType::HEARTBEAT => peer()?.repeats.expect(),
            _ => {}
        }
        self.send_in(group, to, message)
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
