//! Adds messages to a send queue. A sender can lock the queue once, and then add many messages.

use super::{BULK, Lane, QueueState, SendQueue, Sending, URGENT, recycle};
use crate::GroupId;
use crate::error::EncodeErrorKind;
use crate::raftpb::RaftMessage;
use crate::transport::report::message_class::payload_bytes;
use crate::transport::send::Encoder;
use crate::transport::send::batch::{After, BATCH_BYTES_MAX, BULK_BYTES_MAX};
use crate::transport::{MessageClass, QueueLevel, SendError};
use std::sync::MutexGuard;
use std::sync::atomic::Ordering;
use std::task::Waker;
use tokio::time::Instant;

/// If a group has queued this many bytes of appends, its next appends wait behind the messages of other groups.
const BUSY_BYTES: usize = BULK_BYTES_MAX;

/// Deferral ends when the queue holds this many bytes. A larger batch would save little CPU time.
const DEFERRED_BYTES_MAX: usize = 128 << 10;

/// A locked send queue. On drop, it unlocks the queue, and then wakes the writer task if necessary.
pub(crate) struct LockedQueue<'a> {
    queue: &'a SendQueue,
    state: MutexGuard<'a, QueueState>,
    /// This field must come after `state`. Then the lock is released before the writer wakes up.
    writer: WakeOnDrop,
}

struct WakeOnDrop(Option<Waker>);

impl Drop for WakeOnDrop {
    #[inline]
    fn drop(&mut self) {
        super::wake(self.0.take());
    }
}

impl SendQueue {
    #[inline]
    pub(crate) fn lock(&self) -> LockedQueue<'_> {
        LockedQueue { queue: self, state: self.state(), writer: WakeOnDrop(None) }
    }

    /// Returns the lock of this queue, and stores it in `held`. If `held` has the lock of another queue, that lock is released first.
    #[inline]
    pub(crate) fn lock_in<'a, 'b>(
        &'a self,
        held: &'b mut Option<LockedQueue<'a>>,
    ) -> &'b mut LockedQueue<'a> {
        if held.as_ref().is_some_and(|it| !std::ptr::eq(it.queue, self)) {
            *held = None;
        }
        held.get_or_insert_with(|| self.lock())
    }
}

