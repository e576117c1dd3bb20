//! The queue of a stream: `send` encodes messages into batches, and the writer takes them.
//!
//! `send` encodes the message at once, while it holds the queue's lock. The message is still in the cache of
//! the calling thread, the caller can drop it afterwards, and the queue knows its exact size.
//!
//! The `message` stream has two lanes, so that a proposal of megabytes does not delay heartbeats. Each
//! lane keeps its order. With groups the `msgapp` stream has two lanes too. A busy group moves to the second one, so
//! that the others pass it.
//!
//! Each connection has its own encoder, and `msgappv2` frames depend on the frames before them. So a queued
//! frame cannot be written to another connection. When a connection ends, its queued frames are dropped and
//! their messages are counted as lost.
//!
//! `writer.rs` writes the batches to the socket. `connection.rs` attaches and detaches connections.
//! `locked.rs` puts the messages in.

mod connection;
mod locked;

pub(crate) use locked::LockedQueue;

use super::batch::{After, BATCH_BYTES_MAX, Batch, BatchFormat};
use super::encoder::Encoder;
use super::losses::Losses;
use super::shares::{Shares, unshared_bytes};
use crate::GroupId;
use crate::raftpb::{Head, RaftMessage};
use crate::transport::send::deferral::{Commits, Deferral};
use crate::transport::{MessageClass, QueueLevel, QueueLimits, SendError};
use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::sleep;

/// How many unused batches a busy stream keeps. Together they hold 32 MiB.
const SPARE_BUSY: usize = 32;

/// How many unused batches an idle or closed stream keeps.
const SPARE_IDLE: usize = 2;

/// How many urgent batches may go before a waiting bulk batch.
///
/// Votes and heartbeats are few. This limit only matters on a link that is too slow even for them.
const URGENT_IN_A_ROW_MAX: u32 = 8;

/// How long a message waits for earlier ones that took another way.
///
/// This keeps the order if both ways work. If the other way hangs, heartbeats must not hang too.
const AFTER_MAX: Duration = Duration::from_secs(1);

/// The lane of small messages, and of the messages on `msgapp`.
const URGENT: usize = 0;
/// The lane of messages that may be large, and of the appends of busy groups.
const BULK: usize = 1;

/// A batch moves five times for each write. In a box, that copies no more than a pointer.
type BoxBatch = Box<Batch>;

/// The send queue of one stream to one peer, or of one lane of its pipeline.
#[derive(Debug)]
pub(crate) struct SendQueue {
    has_bulk_lane: bool,
    has_groups: bool,
    /// How many unused batches the queue keeps at most. Usually the heartbeat ticks free them.
    spare_max: usize,
    limits: QueueLimits,
    /// With groups: the urgent lane counts messages by group only when it holds more bytes than this.
    unshared_bytes: usize,
    /// The number of the attached connection, or 0. Readers do not need the lock.
    attached: AtomicU64,
    /// Whether a burst has queued a message. The flag changes only under the lock, but the end of a burst reads it without
    /// locking.
    owes_wake: AtomicBool,
    state: Mutex<QueueState>,
}

#[derive(Debug, Default)]
struct QueueState {
    connection: Option<AttachedConnection>,
    /// How many connections were ever attached.
    connections: u64,
    /// Set if the last connection ended because the peer was silent for this long.
    silent_for: Option<Duration>,
    /// Whether the last connection ended because the peer moved.
    has_moved: bool,
    /// Whether the last connection has ended because it had no messages.
    was_idle: bool,
    lanes: [Lane; 2],
    urgent_in_a_row: u32,
    /// Unused batches. The most recently used one is last.
    spare: Vec<BoxBatch>,
    /// The lowest number of unused batches since the last heartbeat.
    spare_min: usize,
    /// Messages that were lost and not reported yet.
    lost: Losses,
    flushes: Vec<Flush>,
    /// Set when the stream is closed for good.
    closed: Option<Close>,
}

