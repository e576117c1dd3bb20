//! Moves a connection to the runtime of the [`HttpHandler`](crate::transport::HttpHandler), and back.
//!
//! If raft syncs its log on the transport's thread, all connections on that thread wait for the sync.
//! A TCP connection on another runtime does not wait.

use crate::transport::lock;
use crate::transport::net::first::next_poll;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::Poll;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

type Work = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The runtime on which a connection should run. `None` means the transport's runtime.
#[derive(Clone, Debug, Default)]
pub(super) struct RuntimeChoice(Arc<Mutex<Option<Handle>>>);

impl RuntimeChoice {
    /// Runs `work`, and moves it to another runtime whenever it calls [`go`](Self::go).
    /// Dropping the returned future cancels `work`, even while `work` runs on the other runtime.
    pub(super) async fn run(self, mut work: Work) {
        while let Some(leaving) = self.clone().stay(work, false).await {
            let Some(runtime) = lock(&self.0).clone() else { return };
            let mut away = JoinSet::new();
            away.spawn_on(self.clone().stay(leaving, true), &runtime);
            let Some(Ok(Some(back))) = away.join_next().await else { return };
            work = back;
        }
    }

    /// Moves the calling future to `runtime`. The caller must not run there already.
    pub(super) async fn go(&self, runtime: Option<Handle>) {
        *lock(&self.0) = runtime;
        // This needs no waker, because the task on the other runtime begins with a poll.
        next_poll().await;
    }

    /// Polls `work` to its end. Returns the unfinished `work` if `work` asks for another runtime.
    async fn stay(self, mut work: Work, is_away: bool) -> Option<Work> {
        let leaves = poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Pending if self.is_away() != is_away => Poll::Ready(true),
            polled => polled.map(|()| false),
        });
        leaves.await.then_some(work)
    }

    pub(super) fn is_away(&self) -> bool {
        lock(&self.0).is_some()
    }
}