impl LockedQueue<'_> {
    /// Encodes `message` into the last batch of its lane. It is not written before the wait `after` is over.
    #[inline]
    pub(crate) fn push<M: RaftMessage>(
        &mut self,
        message: &M,
        class: MessageClass,
        sending: Sending,
        after: Option<After>,
    ) -> Result<(), SendError> {
        if self.state.closed.is_some() {
            return Err(SendError::Stopped);
        }
        let (lane, has_room) = self.lane_for(class, sending.group);
        if !has_room && !sending.ignores_limits {
            return Err(SendError::QueueFull);
        }
        let Lane { batches, level, .. } = &self.state.lanes[lane];
        let (was_empty, is_behind) = (level.messages == 0, batches.len() > 1);
        if after.is_some() || batches.back().is_none_or(|batch| batch.is_full()) {
            self.start_batch(lane, after)?;
        }
        if let Err(error) = self.encode(lane, is_behind, message, class, sending) {
            return Err(self.refuse(lane, message, error));
        }
        // A deferred message need not wake the writer if the lane has earlier messages. Those have already woken it.
        if was_empty || !sending.is_deferred {
            self.announce(sending);
        }
        Ok(())
    }

    /// Returns the lane of a message, and whether that lane has room.
    #[inline]
    fn lane_for(&self, class: MessageClass, group: GroupId) -> (usize, bool) {
        let (SendQueue { limits, has_bulk_lane, has_groups, .. }, lanes) =
            (self.queue, &self.state.lanes);
        let mut lane = if *has_bulk_lane && class.is_bulk() { BULK } else { URGENT };
        if !has_groups {
            let QueueLevel { messages, bytes } = lanes[lane].level;
            return (lane, messages < limits.messages_max && bytes < limits.bytes_max);
        }
        let mut share = lanes[lane].shares.of(group);
        if !has_bulk_lane {
            // To keep its order, a group returns to the urgent lane only when none of its messages wait in the other lane.
            let bulk_share = lanes[BULK].shares.of(group);
            if share.bytes >= BUSY_BYTES || bulk_share.messages > 0 {
                (lane, share) = (BULK, bulk_share);
            }
        }
        (lane, share.has_room(lanes[lane].level, limits))
    }

    /// Starts a new batch in the lane. Fails with `NoStream` if the queue has no connection.
    #[inline]
    fn start_batch(&mut self, lane: usize, after: Option<After>) -> Result<(), SendError> {
        let state = &mut *self.state;
        let connection = state.connection.as_ref().ok_or(SendError::NoStream)?;
        let mut batch = state.spare.pop().unwrap_or_default();
        state.spare_min = state.spare_min.min(state.spare.len());
        let bytes_max = match connection.encoder {
            // Each HTTP request gets its own batch. If etcd reads two requests at once, it waits up to 5 s for
            // more bytes before it handles the second request.
            Encoder::Request(_) => 1,
            _ if lane == BULK => BULK_BYTES_MAX,
            _ => BATCH_BYTES_MAX,
        };
        batch.start(connection.format, bytes_max);
        batch.after = after;
        state.lanes[lane].batches.push_back(batch);
        state.lanes[lane].started += 1;
        Ok(())
    }

    /// Adds the frame to the last batch of the lane, and counts it. After an error, the batch is unchanged.
    #[inline]
    fn encode<M: RaftMessage>(
        &mut self,
        lane_index: usize,
        is_behind: bool,
        message: &M,
        class: MessageClass,
        Sending { group, ignores_limits, .. }: Sending,
    ) -> Result<(), SendError> {
        let (queue, QueueState { connection, lanes, .. }) = (self.queue, &mut *self.state);
        let urgent_started = lanes[URGENT].started;
        let Lane { batches, level, shares, .. } = &mut lanes[lane_index];
        let (Some(connection), Some(batch)) = (connection, batches.back_mut()) else {
            return Err(SendError::NoStream);
        };
        let encoder = &mut connection.encoder;
        let (mark, encoder_state) = (batch.mark(), encoder.state());
        let bytes = batch.put(is_behind, |buffer| encoder.encode(group, message, buffer));
        let bytes = bytes.map_err(SendError::Encode)?;
        // A message that exceeds the limit by itself is accepted if the lane is empty.
        if level.bytes + bytes > queue.limits.bytes_max && level.messages > 0 && !ignores_limits {
            batch.rollback(mark);
            encoder.restore(encoder_state);
            return Err(SendError::QueueFull);
        }
        batch.commit(class, bytes);
        level.messages += 1;
        level.bytes += bytes;
        if queue.has_groups || matches!(encoder, Encoder::Request(_)) {
            batch.groups.push((group, class));
        }
        if queue.has_groups && (lane_index == BULK || level.bytes > queue.unshared_bytes) {
            shares.add(group, bytes);
            batch.shares.push((group, bytes));
            if lane_index == BULK && !queue.has_bulk_lane {
                batch.urgent_before = urgent_started;
            }
        }
        Ok(())
    }

    /// Removes the empty batch that a refused message may have left. Returns the error that `push` reports.
    #[cold]
    fn refuse<M: RaftMessage>(&mut self, lane: usize, message: &M, error: SendError) -> SendError {
        let state = &mut *self.state;
        // An empty chunk would end the HTTP body.
        if let Some(batch) = state.lanes[lane].batches.pop_back_if(|batch| batch.bytes() == 0) {
            state.lanes[lane].started -= 1;
            recycle(&mut state.spare, batch);
        }
        if let SendError::Encode(error) = &error
            && let EncodeErrorKind::NotCarried { stream_term } = error.kind
        {
            // A stream of etcd 2 ends with its term. The message takes another way.
            if message.head().term > stream_term {
                self.writer.0 = self.queue.detach(state).or_else(|| self.writer.0.take());
            }
            return SendError::NoStream;
        }
        error
    }

    /// Schedules the writer's wake-up: when the queue is unlocked, or when the burst ends.
    #[inline]
    fn announce(&mut self, Sending { wakes, is_deferred, .. }: Sending) {
        let Some(connection) = &mut self.state.connection else { return };
        if !is_deferred {
            connection.deferral.cancel();
        }
        if !wakes {
            self.queue.owes_wake.store(true, Ordering::Relaxed);
        } else if let Some(waker) = connection.idle_writer() {
            self.writer.0 = Some(waker);
        }
    }

    /// Returns whether an append to a straggler may be delayed. The caller must still send the append.
    pub(crate) fn defer<M: RaftMessage>(&mut self, append: &M) -> bool {
        let (head, count, now) = (append.head(), append.entries().len(), Instant::now());
        let entry_bytes = payload_bytes(append) / count.max(1);
        let (limits, QueueState { connection, lanes, .. }) = (self.queue.limits, &mut *self.state);
        let QueueLevel { messages, bytes } = lanes[URGENT].level + lanes[BULK].level;
        let Some(super::AttachedConnection { commits, deferral, .. }) = connection else {
            return false;
        };
        commits.record(now, head.index.saturating_add(count as u64), head.commit);
        // Only an append with entries starts a deferral. Do not defer if other groups would wait, or the queue could fill up.
        (deferral.is_on() || (count > 0 && (messages == 0 || !self.queue.has_groups)))
            && messages < limits.messages_max / 4
            && bytes < DEFERRED_BYTES_MAX.min(limits.bytes_max / 4)
            && deferral.begin(now, commits, entry_bytes)
    }
}
