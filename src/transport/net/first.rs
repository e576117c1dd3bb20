//! Waits for the first of two futures, or for the next poll.
//!
//! `first` stands for `tokio::select!`, because the library does not use tokio's macros. Timeouts are in `progress.rs`.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

/// The result of the future that has finished first.
pub(crate) enum First<L, R> {
    Left(L),
    Right(R),
}

/// Runs both futures until one finishes. `left` is always polled first.
pub(crate) async fn first<L, R>(
    left: impl Future<Output = L>,
    right: impl Future<Output = R>,
) -> First<L, R> {
    let (mut left, mut right) = (pin!(left), pin!(right));
    poll_fn(|cx| match left.as_mut().poll(cx) {
        Poll::Ready(done) => Poll::Ready(First::Left(done)),
        Poll::Pending => right.as_mut().poll(cx).map(First::Right),
    })
    .await
}

/// Waits until the task is polled again. Unlike `yield_now`, it does not wake the task.
pub(crate) async fn next_poll() {
    let mut is_first = true;
    poll_fn(|_| if std::mem::take(&mut is_first) { Poll::Pending } else { Poll::Ready(()) }).await;
}
