//! Proposals that wait until the handler is ready for them, while other messages are delivered.
//!
//! A raft without a leader may accept no proposals for seconds. Heartbeats and votes must not wait for that.
//!
//! `delivery.rs` asks the handler. `held_groups.rs` does the same for a transport with groups.

use std::collections::VecDeque;

/// How many proposals of a stream may wait. This is etcd's limit.
const MESSAGES_MAX: usize = 4096;

/// The limit for waiting proposals, in bytes. It leaves room in the pool's budget for other streams. etcd has no such limit.
const BYTES_MAX: u64 = 16 << 20;

/// The waiting proposals of one stream, in the order in which they arrived.
pub(super) struct HeldProposals<M> {
    /// The messages and the lengths of their frames.
    messages: VecDeque<(M, u64)>,
    bytes: u64,
}

impl<M> HeldProposals<M> {
    pub(super) const fn new() -> Self {
        Self { messages: VecDeque::new(), bytes: 0 }
    }

    #[inline]
    pub(super) fn len(&self) -> usize {
        self.messages.len()
    }

    /// Adds a proposal. Returns `false` if it was dropped because too many wait.
    ///
    /// A proposal that exceeds the limit by itself is accepted if none waits.
    pub(super) fn push(&mut self, message: M, bytes: u64) -> bool {
        let is_full = self.len() >= MESSAGES_MAX || self.bytes + bytes > BYTES_MAX;
        if is_full && self.len() > 0 {
            return false;
        }
        self.messages.push_back((message, bytes));
        self.bytes += bytes;
        true
    }

    pub(super) fn pop(&mut self) -> Option<M> {
        let (message, bytes) = self.messages.pop_front()?;
        self.bytes -= bytes;
        Some(message)
    }
}
