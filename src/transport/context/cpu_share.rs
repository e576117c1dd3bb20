//! Limits the CPU time of handshakes with strangers.
//!
//! `accept/secure.rs` makes the handshakes, and `slots.rs` limits the number of connections.

use crate::transport::net::first::next_poll;
use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

/// For each moment of work, the thread has this many for everything else.
const PAUSE_FACTOR: u32 = 9;

/// A step counts as at most this long. The rest is time in which the thread did not run, or in which aws-lc seeded
/// its random numbers. That took 150 ms in the first handshake of a busy machine.
const STEP_MAX: Duration = Duration::from_millis(20);

/// Gives a group of futures together a tenth of a thread's time.
///
/// A handshake takes the server up to a few milliseconds, and the client almost nothing. So a few strangers could
/// keep the thread busy, on which raft runs too.
#[derive(Debug)]
pub(crate) struct CpuShare {
    /// When the next future may run. The lock lets them run in the order in which they were woken.
    next: Mutex<Instant>,
}

impl CpuShare {
    pub(crate) fn new() -> Self {
        Self { next: Mutex::new(Instant::now()) }
    }

    /// Runs `future`, and pauses before each step for as long as the share demands.
    pub(crate) async fn run<F: Future>(&self, future: F) -> F::Output {
        let mut future = pin!(future);
        loop {
            let mut next = self.next.lock().await;
            sleep_until(*next).await;
            let start = Instant::now();
            let step = poll_fn(|cx| Poll::Ready(future.as_mut().poll(cx))).await;
            *next = Instant::now() + start.elapsed().min(STEP_MAX) * PAUSE_FACTOR;
            drop(next);
            match step {
                Poll::Ready(output) => return output,
                Poll::Pending => next_poll().await,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tokio::time::advance;

    #[tokio::test(start_paused = true)]
    async fn leaves_nine_tenths_of_the_time_to_others() {
        let share = Arc::new(CpuShare::new());
        let start = Instant::now();
        let work = || async {
            for _ in 0..5 {
                // Stands for a computation.
                advance(Duration::from_millis(2)).await;
                tokio::task::yield_now().await;
            }
        };
        let tasks: Vec<_> = (0..4)
            .map(|_| {
                let (share, work) = (share.clone(), work());
                tokio::spawn(async move { share.run(work).await })
            })
            .collect();
        for task in tasks {
            task.await.unwrap();
        }
        let busy = Duration::from_millis(4 * 5 * 2);
        assert!(start.elapsed() >= busy * 9, "{:?}", start.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_of_the_thread_causes_no_long_pause() {
        let share = CpuShare::new();
        share.run(advance(Duration::from_secs(1))).await;
        let start = Instant::now();
        share.run(async {}).await;
        assert!(start.elapsed() < Duration::from_millis(200), "{:?}", start.elapsed());
    }
}
