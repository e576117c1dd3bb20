//! The deadline for the answer to an append. It follows the progress of the bytes.
//!
//! To send an append again on a connection that works only delays it. So this deadline is for answers that never come.
//! The transport notices a connection that stands still, and ends it.

use super::target::Target;
use crate::wire::release::Release;
use raftwire::transport::StreamKind;
use raftwire::transport::internal::LazyTimer;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// The sender cannot see bytes move to the follower's disk. The bytes get the time that they need at this rate.
const HIDDEN_BYTES_PER_SECOND: u32 = 32 << 10;
const HIDDEN_TIME_MAX: Duration = Duration::from_secs(10);

/// From this size on, requests wait for the node's progress reports. The first one comes within the node's heartbeat period.
const PROGRESS_REPORT_BYTES_MIN: usize = 8 << 10;
const FIRST_PROGRESS_REPORT_MAX: Duration = Duration::from_secs(2);

/// Each timeout doubles the next one, up to this length. So a node that is always slow still succeeds.
const DOUBLED_MAX: Duration = Duration::from_secs(5);

/// How often the queue is checked while the requests may be in it.
const CHECK_PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Deadline {
    timeout: Duration,
    /// `None` for appends.
    heartbeat_interval: Option<Duration>,
    /// The time of the last progress.
    since: Instant,
    queue: Queue,
    timer: LazyTimer,
}

/// Whether the requests still wait in the transport's queue.
#[derive(Clone, Copy, Debug)]
enum Queue {
    NotChecked,
    /// The requests are queued until the transport has written this many bytes to the node in total.
    Until(u64),
    /// The requests have left the queue. They lie within this many bytes of the stream.
    Left(u64),
    /// The node's progress reports show that it is reading these bytes.
    Arriving(u64),
}

impl Deadline {
    pub(crate) fn new<R: Release>(target: &Target<R>, timeout: Duration) -> Self {
        let doubled = timeout.saturating_mul(1 << target.timeouts.load(Relaxed).min(16));
        let timeout = doubled.min(DOUBLED_MAX).max(timeout);
        let (since, timer) = (Instant::now(), LazyTimer::default());
        Self { timeout, heartbeat_interval: None, since, queue: Queue::NotChecked, timer }
    }

    /// Creates the deadline of a heartbeat. It follows the round trip, and is at least `interval`.
    ///
    /// openraft sends no heartbeat until the last one has ended. So a long wait for a lost one would cause an election.
    /// But with a fixed deadline, a leader whose round trip exceeds the interval would never renew its lease.
    pub(crate) fn of_heartbeat<R: Release>(target: &Target<R>, interval: Duration) -> Self {
        Self { heartbeat_interval: Some(interval), ..Self::new(target, interval) }
    }

    /// Returns the heartbeat interval if this deadline belongs to a heartbeat and is longer than the interval.
    pub(crate) fn exceeded_interval(&self) -> Option<Duration> {
        self.heartbeat_interval.filter(|it| !it.is_zero() && *it < self.timeout)
    }

    /// Records an answer. The next heartbeat gets at least twice the time that this one took.
    pub(crate) fn answered<R: Release>(&self, target: &Target<R>) {
        let Some(interval) = self.heartbeat_interval else { return };
        let intervals = (2 * self.since.elapsed().as_nanos()).div_ceil(interval.as_nanos().max(1));
        target.timeouts.store(intervals.next_power_of_two().ilog2(), Relaxed);
    }

    pub(crate) fn renew(&mut self) {
        (self.since, self.queue) = (Instant::now(), Queue::NotChecked);
    }

    /// Waits until the deadline expires, and returns its length. The deadline grows with the unanswered `bytes`.
    pub(crate) fn poll<R: Release>(
        &mut self,
        target: &Target<R>,
        bytes: usize,
        cx: &mut Context<'_>,
    ) -> Poll<Duration> {
        let hidden = Duration::from_secs(bytes as u64) / HIDDEN_BYTES_PER_SECOND;
        let is_large = bytes >= PROGRESS_REPORT_BYTES_MIN;
        let hidden_min = if is_large { FIRST_PROGRESS_REPORT_MAX } else { Duration::ZERO };
        let allowed = self.timeout.saturating_add(hidden.clamp(hidden_min, HIDDEN_TIME_MAX));
        loop {
            let wait = if matches!(self.queue, Queue::Left(_)) {
                allowed
            } else {
                allowed.min(CHECK_PERIOD)
            };
            let Some(due) = self.since.checked_add(wait) else { return Poll::Pending };
            ready!(self.timer.poll(due, cx));
            if self.was_under_way(target, is_large) {
                self.since = Instant::now();
            } else if wait == allowed {
                target.timeouts.fetch_add(1, Relaxed);
                return Poll::Ready(allowed);
            }
        }
    }

    /// Returns true if the requests were in the queue, or arriving, at any time since the last call.
    fn was_under_way<R: Release>(&mut self, target: &Target<R>, is_large: bool) -> bool {
        let before = std::mem::replace(&mut self.queue, Queue::Left(0));
        // Heartbeats take another stream than appends.
        if self.heartbeat_interval.is_some() {
            return false;
        }
        let transport = &target.local.host.transport;
        let Some(peer) = transport.peer(target.member) else { return false };
        let stream = peer.stream(StreamKind::MsgApp);
        let written = stream.written_bytes + peer.pipeline.written_bytes;
        let queued = (stream.queue + peer.pipeline.queue).bytes as u64;
        let is_arriving = |end| is_large && transport.is_reading_appends(target.member, end);
        let was_under_way;
        (self.queue, was_under_way) = match before {
            Queue::NotChecked if queued > 0 => (Queue::Until(written + queued), true),
            Queue::NotChecked => (Queue::Left(stream.written_bytes), false),
            Queue::Until(end) if queued > 0 && written < end => (before, true),
            Queue::Until(_) => (Queue::Left(stream.written_bytes), true),
            Queue::Left(end) | Queue::Arriving(end) if is_arriving(end) => {
                (Queue::Arriving(end), true)
            }
            Queue::Arriving(end) => (Queue::Left(end), true),
            Queue::Left(_) => (before, false),
        };
        was_under_way
    }
}
