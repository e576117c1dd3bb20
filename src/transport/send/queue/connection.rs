//! Attaches connections to a send queue, and detaches them.
//!
//! The socket stays with `writer.rs`. The queue knows a connection by its number.

use super::{
    AttachedConnection, BULK, BatchFormat, Close, Encoder, QueueState, SPARE_IDLE, SendQueue,
    Shares, TakenBatch, URGENT, wake,
};
use crate::transport::{ConnectionError, QueueLevel};
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;

impl SendQueue {
    /// Attaches a new connection. The current connection ends.
    ///
    /// Returns the number of the connection, or `None` if the stream is closed.
    pub(crate) fn attach(&self, format: BatchFormat, encoder: Encoder) -> Option<u64> {
        let mut state = self.state();
        if state.closed.is_some() {
            return None;
        }
        let replaced = self.detach(&mut state);
        (state.silent_for, state.has_moved, state.was_idle) = (None, false, false);
        state.connections += 1;
        let number = state.connections;
        let (commits, deferral) = Default::default();
        state.connection = Some(AttachedConnection {
            number,
            encoder,
            format,
            waker: None,
            is_idle: false,
            commits,
            deferral,
        });
        self.attached.store(number, Ordering::Release);
        drop(state);
        wake(replaced);
        Some(number)
    }

    /// Closes the stream for good.
    pub(crate) fn close(&self, close: Close) {
        let mut state = self.state();
        state.closed = Some(close);
        let waker = match close {
            Close::AtOnce => self.detach(&mut state),
            Close::WhenWritten => {
                state.connection.as_ref().and_then(|connection| connection.waker.clone())
            }
        };
        drop(state);
        wake(waker);
    }

    /// Changes the encoder of connection `number`. Messages that are queued already stay as they are.
    pub(crate) fn set_encoder(&self, number: u64, encoder: Encoder) {
        let mut state = self.state();
        if let Some(connection) = state.connection.as_mut().filter(|held| held.number == number) {
            connection.encoder = encoder;
        }
    }

    /// Ends connection `number`. `unwritten` is the batch that its writer had not finished.
    pub(crate) fn end(&self, number: u64, unwritten: Option<TakenBatch>) {
        let mut state = self.state();
        if state.connection.as_ref().is_some_and(|connection| connection.number == number) {
            self.detach(&mut state);
        }
        if let Some(TakenBatch { batch, lane }) = unwritten {
            state.lost.add(&batch);
            state.finish_batch(lane, &batch);
        }
    }

    /// Ends the connection, because nothing arrives from the peer on any stream.
    pub(crate) fn end_silent(&self, timeout: Duration) {
        self.end_with(|state| state.silent_for = Some(timeout));
    }

    /// Ends the connection, because the peer has left the address from which it dialed.
    pub(crate) fn end_moved(&self) {
        self.end_with(|state| state.has_moved = true);
    }

    /// Ends the connection, because it has had no messages for a while.
    pub(crate) fn end_idle(&self) {
        self.end_with(|state| state.was_idle = true);
    }

    fn end_with(&self, record_reason: impl FnOnce(&mut QueueState)) {
        let mut state = self.state();
        record_reason(&mut state);
        let writer = self.detach(&mut state);
        drop(state);
        wake(writer);
    }

    /// Detaches the connection and drops its queued messages. Returns the waker of its writer.
    pub(super) fn detach(&self, state: &mut QueueState) -> Option<Waker> {
        let connection = state.connection.take()?;
        self.attached.store(0, Ordering::Release);
        for lane in [URGENT, BULK] {
            state.lanes[lane].level = QueueLevel::default();
            state.lanes[lane].shares = Shares::default();
            while let Some(batch) = state.lanes[lane].batches.pop_front() {
                state.lost.add(&batch);
                state.finish_batch(lane, &batch);
            }
        }
        // Free most of the memory, because the peer may not come back.
        state.spare.truncate(SPARE_IDLE);
        connection.waker
    }

    /// Returns why connection `number` was detached.
    pub(crate) fn detach_reason(&self, number: u64) -> ConnectionError {
        let state = self.state();
        match state.closed {
            Some(_) => ConnectionError::Stopped,
            None if state.connections > number => ConnectionError::Replaced,
            None if state.was_idle => ConnectionError::Idle,
            None if state.has_moved => ConnectionError::Moved,
            None => state.silent_for.map_or(ConnectionError::Aborted, ConnectionError::ReadTimeout),
        }
    }

    /// Whether the stream is closed for good.
    pub(crate) fn is_closed(&self) -> bool {
        self.state().closed.is_some()
    }

    /// Whether the writer may wait until the socket accepts the end of the HTTP body.
    pub(crate) fn may_wait_for_end(&self) -> bool {
        self.state().closed == Some(Close::WhenWritten)
    }

    /// Returns the number of the attached connection.
    #[inline]
    pub(crate) fn connection(&self) -> Option<u64> {
        Some(self.attached.load(Ordering::Acquire)).filter(|number| *number != 0)
    }

    /// Whether any connection is attached.
    pub(crate) fn is_open(&self) -> bool {
        self.attached.load(Ordering::Acquire) != 0
    }

    /// Whether connection `number` is attached.
    pub(crate) fn is_attached(&self, number: u64) -> bool {
        self.attached.load(Ordering::Acquire) == number
    }
}
