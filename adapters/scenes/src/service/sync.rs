//! The time that a log takes to reach the disk.

use super::state::lock;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::sleep;

type Done = Box<dyn FnOnce() + Send>;

/// Runs the syncs of one log in order. The writes that come during a sync share the next one.
#[derive(Clone)]
pub(super) struct Syncer {
    /// Returns how long the next sync takes.
    time: Arc<dyn Fn() -> Duration + Send + Sync>,
    /// It is `None` while no sync runs.
    waiting: Arc<Mutex<Option<Vec<Done>>>>,
}

impl Syncer {
    pub(super) fn new(time: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { time: Arc::new(time), waiting: Arc::default() }
    }

    pub(super) async fn sync(&self) {
        let (done, is_done) = oneshot::channel();
        self.after_sync(move || _ = done.send(()));
        let _ = is_done.await;
    }

    pub(super) fn after_sync(&self, done: impl FnOnce() + Send + 'static) {
        if let Some(waiting) = &mut *lock(&self.waiting) {
            return waiting.push(Box::new(done));
        }
        let time = (self.time)();
        if time.is_zero() {
            return done();
        }
        *lock(&self.waiting) = Some(Vec::new());
        tokio::spawn(self.clone().run(time, vec![Box::new(done)]));
    }

    async fn run(self, mut time: Duration, mut batch: Vec<Done>) {
        loop {
            sleep(time).await;
            batch.into_iter().for_each(|done| done());
            let waiting = &mut *lock(&self.waiting);
            batch = waiting.take().unwrap_or_default();
            if batch.is_empty() {
                return;
            }
            (*waiting, time) = (Some(Vec::new()), (self.time)());
        }
    }
}
