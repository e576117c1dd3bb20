//! Waits for the first of two futures.
//!
//! It stands for `tokio::select!`, because the library does not use tokio's macros. Timeouts are in `progress.rs`.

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