/// The connection to which the stream is written.
#[derive(Debug)]
struct AttachedConnection {
    number: u64,
    encoder: Encoder,
    format: BatchFormat,
    /// Wakes the writer.
    waker: Option<Waker>,
    /// The writer waits for a batch.
    is_idle: bool,
    commits: Commits,
    deferral: Deferral,
}

impl AttachedConnection {
    /// If the writer is idle, marks it busy and returns its waker.
    #[inline]
    fn idle_writer(&mut self) -> Option<Waker> {
        if std::mem::take(&mut self.is_idle) { self.waker.clone() } else { None }
    }
}

/// Batches that wait to be written. All but the last are full.
#[derive(Debug, Default)]
struct Lane {
    batches: VecDeque<BoxBatch>,
    /// The messages that wait or are being written.
    level: QueueLevel,
    /// With groups: how many of these messages and bytes belong to each group.
    shares: Shares,
    /// How many batches were ever started, and how many of them were written or lost.
    started: u64,
    finished: u64,
}

/// A caller that waits until each lane has finished this many batches.
#[derive(Debug)]
struct Flush {
    finished: [u64; 2],
    /// Dropping the sender notifies the caller.
    _notify: oneshot::Sender<()>,
}

/// How a message is queued.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::exhaustive_structs, reason = "only the adapters see it")]
pub struct Sending {
    /// The group of the message.
    pub group: GroupId,
    /// If this is false, the caller wakes the writer later.
    pub wakes: bool,
    /// Whether the message may be delayed. If false, earlier delayed messages are also sent now.
    pub is_deferred: bool,
    /// Whether a full queue accepts the message too. The caller limits the number and size of such messages.
    pub ignores_limits: bool,
}

impl Sending {
    /// Returns the usual way to queue a message of `group`.
    #[must_use]
    pub const fn of(group: GroupId) -> Self {
        Self { group, wakes: true, is_deferred: false, ignores_limits: false }
    }

    /// Returns the way to queue a message of `group` in a burst, which wakes the writer at its end.
    #[must_use]
    pub const fn in_burst(group: GroupId) -> Self {
        Self { wakes: false, ..Self::of(group) }
    }
}

/// When the connection of a closed stream ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Close {
    /// At once. Queued messages are lost.
    AtOnce,
    /// After all queued messages are written.
    WhenWritten,
}

/// A batch that the writer took from a lane.
#[derive(Debug)]
pub(crate) struct TakenBatch {
    pub(crate) batch: BoxBatch,
    lane: usize,
}

/// What the writer does next.
#[derive(Debug)]
pub(crate) enum Next {
    Write(TakenBatch),
    /// The queue is empty. It wakes the writer when a message arrives.
    Wait,
    /// The connection is no longer attached.
    End,
}

impl SendQueue {
    pub(crate) fn new(has_bulk_lane: bool, limits: QueueLimits) -> Self {
        let (attached, owes_wake, state) = Default::default();
        Self {
            has_bulk_lane,
            has_groups: false,
            spare_max: usize::MAX,
            limits,
            unshared_bytes: unshared_bytes(&limits),
            attached,
            owes_wake,
            state,
        }
    }

    /// Returns a queue that gives each group a share, if `has_groups` is true.
    pub(crate) fn with_groups(self, has_groups: bool) -> Self {
        Self { has_groups, ..self }
    }

    /// Returns a queue for a writer without heartbeats.
    pub(crate) fn without_heartbeats(self) -> Self {
        Self { spare_max: SPARE_IDLE, ..self }
    }

    #[inline]
    fn state(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unwrap_or_else(|poisoned| {
            // The embedder's message type panicked while it was encoded. Its incomplete frame must not be
            // written, so the connection ends.
            self.state.clear_poison();
            let mut state = poisoned.into_inner();
            wake(self.detach(&mut state));
            state
        })
    }

    /// Queues one message.
    pub(crate) fn send<M: RaftMessage>(
        &self,
        message: &M,
        class: MessageClass,
        sending: Sending,
    ) -> Result<(), SendError> {
        self.lock().push(message, class, sending, None)
    }

