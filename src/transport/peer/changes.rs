//! Wakes the tasks that wait for a change of a peer.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::task::{Poll, Waker};
use tokio::sync::Notify;

/// A `Notify` whose waiters cost nearly nothing to poll.
///
/// The reader of a stream polls its waiter for each message, and tokio's would take a lock each time.
#[derive(Debug, Default)]
pub(super) struct Changes {
    notify: Notify,
    /// How many calls of `announce` have begun, and how many have ended.
    begun: AtomicU64,
    ended: AtomicU64,
}

impl Changes {
    pub(super) fn announce(&self) {
        self.begun.fetch_add(1, SeqCst);
        self.notify.notify_waiters();
        self.ended.fetch_add(1, SeqCst);
    }

    /// Waits until `check` returns something. It checks first, and then after each change.
    pub(super) async fn until<T>(&self, check: impl Fn() -> Option<T>) -> T {
        loop {
            let ended = self.ended.load(SeqCst);
            let mut notified = pin!(self.notify.notified());
            if let Some(found) = check() {
                return found;
            }
            let mut registered = None::<Waker>;
            poll_fn(|cx| {
                // If `announce` has not run since this waiter was created, tokio still holds the registered waker.
                let is_unchanged = self.begun.load(SeqCst) == ended;
                if is_unchanged && registered.as_ref().is_some_and(|it| it.will_wake(cx.waker())) {
                    return Poll::Pending;
                }
                registered = Some(cx.waker().clone());
                notified.as_mut().poll(cx)
            })
            .await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::task::Context;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn two_tasks_that_take_turns_miss_no_change() {
        let shared = Arc::new((Changes::default(), AtomicU64::new(0)));
        let tasks = [0, 1].map(|first| {
            let shared = shared.clone();
            tokio::spawn(async move {
                let (changes, turn) = &*shared;
                for own in (first..20_000).step_by(2) {
                    let mut waiting =
                        pin!(changes.until(|| (turn.load(SeqCst) == own).then_some(())));
                    // The task's own waker must replace this one.
                    if waiting.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
                        waiting.await;
                    }
                    turn.fetch_add(1, SeqCst);
                    changes.announce();
                }
            })
        });
        for task in tasks {
            tokio::time::timeout(std::time::Duration::from_secs(60), task).await.unwrap().unwrap();
        }
        assert_eq!(shared.1.load(SeqCst), 20_000);
    }
}
