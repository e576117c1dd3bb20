//! The time that a log takes to reach the disk.

use crate::lock;
use futures_util::FutureExt;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::sleep;

/// Syncs the writes of a log whose entries have the type `E`. A vote or a truncation is a write without bytes.
pub trait Disk<E>: Send + Sync + 'static {
    /// Returns what the disk writes for these entries.
    fn encode(&self, _: &[E]) -> Vec<u8> {
        Vec::new()
    }

    /// The futures end in the order of the calls.
    fn write(&self, bytes: Vec<u8>) -> impl Future<Output = io::Result<()>> + Send + 'static;

    fn write_then(&self, bytes: Vec<u8>, done: impl FnOnce(io::Result<()>) + Send + 'static) {
        let synced = self.write(bytes);
        tokio::spawn(async { done(synced.await) });
    }
}

type Done = Box<dyn FnOnce() + Send>;

/// A disk that only takes time. It runs the syncs of one log in order, and the writes that come during a sync share the next one.
#[derive(Clone)]
pub struct Syncer {
    /// Returns how long the next sync takes.
    time: Arc<dyn Fn() -> Duration + Send + Sync>,
    /// It is `None` while no sync runs.
    waiting: Arc<Mutex<Option<Vec<Done>>>>,
}

impl Syncer {
    pub fn new(time: impl Fn() -> Duration + Send + Sync + 'static) -> Self {
        Self { time: Arc::new(time), waiting: Arc::default() }
    }

    pub fn sync(&self) -> impl Future<Output = ()> + use<> {
        let (done, is_done) = oneshot::channel();
        self.after_sync(move || _ = done.send(()));
        is_done.map(drop)
    }

    fn after_sync(&self, done: impl FnOnce() + Send + 'static) {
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

impl<E> Disk<E> for Syncer {
    fn write(&self, _: Vec<u8>) -> impl Future<Output = io::Result<()>> + Send + 'static {
        self.sync().map(Ok)
    }

    /// Needs no task, so a later write that takes no time cannot overtake this one.
    fn write_then(&self, _: Vec<u8>, done: impl FnOnce(io::Result<()>) + Send + 'static) {
        self.after_sync(|| done(Ok(())));
    }
}