    /// Wakes the writer if it is idle and the messages of a burst wait.
    #[inline]
    pub(crate) fn wake_writer(&self) {
        if !self.owes_wake.load(Ordering::Relaxed) {
            return;
        }
        let mut guard = self.state();
        let state = &mut *guard;
        self.owes_wake.store(false, Ordering::Relaxed);
        let has_batches = state.lanes.iter().any(|lane| !lane.batches.is_empty());
        let connection = state.connection.as_mut().filter(|_| has_batches);
        let waker = connection.and_then(AttachedConnection::idle_writer);
        drop(guard);
        wake(waker);
    }

    /// Returns the next batch for the writer of connection `number`.
    ///
    /// `written` is the batch that the writer has finished. The queue reuses its memory.
    pub(crate) fn next(&self, number: u64, written: Option<TakenBatch>, waker: &Waker) -> Next {
        let mut guard = self.state();
        let state = &mut *guard;
        let is_attached =
            state.connection.as_ref().is_some_and(|connection| connection.number == number);
        if let Some(TakenBatch { batch, lane }) = written {
            state.finish_batch(lane, &batch);
            if is_attached {
                let level = &mut state.lanes[lane].level;
                level.messages -= batch.counts().total();
                level.bytes -= batch.bytes();
                state.lanes[lane].shares.subtract(&batch.shares);
                if state.spare.len() < self.spare_max {
                    recycle(&mut state.spare, batch);
                }
            }
        }
        let Some(connection) = state.connection.as_mut().filter(|_| is_attached) else {
            return Next::End;
        };
        if !connection.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            connection.waker = Some(waker.clone());
        }
        if connection
            .deferral
            .poll(|| connection.commits, &mut Context::from_waker(waker))
            .is_pending()
        {
            connection.is_idle = true;
            return Next::Wait;
        }
        let first = match state.urgent_in_a_row {
            URGENT_IN_A_ROW_MAX.. => BULK,
            _ => URGENT,
        };
        for lane in [first, 1 - first] {
            let urgent_before = state.lanes[lane].batches.front().map(|batch| batch.urgent_before);
            if urgent_before > Some(state.lanes[URGENT].finished)
                || state.lanes[lane].is_blocked(waker)
            {
                continue;
            }
            if let Some(mut batch) = state.lanes[lane].batches.pop_front() {
                state.urgent_in_a_row = if lane == URGENT { state.urgent_in_a_row + 1 } else { 0 };
                connection.is_idle = false;
                drop(guard);
                batch.seal();
                return Next::Write(TakenBatch { batch, lane });
            }
        }
        if state.closed.is_some() && state.lanes.iter().all(|lane| lane.batches.is_empty()) {
            return Next::End;
        }
        state.urgent_in_a_row = 0;
        connection.is_idle = true;
        Next::Wait
    }

    /// Returns a batch with one link heartbeat. Returns `None` if messages wait, because they replace the
    /// heartbeat. They do not replace a progress `report`.
    ///
    /// The writer calls this at each heartbeat tick. It also frees batches that were not needed since the
    /// last tick.
    pub(crate) fn heartbeat(&self, number: u64, report: Option<Head>) -> Option<TakenBatch> {
        let mut guard = self.state();
        let state = &mut *guard;
        let is_idle = state.spare_min == state.spare.len();
        let kept = if is_idle { SPARE_IDLE } else { SPARE_BUSY };
        if is_idle {
            state.lanes.iter_mut().for_each(|lane| lane.shares.shrink());
        }
        // Free half of the surplus at each tick.
        let unused = state.spare_min.saturating_sub(kept).div_ceil(2);
        state.spare.drain(..unused.min(state.spare.len()));
        state.spare_min = state.spare.len();
        let connection =
            state.connection.as_mut().filter(|connection| connection.number == number)?;
        // The writer is idle although messages wait if they wait for others.
        let is_busy = !connection.is_idle && state.lanes.iter().any(|it| !it.batches.is_empty());
        if is_busy && report.is_none() {
            return None;
        }
        let mut batch = state.spare.pop().unwrap_or_default();
        batch.start(connection.format, BATCH_BYTES_MAX);
        let head = report.unwrap_or_else(Head::link_heartbeat);
        batch.put_heartbeat(|queue| connection.encoder.encode_heartbeat(head, queue));
        if batch.bytes() == 0 {
            recycle(&mut state.spare, batch);
            return None;
        }
        state.lanes[URGENT].level.bytes += batch.bytes();
        batch.seal();
        Some(TakenBatch { batch, lane: URGENT })
    }

    /// Returns a receiver that resolves once all messages queued now are written or lost.
    pub(crate) fn flush(&self) -> Option<oneshot::Receiver<()>> {
        let mut state = self.state();
        if state.lanes.iter().all(|lane| lane.started == lane.finished) {
            return None;
        }
        let finished = [URGENT, BULK].map(|lane| state.lanes[lane].started);
        let (notify, flushed) = oneshot::channel();
        state.flushes.push(Flush { finished, _notify: notify });
        Some(flushed)
    }

    /// Takes the batches that the writer of a pipeline has not begun. They count as written.
    pub(crate) fn take_waiting(&self) -> VecDeque<BoxBatch> {
        let mut state = self.state();
        let batches = std::mem::take(&mut state.lanes[URGENT].batches);
        for batch in &batches {
            let level = &mut state.lanes[URGENT].level;
            level.messages -= batch.counts().total();
            level.bytes -= batch.bytes();
            state.finish_batch(URGENT, batch);
        }
        batches
    }

    /// Takes the losses since the last call.
    pub(crate) fn take_lost(&self) -> Losses {
        std::mem::take(&mut self.state().lost)
    }

    /// Counts the messages of a batch as lost.
    pub(crate) fn count_lost(&self, batch: &Batch) {
        self.state().lost.add(batch);
    }

    /// Returns the number and size of the messages that wait or are being written.
    pub(crate) fn level(&self) -> QueueLevel {
        let [urgent, bulk] = self.lane_levels();
        urgent + bulk
    }

    /// Returns the levels of small messages and of messages that may be large.
    pub(crate) fn lane_levels(&self) -> [QueueLevel; 2] {
        let state = self.state();
        [URGENT, BULK].map(|lane| state.lanes[lane].level)
    }
}

