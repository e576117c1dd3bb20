//! Runs work that waits for the disk, on threads that serve no connection.

use crate::error::Error;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio::task::{JoinSet, spawn_blocking};

/// Limits how much work of one kind runs at a time. Clones share the limit.
#[derive(Clone, Debug)]
pub(crate) struct Permits(Arc<Semaphore>);

impl Permits {
    pub(super) fn new(at_a_time: usize) -> Self {
        Self(Arc::new(Semaphore::new(at_a_time)))
    }

    pub(crate) fn are_all_taken(&self) -> bool {
        self.0.available_permits() == 0
    }

    /// Waits for a permit, and then runs the work.
    ///
    /// A connection does not poll its calls while its client does not read. If a call waited for the
    /// permit itself, it could get one and never return it. So a new task waits.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (permits, mut task) = (self.0.clone(), JoinSet::new());
        task.spawn(async {
            let permit = permits.acquire_owned().await;
            run_blocking(move || {
                let _permit = permit;
                work()
            })
            .await
        });
        task.join_next().await.and_then(Result::ok).unwrap_or(Err(Error::Stopped))
    }
}

/// Runs work at once, on a thread that may block.
pub(crate) async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    spawn_blocking(work).await.map_err(|_| Error::Stopped)
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_caller_that_does_not_go_on_keeps_no_permit() {
        let permits = Permits::new(1);
        let (end, ended) = std::sync::mpsc::channel::<()>();
        let mut first = Box::pin(permits.run(move || ended.recv()));
        assert!((&mut first).now_or_never().is_none());
        let mut second = Box::pin(permits.run(|| ()));
        assert!((&mut second).now_or_never().is_none());
        drop(end);
        assert_eq!(permits.run(|| 3).await, Ok(3));
    }
}
