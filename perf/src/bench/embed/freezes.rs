//! Detects pauses of the whole machine. A virtual machine pauses when its host runs other work.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

const STEP: Duration = Duration::from_millis(2);

/// A thread that only sleeps gets a processor within this time, even on a busy machine.
const DELAY_MAX: Duration = Duration::from_millis(10);

/// The most runs of one trial. If the machine freezes in all of them, the last run counts.
const RUNS_MAX: u32 = 3;

/// Runs a trial, and repeats it if the machine has frozen meanwhile. Adds the repetitions to `repeated`.
pub(super) fn without_freeze<T, E>(
    repeated: &mut u32,
    mut trial: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    for _ in 1..RUNS_MAX {
        let (result, delay) = with_longest_delay(&mut trial);
        if result.is_err() || delay <= DELAY_MAX {
            return result;
        }
        *repeated += 1;
    }
    trial()
}

/// Runs `work`. Also returns how late a sleeping thread woke up in the meantime.
fn with_longest_delay<T>(work: impl FnOnce() -> T) -> (T, Duration) {
    let (running, ended) = mpsc::channel::<()>();
    let sleeper = thread::spawn(move || {
        let (mut longest, mut last) = (Duration::ZERO, Instant::now());
        while ended.recv_timeout(STEP) == Err(RecvTimeoutError::Timeout) {
            let before = std::mem::replace(&mut last, Instant::now());
            longest = longest.max((last - before).saturating_sub(STEP));
        }
        longest
    });
    let result = work();
    drop(running);
    (result, sleeper.join().unwrap_or_default())
}
