//! Limits the lines in the log for a fault that repeats.

use crate::mutex::lock;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::Instant;

const PERIOD: Duration = Duration::from_secs(10);

/// Allows one line in each period.
#[derive(Debug, Default)]
pub(crate) struct Throttle(Mutex<Option<Instant>>);

impl Throttle {
    pub(crate) fn allows(&self) -> bool {
        let mut last = lock(&self.0);
        let is_due = last.is_none_or(|last| last.elapsed() >= PERIOD);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}
