//! Many messages that leave together.

use super::SendError;
use super::peers::Peers;
use super::send::Sending;
use crate::raftpb::RaftMessage;
use crate::{GroupId, MemberId};
use std::fmt;
use std::marker::PhantomData;

/// Queues messages, and wakes the writers once, when it is dropped. See [`Transport::burst`](super::Transport::burst).
pub struct Burst<'a, M> {
    pub(super) peers: &'a Peers,
    pub(super) messages: PhantomData<fn(&M)>,
}

impl<M: RaftMessage> Burst<'_, M> {
    /// Does what [`Transport::send_in`](super::Transport::send_in) does, but does not wake the writer.
    ///
    /// # Errors
    ///
    /// The message was not queued.
    #[inline]
    pub fn send_in(&self, group: GroupId, peer: MemberId, message: &M) -> Result<(), SendError> {
        self.peers.send(peer, message, Sending { group, wakes: false })
    }
}

impl<M> Drop for Burst<'_, M> {
    fn drop(&mut self) {
        self.peers.wake_writers();
    }
}

impl<M> fmt::Debug for Burst<'_, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Burst").finish_non_exhaustive()
    }
}
