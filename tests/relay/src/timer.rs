//! A timer with a resolution below one millisecond.

use std::io;
use std::time::Duration;
#[cfg(target_os = "linux")]
use {
    rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec},
    rustix::time::{timerfd_create, timerfd_settime},
    std::os::fd::OwnedFd,
    tokio::io::{Interest, unix::AsyncFd},
};

/// A precise timer. tokio's timers have a resolution of 1 ms, and a commit takes less than that.
#[derive(Debug)]
#[cfg(target_os = "linux")]
pub struct Timer(AsyncFd<OwnedFd>);

#[cfg(target_os = "linux")]
impl Timer {
    /// Creates a timer on the current runtime.
    #[expect(unsafe_code, reason = "tokio has deprecated the safe constructors of `AsyncFd`")]
    pub fn new() -> io::Result<Self> {
        let flags = TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC;
        let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
        // SAFETY: an `OwnedFd` stays the same open file, and nothing takes it out of the `AsyncFd`.
        let registered = unsafe { AsyncFd::register_with_interest(timer, Interest::READABLE) };
        Ok(Self(registered.map_err(io::Error::from)?))
    }

    pub async fn sleep(&self, time: Duration) -> io::Result<()> {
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

/// The benchmarks run only on Linux. On other systems, tokio's timer is precise enough for the tests.
#[derive(Debug)]
#[cfg(not(target_os = "linux"))]
pub struct Timer;

#[cfg(not(target_os = "linux"))]
impl Timer {
    pub fn new() -> io::Result<Self> {
        Ok(Self)
    }

    pub async fn sleep(&self, time: Duration) -> io::Result<()> {
        if !time.is_zero() {
            tokio::time::sleep(time).await;
        }
        Ok(())
    }
}
