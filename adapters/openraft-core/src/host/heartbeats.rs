//! One task of a host waits for the answers to the heartbeats of all its groups.

use super::groups::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use std::panic::AssertUnwindSafe;
use tokio::sync::mpsc;
use tokio::task::unconstrained;

/// The channel needs no limit, because each heartbeat holds one of its group's places.
#[derive(Clone, Debug)]
pub(crate) struct Heartbeats(mpsc::UnboundedSender<BoxFuture<'static, ()>>);

impl Heartbeats {
    /// Also returns the future that runs all answers. Dropping it ends them.
    pub(super) fn new() -> (Self, impl Future<Output = ()>) {
        let (sender, mut queued) = mpsc::unbounded_channel::<BoxFuture<'static, ()>>();
        // A panic in the code of a user's type must not end the other answers.
        // If they shared tokio's budget, each poll of the task would visit all ready answers, and finish only a few.
        let run = |answer: BoxFuture<'static, ()>| {
            AssertUnwindSafe(unconstrained(answer)).catch_unwind().map(drop)
        };
        // The answers run side by side, so that a group with a slow disk delays no other.
        (
            Self(sender),
            stream::poll_fn(move |cx| queued.poll_recv(cx)).for_each_concurrent(None, run),
        )
    }

    pub(crate) fn run(&self, answer: BoxFuture<'static, ()>) {
        // The host has stopped if this fails.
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
