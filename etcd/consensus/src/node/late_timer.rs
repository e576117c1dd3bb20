//! The clock and the timer for the member's late writes: its commit index, and the commits of its state.

use std::pin::Pin;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

#[derive(Debug)]
pub(super) struct LateTimer {
    start: Instant,
    timer: Pin<Box<Sleep>>,
    /// When the timer ends, if it runs.
    end: Option<Duration>,
}

impl LateTimer {
    pub(super) fn new() -> Self {
        let start = Instant::now();
        Self { start, timer: Box::pin(sleep_until(start)), end: None }
    }

    /// Returns the time since the start.
    pub(super) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Returns the moment at which [`now`](Self::now) returned `time`.
    pub(super) fn instant(&self, time: Duration) -> Instant {
        self.start + time
    }

    /// Returns at the time `due` or earlier. Without a time it never returns.
    ///
    /// Under load, each turn postpones the time. An early return costs less than setting the timer that often.
    pub(super) async fn wait(&mut self, due: Option<Duration>) {
        let Some(due) = due else { return std::future::pending().await };
        if self.end.is_none_or(|end| due < end) {
            self.end = Some(due);
            self.timer.set(sleep_until(self.start + due));
        }
        self.timer.as_mut().await;
        self.end = None;
    }
}
