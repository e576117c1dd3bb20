//! Decides when to delay the appends to a slow follower, so that they can be sent in one batch.
//!
//! A *straggler* is a follower whose answer came too late to matter: the others had already committed its entries. They
//! are a quorum, so they can commit the next entries too. Meanwhile the straggler needs one write, one wake-up and one
//! answer for many commits. It competes again after each deferral, so the fastest followers end up in the quorum.
//!
//! Each adapter finds the stragglers of its raft. See [`defers_appends`](crate::transport::TransportConfig::defers_appends).
//!
//! This file holds no message. The appends wait in their queue; see `queue/locked.rs`.

use crate::transport::net::timer::LazyTimer;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// How long appends are delayed. tokio rounds timers up, so the real delay is 1 to 2 ms.
const DELAY: Duration = Duration::from_millis(1);

/// The maximum size of the uncommitted entries for which a deferral may start.
/// Batching large appends saves little CPU time, and sending the batch delays the next commit.
const UNCOMMITTED_BYTES_MAX: u64 = 32 << 10;

/// The longest backoff between two deferrals. The backoff doubles each time commits stop during a deferral,
/// because clients may then be waiting for the straggler.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Nothing is deferred for this long after a proposal, a read or a call from the follower. Its clients probably wait until
/// it has applied an entry.
pub(crate) const PAUSE_AFTER_REQUEST: Duration = Duration::from_secs(10);

/// Estimates a leader's commit latency from the appends that it sends.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Commits {
    /// The highest index that was sent.
    pub newest: u64,
    /// The highest commit index that was sent.
    pub committed: u64,
    /// The index and send time of one uncommitted entry, which is sampled to measure the latency.
    sample: Option<(u64, Instant)>,
    /// The send time of the most recent sampled entry that has been committed.
    sent: Option<Instant>,
}

impl Commits {
    /// Records an append that ends with the index `last`.
    #[inline]
    pub fn record(&mut self, now: Instant, last: u64, commit: u64) {
        if let Some((_, sent)) = self.sample.take_if(|(index, _)| *index <= commit) {
            self.sent = Some(sent);
        }
        if last > self.newest.max(commit) {
            self.sample.get_or_insert((last, now));
        }
        (self.newest, self.committed) = (self.newest.max(last), self.committed.max(commit));
    }

    /// Whether an entry was both sent and committed within the last [`DELAY`].
    fn are_quick(&self, now: Instant) -> bool {
        self.sent.is_some_and(|sent| now < sent + DELAY)
    }
}

/// The deferral timer and the backoff for one follower.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Deferral {
    due: Option<Instant>,
    timer: LazyTimer,
    pause: Duration,
    paused_until: Option<Instant>,
}

impl Deferral {
    /// Begins a deferral for a straggler if that is useful, or continues one. Returns whether its appends wait now.
    ///
    /// Ask [`may_defer`](crate::transport::Transport::may_defer) first. `entry_bytes` is the average size of recent entries.
    pub fn begin(&mut self, now: Instant, commits: &Commits, entry_bytes: usize) -> bool {
        let uncommitted = commits.newest.saturating_sub(commits.committed);
        if self.due.is_none()
            && uncommitted.saturating_mul(entry_bytes as u64) <= UNCOMMITTED_BYTES_MAX
            && self.paused_until <= Some(now)
            && commits.are_quick(now)
        {
            self.due = Some(now + DELAY);
        }
        self.is_on()
    }

    pub(crate) const fn is_on(&self) -> bool {
        self.due.is_some()
    }

    /// Ends the deferral early, because a message must be written now.
    #[inline]
    pub(crate) const fn cancel(&mut self) {
        self.due = None;
    }

    /// Waits for the end of the deferral, if there is one.
    #[inline]
    pub fn poll(&mut self, commits: impl FnOnce() -> Commits, cx: &mut Context<'_>) -> Poll<()> {
        if let Some(due) = self.due {
            ready!(self.timer.poll(due, cx));
            self.end(due, &commits());
        }
        Poll::Ready(())
    }

    fn end(&mut self, due: Instant, commits: &Commits) {
        self.due = None;
        // If an entry from the second half of the delay is committed, the clients were not waiting for the straggler.
        if commits.are_quick(due + DELAY / 2) {
            self.pause /= 2;
        } else {
            self.pause = (2 * self.pause).clamp(DELAY, PAUSE_MAX);
            self.paused_until = Some(Instant::now() + self.pause);
        }
    }
}
