//! What a member runs on.
//!
//! ```text
//! clock          the clocks of one process, which drift and jump
//! scheduler      runs one thread at a time, and skips the time in which all of them wait
//! heap           memory whose addresses follow from the seed
//! system_calls   sends the C library's threads, waits, clocks and random numbers to the scheduler
//! counts         what a run has reached
//! drive          a disk that takes time, hangs, fails and fills up
//! network        connections that are slow, cut and reset
//! tap            decodes the raft messages on a connection
//! socket         that network as a member sees it
//! ```

mod clock;
pub(crate) mod counts;
pub(crate) mod drive;
mod heap;
pub(crate) mod network;
pub(crate) mod scheduler;
pub(crate) mod socket;
pub(crate) mod system_calls;
pub(crate) mod tap;
mod tests;

use std::sync::Mutex;
use std::time::Duration;

/// State outside of all processes. No thread is interrupted while it uses the state, and no killed one reaches it.
#[derive(Debug, Default)]
pub(crate) struct Shared<T>(Mutex<T>);

impl<T> Shared<T> {
    pub(crate) const fn new(value: T) -> Self {
        Self(Mutex::new(value))
    }

    pub(crate) fn with<R>(&self, work: impl FnOnce(&mut T) -> R) -> R {
        scheduler::undisturbed(|| work(&mut self.0.lock().unwrap()))
    }
}

pub(crate) const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Returns true once in `count` calls, on average.
pub(crate) fn one_in(count: u32) -> bool {
    fastrand::u32(..count) == 0
}

/// Returns a random time below `limit`.
pub(crate) fn up_to(limit: Duration) -> Duration {
    limit.mul_f64(fastrand::f64())
}

pub(crate) fn one_of<T: Copy>(choices: &[T]) -> T {
    choices[fastrand::usize(..choices.len())]
}