impl Lane {
    /// Whether the next batch waits for earlier messages on another way.
    fn is_blocked(&mut self, waker: &Waker) -> bool {
        let after = self.batches.front_mut().and_then(|batch| batch.after.as_mut());
        after.is_some_and(|After { flushed, has_limit, timer }| {
            let mut cx = Context::from_waker(waker);
            let timer = has_limit.then(|| timer.get_or_insert_with(|| Box::pin(sleep(AFTER_MAX))));
            Pin::new(flushed).poll(&mut cx).is_pending()
                && timer.is_none_or(|timer| timer.as_mut().poll(&mut cx).is_pending())
        })
    }
}

impl QueueState {
    /// Counts a batch as written or lost, and notifies flushes that waited for it.
    fn finish_batch(&mut self, lane: usize, batch: &Batch) {
        // A link heartbeat may overtake messages that wait for others.
        if batch.counts().total() == 0 {
            return;
        }
        self.lanes[lane].finished += 1;
        if !self.flushes.is_empty() {
            let finished = [URGENT, BULK].map(|lane| self.lanes[lane].finished);
            self.flushes.retain(|flush| {
                finished[URGENT] < flush.finished[URGENT] || finished[BULK] < flush.finished[BULK]
            });
        }
    }
}

/// Keeps the memory of a batch, unless a huge message made it grow.
fn recycle(spare: &mut Vec<BoxBatch>, mut batch: BoxBatch) {
    // This releases the payloads.
    batch.buffer().clear();
    if batch.is_small() {
        spare.push(batch);
    }
}

fn wake(waker: Option<Waker>) {
    if let Some(waker) = waker {
        waker.wake();
    }
}

#[cfg(test)]
mod tests;
