//! Reads the parts of a response as the client takes them. If the client is slow, reads the rest into memory.
//!
//! Once the response is in memory, a compaction cannot make it fail.

use futures_util::{Stream, StreamExt, stream};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout_at};

/// For how long the client sets the pace.
const PACED_TIME: Duration = Duration::from_secs(1);

/// Returns the same parts. After [`PACED_TIME`] a task reads the rest into memory, so that the reader does not delay a
/// compaction.
///
/// `room` is the budget for all parts. It is dropped with the result.
pub(super) fn read_ahead<T: Send + 'static, R: Send>(
    parts: impl Stream<Item = T> + Send + 'static,
    room: R,
) -> impl Stream<Item = T> + Send {
    let ((sender, mut receiver), deadline) = (mpsc::channel(1), Instant::now() + PACED_TIME);
    tokio::spawn(async move {
        let (mut parts, mut waiting) = (Box::pin(parts), VecDeque::new());
        while let Some(part) = parts.next().await {
            waiting.push_back(part);
            while !waiting.is_empty()
                && let Ok(place) = timeout_at(deadline, sender.reserve()).await
            {
                place.ok()?.send(waiting.pop_front()?);
            }
        }
        drop(parts);
        for part in waiting {
            sender.send(part).await.ok()?;
        }
        Some(())
    });
    stream::poll_fn(move |context| {
        let _ = &room;
        receiver.poll_recv(context)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use tokio::time::sleep;

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_keeps_the_source_only_for_a_moment() {
        for is_read in [true, false] {
            let source = Arc::new(());
            let (weak, parts) = (Arc::downgrade(&source), stream::repeat(source).take(10));
            let mut parts = read_ahead(parts.enumerate().map(|(number, _)| number), ()).boxed();
            assert_eq!(parts.next().await, Some(0));
            sleep(PACED_TIME / 2).await;
            assert!(weak.strong_count() > 0, "nothing is read ahead yet");
            let parts = is_read.then_some(parts);
            sleep(PACED_TIME).await;
            assert_eq!(weak.strong_count(), 0);
            if let Some(parts) = parts {
                assert_eq!(parts.collect::<Vec<_>>().await, Vec::from_iter(1..10));
            }
        }
    }
}
