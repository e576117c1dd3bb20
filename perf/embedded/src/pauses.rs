//! Wakes each writer after a random pause, as if its next request had arrived.
//!
//! tokio's timers fire only once per millisecond. They would wake the writers in groups, which makes packing look better than it is.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{LazyLock, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};

/// How often the thread checks for writers that have begun a pause. Waking the thread for each writer would cost more.
const STEP: Duration = Duration::from_micros(200);

/// The CPU time of the thread. It belongs to the load, and not to the node.
pub(super) static CPU_NS: AtomicU64 = AtomicU64::new(0);

type Wake = Box<dyn FnOnce() + Send>;

static PAUSING: LazyLock<mpsc::Sender<(Instant, Wake)>> = LazyLock::new(|| {
    let (sender, writers) = mpsc::channel();
    thread::spawn(move || wake_in_time(&writers));
    sender
});

/// Calls `wake` on another thread, after a time between zero and twice `mean`.
pub(super) fn after_pause(mean: Duration, wake: impl FnOnce() + Send + 'static) {
    drop(PAUSING.send((Instant::now() + mean.mul_f64(2.0 * fastrand::f64()), Box::new(wake))));
}

fn wake_in_time(writers: &mpsc::Receiver<(Instant, Wake)>) {
    // A sequence number makes the keys unique if two writers are due at the same time.
    let (mut due, mut numbers) = (BTreeMap::new(), 0_u64..);
    loop {
        let first = due.is_empty().then(|| writers.recv().ok()).flatten();
        let new = first.into_iter().chain(writers.try_iter()).zip(&mut numbers);
        due.extend(new.map(|((time, wake), number)| ((time, number), wake)));
        let Some(next) = due.first_entry() else { return };
        match next.key().0.checked_duration_since(Instant::now()) {
            Some(left) => {
                let used =
                    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
                CPU_NS.store(used.as_nanos().try_into().unwrap_or(u64::MAX), Relaxed);
                thread::sleep(left.min(STEP));
            }
            None => next.remove()(),
        }
    }
}
