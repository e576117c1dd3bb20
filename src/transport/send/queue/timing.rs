//! Decides when a batch is written: directly by the sender, or after a short delay.
//!
//! `direct.rs` explains direct writes, and `deferral.rs` explains the delay.

use super::{BULK, Connection, Direct, Lane, SendQueue, URGENT};
use crate::raftpb::RaftMessage;
use crate::transport::QueueLevel;
use crate::transport::report::message_class::payload_bytes;
use std::io::ErrorKind::{Interrupted, WouldBlock};
use std::task::Waker;
use tokio::runtime::Handle;
use tokio::time::Instant;

/// Deferral ends when the queue holds this many bytes. A larger batch would save little CPU time.
const DEFERRED_BYTES_MAX: usize = 128 << 10;

/// The largest batch that a sender outside a tokio runtime writes directly. The writer task writes larger ones in parallel.
const FOREIGN_BYTES_MAX: usize = 64 << 10;

impl SendQueue {
    /// Returns whether an append to a straggler may be delayed. The caller must still send the append.
    pub(crate) fn defer<M: RaftMessage>(&self, append: &M) -> bool {
        let (head, count, now) = (append.head(), append.entries().len(), Instant::now());
        let entry_bytes = payload_bytes(append) / count.max(1);
        let mut state = self.state();
        let QueueLevel { messages, bytes } = state.lanes[URGENT].level + state.lanes[BULK].level;
        let Some(Connection { commits, deferral, .. }) = &mut state.connection else {
            return false;
        };
        commits.record(now, head.index.saturating_add(count as u64), head.commit);
        // Only an append with entries starts a deferral. Do not defer if other groups would wait, or the queue could fill up.
        (deferral.is_on() || (count > 0 && (messages == 0 || !self.has_groups)))
            && messages < self.limits.messages_max / 4
            && bytes < DEFERRED_BYTES_MAX.min(self.limits.bytes_max / 4)
            && deferral.begin(now, commits, entry_bytes)
    }

    /// Lets senders write to connection `number` themselves.
    pub(crate) fn set_direct(&self, number: u64, direct: Option<Direct>) {
        if let Some(connection) = self.state().connection.as_mut().filter(|it| it.number == number)
        {
            connection.direct = direct;
        }
    }
}

impl Connection {
    /// Runs after a send or a burst, and may write directly. If the writer is idle, marks it busy and returns its waker.
    #[inline]
    pub(super) fn hand_over(&mut self, lanes: &mut [Lane; 2]) -> Option<Waker> {
        let was_idle = std::mem::take(&mut self.is_idle);
        if self.direct.as_mut().is_some_and(|direct| direct.record_send(was_idle)) {
            self.write_directly(lanes);
        }
        if was_idle { self.waker.clone() } else { None }
    }

    /// Writes the queued batch if it is the only one. A batch that is deferred, or must follow other messages, stays queued.
    #[inline(never)]
    fn write_directly(&mut self, lanes: &mut [Lane; 2]) {
        // This byte count includes a link heartbeat that is being written. A direct write must not interrupt that heartbeat.
        let bytes = lanes[URGENT].level.bytes + lanes[BULK].level.bytes;
        let batches = &mut lanes[URGENT].batches;
        if batches.front().is_some_and(|batch| batch.bytes() == bytes && batch.after.is_none())
            && !self.deferral.is_on()
            && (bytes <= FOREIGN_BYTES_MAX || Handle::try_current().is_ok())
            && let Some(direct) = &mut self.direct
            && let Some(mut batch) = batches.pop_front()
        {
            batch.seal();
            batch.written = match direct.write(batch.buffer()) {
                Err(error) if matches!(error.kind(), WouldBlock | Interrupted) => None,
                result => Some(result),
            };
            self.begun = Some(batch);
        }
    }
}
