//! Limits how many calls a connection begins in one poll, so that an overloaded thread still notices other clients.
//!
//! Without the limit, a new request waits until all connections have worked off their backlog, many times over:
//! tokio looks at the sockets only after 61 polls, as long as any task is ready.

use crate::Budget;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Context;
use tokio::task::yield_now;

/// How many calls all busy connections together begin in one round of polls.
///
/// This many calls take a few milliseconds.
const CALLS_PER_ROUND: usize = 512;

/// The limits for calls in one poll. Below the minimum, system calls would cost more than the requests.
pub(super) const CALLS_PER_POLL_MAX: usize = 512;
const CALLS_PER_POLL_MIN: usize = 16;

/// How many requests a poll reads for each call that it may begin. Reading ahead finds calls with priority.
const REQUESTS_PER_CALL: usize = 2;

/// The calls that a connection may still begin, and the requests that it may still read.
pub(super) struct Quota {
    calls_left: usize,
    requests_left: usize,
    /// Whether `busy_connections` counts this connection. True if the last poll used up its quota.
    is_busy: bool,
    busy_connections: Arc<AtomicUsize>,
    /// Ends after the runtime has looked at the sockets. The set ignores other wake-ups of the connection.
    pause: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl Quota {
    pub(super) fn new(budget: &Budget) -> Self {
        let busy_connections = budget.busy_connections.clone();
        Self {
            calls_left: 0,
            requests_left: 0,
            is_busy: false,
            busy_connections,
            pause: FuturesUnordered::new(),
        }
    }

    pub(super) fn begin_poll(&mut self, cx: &mut Context<'_>) {
        if self.pause.is_empty() || self.pause.poll_next_unpin(cx).is_ready() {
            let busy = self.busy_connections.load(Ordering::Relaxed).max(1);
            self.calls_left =
                (CALLS_PER_ROUND / busy).clamp(CALLS_PER_POLL_MIN, CALLS_PER_POLL_MAX);
            self.requests_left = REQUESTS_PER_CALL * self.calls_left;
        }
    }

    pub(super) const fn may_read(&self) -> bool {
        self.requests_left > 0
    }

    pub(super) const fn count_request(&mut self) {
        self.requests_left = self.requests_left.saturating_sub(1);
    }

    pub(super) const fn may_begin(&self) -> bool {
        self.calls_left > 0
    }

    pub(super) const fn count_call(&mut self) {
        self.calls_left -= 1;
    }

    pub(super) fn end_poll(&mut self, cx: &mut Context<'_>) {
        self.set_busy(!self.may_begin() || !self.may_read());
        if self.is_busy && self.pause.is_empty() {
            self.pause.push(yield_now().boxed());
            if self.pause.poll_next_unpin(cx).is_ready() {
                cx.waker().wake_by_ref();
            }
        }
    }

    fn set_busy(&mut self, is_busy: bool) {
        match (std::mem::replace(&mut self.is_busy, is_busy), is_busy) {
            (false, true) => _ = self.busy_connections.fetch_add(1, Ordering::Relaxed),
            (true, false) => _ = self.busy_connections.fetch_sub(1, Ordering::Relaxed),
            _ => {}
        }
    }
}

impl Drop for Quota {
    fn drop(&mut self) {
        self.set_busy(false);
    }
}
