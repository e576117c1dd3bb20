//! A timeout for a peer that makes no progress.
//!
//! Each reader and writer reports its own progress, and closes its own connection.

use super::timer::Ticks;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::Instant;

/// The time between two checks is the timeout divided by this number.
const CHECKS: u32 = 20;

/// A longer timeout could overflow the clock.
const LENGTH_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// Expires if no progress was made for a given time.
///
/// It sleeps for the first half of that time, so an idle stream seldom wakes its task. The second half is a number of short
/// checks. So after a pause of the whole machine, the peer still has half of the timeout.
#[derive(Debug)]
pub(crate) struct ProgressTimeout {
    timeout: Duration,
    first_half: Duration,
    checks: Ticks,
    /// How many checks follow the next one.
    checks_left: u32,
}

impl ProgressTimeout {
    pub(crate) fn new(timeout: Duration) -> Self {
        let length = timeout.min(LENGTH_MAX);
        let period = (length / CHECKS).max(Duration::from_millis(1));
        let first_half = length.saturating_sub(period * (CHECKS / 2));
        let mut new = Self { timeout, first_half, checks: Ticks::new(period), checks_left: 0 };
        new.progress();
        new
    }

    /// Returns the length of the timeout.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) fn progress(&mut self) {
        self.progress_at(Instant::now());
    }

    #[inline]
    pub(crate) fn progress_at(&mut self, now: Instant) {
        (self.checks.next, self.checks_left) = (now + self.first_half, CHECKS / 2);
    }

    /// Records progress at an earlier time, unless there was some since then.
    pub(crate) fn extend_from(&mut self, at: Instant) {
        let end = |next, checks| next + self.checks.period() * checks;
        if end(at + self.first_half, CHECKS / 2) > end(self.checks.next, self.checks_left) {
            self.progress_at(at);
        }
    }

    /// Restarts the timeout, because the peer is not the cause of the wait. The next check comes soon, and wakes the caller.
    pub(crate) fn excuse(&mut self, cx: &mut Context<'_>) {
        (self.checks.next, self.checks_left) = (Instant::now() + self.checks.period(), CHECKS - 1);
        let _ = self.poll_expired(cx);
    }

    /// Whether no check has run since the last progress.
    #[inline]
    pub(crate) const fn is_fresh(&self) -> bool {
        self.checks_left == CHECKS / 2
    }

    /// Returns the length of the timeout once it expires.
    #[inline]
    pub(crate) fn poll_expired(&mut self, cx: &mut Context<'_>) -> Poll<Duration> {
        loop {
            ready!(self.checks.poll(cx));
            let Some(left) = self.checks_left.checked_sub(1) else {
                return Poll::Ready(self.timeout);
            };
            self.checks_left = left;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    const TIMEOUT: Duration = Duration::from_secs(5);

    #[tokio::test(start_paused = true)]
    async fn a_pause_of_the_machine_leaves_half_of_the_time() {
        for (pause, expected) in [(Duration::ZERO, TIMEOUT), (10 * TIMEOUT, TIMEOUT / 2)] {
            let mut timeout = ProgressTimeout::new(TIMEOUT);
            tokio::time::advance(pause).await;
            let start = Instant::now();
            assert_eq!(poll_fn(|cx| timeout.poll_expired(cx)).await, TIMEOUT);
            assert_eq!(start.elapsed(), expected);
        }
    }
}
