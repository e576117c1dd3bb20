//! Waits for a condition, in a task or on a thread. The time limits only end a test that would hang.

#![allow(clippy::disallowed_methods, reason = "a test may wait")]

use std::thread;
use std::time::{Duration, Instant};
use tokio::time::timeout;

const TIME_MAX: Duration = Duration::from_secs(60);

/// Polls until there is a value.
pub async fn until<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let polled = async {
        loop {
            if let Some(value) = poll() {
                return value;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    timeout(TIME_MAX, polled).await.expect("the condition holds within 60 s")
}

/// Blocks the thread until a condition holds.
#[track_caller]
pub fn block_until(what: &str, holds: impl FnMut() -> bool) {
    block_within(TIME_MAX, what, holds);
}

/// Blocks the thread until a condition holds, for at most `time_max`.
#[track_caller]
pub fn block_within(time_max: Duration, what: &str, mut holds: impl FnMut() -> bool) {
    poll_within(time_max, Duration::from_millis(1), what, || holds().then_some(()));
}

/// Blocks the thread until there is a value, and sleeps for `pause` between two polls.
#[track_caller]
pub fn poll_within<T>(
    time_max: Duration,
    pause: Duration,
    what: &str,
    mut poll: impl FnMut() -> Option<T>,
) -> T {
    let begin = Instant::now();
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(begin.elapsed() < time_max, "not within {time_max:?}: {what}");
        thread::sleep(pause);
    }
}
