//! Counts the ticks of the member's loop.
//!
//! On an idle member a wake-up costs more than the work of a tick. A leader's heartbeats wake a follower anyway, so
//! it makes its ticks then, before it reads the message. Its timer fires only if the heartbeats end.
//! So a tick may be up to two periods late, but it is never early.

use std::pin::Pin;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// For how many periods a tick may wait for a heartbeat. One is not enough: tokio also wakes up to 64 ms before a timer.
const LATE_TICKS_MAX: u32 = 2;
/// With a shorter election timeout, no tick waits.
const ELECTION_TICKS_MIN: u32 = 5;

pub(super) struct Ticks {
    period: Duration,
    /// When the next tick is due.
    due: Instant,
    /// For how many periods it may wait.
    late_ticks: u32,
    may_wait: bool,
    timer: Pin<Box<Sleep>>,
}

impl Ticks {
    pub(super) fn new(period: Duration, election_ticks: u32) -> Self {
        let (due, may_wait) =
            (after(Instant::now(), period, 1), election_ticks >= ELECTION_TICKS_MIN);
        Self { period, due, late_ticks: 0, may_wait, timer: Box::pin(sleep_until(due)) }
    }

    /// Lets the next tick wait for another heartbeat.
    pub(super) fn heard_heartbeat(&mut self) {
        self.late_ticks = if self.may_wait { LATE_TICKS_MAX } else { 0 };
    }

    /// Returns how many ticks to make now. After a long fsync that is at most one, plus those that waited for a heartbeat.
    pub(super) fn take(&mut self) -> u32 {
        let now = Instant::now();
        if now < self.due {
            return 0;
        }
        let count_max = 1 + std::mem::take(&mut self.late_ticks);
        let mut next = (1..=count_max).map(|count| (count, after(self.due, self.period, count)));
        let stalled = || (count_max, after(now, self.period, 1));
        let (count, due) = next.find(|(_, due)| now < *due).unwrap_or_else(stalled);
        self.due = due;
        count
    }

    /// Returns when a tick cannot wait any longer.
    pub(super) async fn wait(&mut self) {
        let deadline = after(self.due, self.period, self.late_ticks);
        if self.timer.deadline() != deadline {
            // After `reset`, tokio would still wake up at the old time.
            self.timer.set(sleep_until(deadline));
        }
        self.timer.as_mut().await;
    }
}

/// Returns the time `count` periods after `start`. A period counts as a year at most, so that no sum overflows.
fn after(start: Instant, period: Duration, count: u32) -> Instant {
    start + period.min(Duration::from_secs(365 * 86_400)) * count
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{advance, timeout_at};

    const PERIOD: Duration = Duration::from_millis(100);

    #[tokio::test(start_paused = true)]
    async fn heartbeats_replace_the_timer_and_no_tick_is_lost_or_early() {
        for seed in 0..20 {
            let (mut random, start) = (fastrand::Rng::with_seed(seed), Instant::now());
            let (mut ticks, mut count) = (Ticks::new(PERIOD, 10), 0);
            let mut check = |ticks: &mut Ticks| {
                count += u128::from(ticks.take());
                assert_eq!(count, start.elapsed().as_millis() / PERIOD.as_millis(), "seed {seed}");
            };
            ticks.heard_heartbeat();
            for _ in 0..100 {
                let next = Instant::now() + Duration::from_millis(random.u64(1..190));
                assert!(timeout_at(next, ticks.wait()).await.is_err(), "seed {seed}");
                check(&mut ticks);
                ticks.heard_heartbeat();
            }
            // The leader is gone.
            for periods_max in [1 + LATE_TICKS_MAX, 1, 1] {
                let before = Instant::now();
                ticks.wait().await;
                assert!(before.elapsed() <= PERIOD * periods_max, "seed {seed}");
                check(&mut ticks);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_counts_as_few_ticks() {
        let mut ticks = Ticks::new(PERIOD, 10);
        ticks.heard_heartbeat();
        advance(20 * PERIOD).await;
        assert_eq!([ticks.take(), ticks.take()], [1 + LATE_TICKS_MAX, 0]);
        advance(20 * PERIOD).await;
        assert_eq!(ticks.take(), 1);
    }
}
