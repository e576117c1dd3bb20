//! Tells proposers and clients when their next operation begins.

use std::io;
use std::os::fd::OwnedFd;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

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

/// A precise timer. Those of tokio have a resolution of 1 ms, which is longer than a commit.
#[derive(Debug)]
pub(super) struct Timer(AsyncFd<OwnedFd>);

impl Timer {
    /// Creates a timer on the current runtime.
    #[expect(unsafe_code, reason = "tokio has deprecated the safe constructors of `AsyncFd`")]
    pub(super) fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        // SAFETY: an `OwnedFd` stays the same open file, and nothing takes it out of the `AsyncFd`.
        let registered = unsafe { AsyncFd::register_with_interest(timer, Interest::READABLE) };
        Ok(Self(registered.map_err(io::Error::from)?))
    }

    pub(super) async fn sleep(&self, time: Duration) -> io::Result<()> {
        if time.is_zero() {
            return Ok(());
        }
        let once = Itimerspec {
            it_interval: Timespec { tv_sec: 0, tv_nsec: 0 },
            it_value: Timespec {
                tv_sec: i64::try_from(time.as_secs()).unwrap_or(i64::MAX),
                tv_nsec: time.subsec_nanos().into(),
            },
        };
        timerfd_settime(&self.0, TimerfdTimerFlags::empty(), &once)?;
        loop {
            let mut ready = self.0.readable().await?;
            let read = ready.try_io(|timer| Ok(rustix::io::read(timer, &mut [0; 8])?));
            if let Ok(result) = read {
                return result.map(drop);
            }
        }
    }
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

    #[test]
    fn never_wakes_early() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
        runtime.block_on(async {
            let timer = Timer::new().unwrap();
            for us in [0, 50, 700, 2500] {
                let (time, began) = (Duration::from_micros(us), Instant::now());
                timer.sleep(time).await.unwrap();
                assert!(began.elapsed() >= time);
            }
        });
    }
}
