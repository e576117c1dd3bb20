//! Timers that cost nearly nothing while they do not expire.
//!
//! A task polls its timers whenever a message wakes it. tokio's `Sleep` then registers the waker again, and a new
//! `Sleep` locks the runtime's timers twice.
//!
//! The durations are in `settings/config.rs`, and `progress.rs` builds the timeout for a silent peer.

use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::task::unconstrained;
use tokio::time::{Instant, Sleep, sleep_until};

/// A tick that is later than this delays the next ones, as with tokio's `MissedTickBehavior::Delay`.
const LATE: Duration = Duration::from_millis(5);

/// Waits for a deadline that is usually postponed before it is reached.
///
/// Postponing does not touch the timer. It fires at the old deadline, and is then set to the new one.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct LazyTimer(Option<(Pin<Box<Sleep>>, Waker)>);

impl LazyTimer {
    /// Returns `Ready` once `due` has passed.
    #[inline]
    pub fn poll(&mut self, due: Instant, cx: &mut Context<'_>) -> Poll<()> {
        let is_set = self.0.as_ref().is_some_and(|(sleep, waker)| {
            sleep.deadline() <= due && !sleep.is_elapsed() && waker.will_wake(cx.waker())
        });
        if is_set { Poll::Pending } else { self.set(due, cx) }
    }

    #[cold]
    fn set(&mut self, due: Instant, cx: &mut Context<'_>) -> Poll<()> {
        let (sleep, waker) =
            self.0.get_or_insert_with(|| (Box::pin(sleep_until(due)), cx.waker().clone()));
        waker.clone_from(cx.waker());
        if sleep.deadline() != due {
            sleep.as_mut().reset(due);
        }
        // A task that has used up its budget would get `Pending` from a timer that does not know its waker.
        Pin::new(&mut unconstrained(sleep)).poll(cx)
    }
}

/// Ticks with a period. After a pause of the process, it ticks only once.
#[derive(Debug)]
pub(crate) struct Ticks {
    timer: LazyTimer,
    period: Duration,
    pub(crate) next: Instant,
}

impl Ticks {
    pub(crate) fn new(period: Duration) -> Self {
        Self { timer: LazyTimer::default(), period, next: Instant::now() + period }
    }

    pub(crate) const fn period(&self) -> Duration {
        self.period
    }

    #[inline]
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        ready!(self.timer.poll(self.next, cx));
        let now = Instant::now();
        self.next = if now > self.next + LATE { now } else { self.next } + self.period;
        Poll::Ready(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::poll_fn;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn follows_a_time_that_moves_in_both_directions() {
        for (first, then) in [(1, 3), (3, 1), (2, 2)] {
            let (start, mut timer) = (Instant::now(), LazyTimer::default());
            poll_fn(|cx| Poll::Ready(timer.poll(start + first * SECOND, cx).is_pending())).await;
            for _ in 0..2 {
                poll_fn(|cx| timer.poll(start + then * SECOND, cx)).await;
                assert_eq!(start.elapsed(), then * SECOND);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn wakes_the_task_that_has_polled_last() {
        let (due, mut timer) = (Instant::now() + SECOND, LazyTimer::default());
        assert!(timer.poll(due, &mut Context::from_waker(Waker::noop())).is_pending());
        let rang = tokio::spawn(poll_fn(move |cx| timer.poll(due, cx)));
        tokio::time::timeout(2 * SECOND, rang).await.unwrap().unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn rings_for_a_task_that_had_used_up_its_budget() {
        let (due, mut timer) = (Instant::now() + SECOND, LazyTimer::default());
        let rang = tokio::spawn(poll_fn(move |cx| {
            while Instant::now() < due
                && timer.0.is_none()
                && std::pin::pin!(tokio::task::coop::consume_budget()).poll(cx).is_ready()
            {
            }
            timer.poll(due, cx)
        }));
        tokio::time::timeout(2 * SECOND, rang).await.unwrap().unwrap();
    }
}
