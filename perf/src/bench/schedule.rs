//! Tells proposers and clients when their next operation begins.

use std::io;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use raftwire_relay::Timer;

/// When the operations of a run begin.
#[derive(Debug)]
pub(crate) struct Schedule {
    pub(crate) began: Instant,
    length: Duration,
    /// Set if there is a rate. The task that waits holds the lock, so the timer wakes no other task.
    open_loop: Option<tokio::sync::Mutex<OpenLoop>>,
}

#[derive(Debug)]
struct OpenLoop {
    rate: u64,
    started: u64,
    timer: Timer,
}

impl Schedule {
    /// Begins a run on the current runtime. With rate 0, each task starts the next operation when
    /// its last one is done.
    pub(crate) fn new(length: Duration, rate: u64) -> io::Result<Self> {
        let open_loop = (rate > 0).then(|| {
            Timer::new().map(|timer| tokio::sync::Mutex::new(OpenLoop { rate, started: 0, timer }))
        });
        Ok(Self { open_loop: open_loop.transpose()?, began: Instant::now(), length })
    }

    /// Returns when the next operation begins, or nothing if the time is up.
    pub(crate) async fn next(&self, last_ended: Instant) -> io::Result<Option<Instant>> {
        let Some(open_loop) = &self.open_loop else {
            return Ok((last_ended - self.began < self.length).then_some(last_ended));
        };
        let mut open_loop = open_loop.lock().await;
        let after = due(open_loop.started, open_loop.rate);
        if after >= self.length {
            return Ok(None);
        }
        open_loop.started += 1;
        let due = self.began + after;
        open_loop.timer.sleep(due.saturating_duration_since(Instant::now())).await?;
        Ok(Some(due))
    }
}

/// Returns an empty histogram of latencies in nanoseconds, up to a minute.
pub(crate) fn latencies() -> Histogram<u64> {
    let histogram = Histogram::new_with_bounds(1, 60_000_000_000, 3);
    histogram.unwrap_or_else(|_| unreachable!("the bounds are valid"))
}

/// Records a duration in a histogram, in nanoseconds.
#[inline]
pub(crate) fn record(histogram: &mut Histogram<u64>, time: Duration) {
    histogram.saturating_record(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
}

/// Returns when operation `number` is due, after the start of the run.
fn due(number: u64, rate: u64) -> Duration {
    let ns = u128::from(number) * 1_000_000_000 / u128::from(rate);
    Duration::from_nanos(u64::try_from(ns).unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operations_are_due_at_their_rate() {
        assert_eq!(due(0, 3), Duration::ZERO);
        assert_eq!(due(3, 3), Duration::from_secs(1));
        assert_eq!(due(1, 1000), Duration::from_millis(1));
        assert_eq!(due(u64::MAX, 1), Duration::from_nanos(u64::MAX));
    }
}
