//! Answers the heartbeats of all groups of a host in one task.

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use std::panic::AssertUnwindSafe;
use tokio::sync::mpsc;
use tokio::task::unconstrained;

/// The channel can be unbounded, because each group limits its number of open heartbeats.
#[derive(Clone, Debug)]
pub(crate) struct Heartbeats(mpsc::UnboundedSender<BoxFuture<'static, ()>>);

impl Heartbeats {
    /// Returns the queue, and the future that runs the queued futures. Dropping that future cancels them.
    pub(super) fn new() -> (Self, impl Future<Output = ()>) {
        let (sender, mut queued) = mpsc::unbounded_channel::<BoxFuture<'static, ()>>();
        // Catch panics from user code, so that the task keeps answering the other heartbeats.
        // Turn off tokio's cooperative budget. With it, each poll would visit all ready futures and finish only a few.
        let run = |answer: BoxFuture<'static, ()>| {
            AssertUnwindSafe(unconstrained(answer)).catch_unwind().map(drop)
        };
        // The futures run concurrently, so that a group with a slow disk does not delay other groups.
        (
            Self(sender),
            stream::poll_fn(move |cx| queued.poll_recv(cx)).for_each_concurrent(None, run),
        )
    }

    pub(crate) fn run(&self, answer: BoxFuture<'static, ()>) {
        // Sending fails only after the host has stopped.
        let _ = self.0.send(answer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    #[tokio::test]
    async fn an_answer_that_hangs_or_panics_delays_no_other() {
        let ((heartbeats, all), (done, is_done)) = (Heartbeats::new(), oneshot::channel());
        heartbeats.run(Box::pin(std::future::pending()));
        heartbeats.run(Box::pin(async { panic!("planted") }));
        heartbeats.run(Box::pin(async { done.send(()).unwrap() }));
        tokio::select! {
            () = all => panic!("the task has ended"),
            result = is_done => result.unwrap(),
        }
    }
}
