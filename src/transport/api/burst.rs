//! Many messages that leave together.
//!
//! A burst holds no message. Each one goes into its queue in `send` at once.

use crate::raftpb::RaftMessage;
use crate::transport::send::Sending;
use crate::transport::{MessageClass, SendError, Transport};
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
