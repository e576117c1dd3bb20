//! Limits the number of connections. At the limit, the one that has been idle for longest makes room.

use crate::config::files_max;
use crate::member::Permit;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore};
use tokio::time::{sleep, timeout};

/// Files that connections must leave for the log, the database and the other members, as in etcd.
const RESERVED_FILES: u64 = 150;

/// How many of the reserved files the ports for metrics and probes get.
const PROBE_FILES: usize = 16;

/// These ports also get one in this many places of the clients, because many scrapers may keep a connection.
const PROBE_SHARE: usize = 16;

/// A connection counts as idle after this time. Before that, its next request is probably on the way.
const IDLE_TIME_MIN: Duration = Duration::from_secs(1);

/// How often a waiting connection asks for room again. The chosen one may have got a request at the same moment.
const ASKING_PERIOD: Duration = Duration::from_millis(200);

/// The places for the connections to several listeners.
#[derive(Debug)]
pub(super) struct Places {
    free: Arc<Semaphore>,
    /// How many new connections wait for a place.
    waiting: AtomicUsize,
    /// The idle connections wait here, in the order in which they became idle.
    idle: Notify,
}

impl Default for Places {
    fn default() -> Self {
        Self::new(usize::try_from(files_max().saturating_sub(RESERVED_FILES)).unwrap_or(usize::MAX))
    }
}

impl Places {
    pub(super) fn new(count: usize) -> Self {
        let free = Arc::new(Semaphore::new(count.clamp(1, Semaphore::MAX_PERMITS)));
        Self { free, waiting: AtomicUsize::new(0), idle: Notify::new() }
    }

    /// Gives up some free places for good, and returns the places for metrics and probes.
    pub(super) fn split_for_probes(&self) -> Self {
        Self::new(
            PROBE_FILES + self.free.forget_permits(self.free.available_permits() / PROBE_SHARE),
        )
    }

    /// Waits for a place. Dropping the permit frees it.
    pub(super) async fn take(&self) -> Option<Permit> {
        match self.free.clone().try_acquire_owned() {
            Ok(place) => Some(place),
            Err(_) => self.make_room(self.free.clone().acquire_owned()).await.ok(),
        }
    }

    /// Ends idle connections, one at a time, until `room` resolves.
    pub(super) async fn make_room<F: Future>(&self, room: F) -> F::Output {
        self.waiting.fetch_add(1, Ordering::SeqCst);
        let (_waiting, mut room) = (Waiting(&self.waiting), pin!(room));
        loop {
            self.idle.notify_one();
            if let Ok(output) = timeout(ASKING_PERIOD, &mut room).await {
                return output;
            }
        }
    }

    /// Returns whether a new connection waits for a place.
    pub(super) fn are_scarce(&self) -> bool {
        self.waiting.load(Ordering::SeqCst) > 0
    }

    /// Waits until a connection that is idle from now on has to end. Returns the reason.
    pub(super) async fn evicted(&self) -> io::Error {
        sleep(IDLE_TIME_MIN).await;
        loop {
            self.idle.notified().await;
            // `Notify` keeps a notification for which no connection was idle.
            if self.are_scarce() {
                let text = "it was idle, and a new connection needed its place";
                return io::Error::new(io::ErrorKind::ConnectionAborted, text);
            }
        }
    }

    /// Waits for the first bytes of a client, unless its place is needed.
    pub(super) async fn while_idle<T>(
        &self,
        read: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        tokio::select! {
            biased;
            read = read => read,
            reason = self.evicted() => Err(reason),
        }
    }
}

struct Waiting<'a>(&'a AtomicUsize);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::task::JoinHandle;

    #[test]
    fn probes_get_some_reserved_files_and_a_share_of_the_others() {
        for (count, expected) in [(10, [10, 16]), (1600, [1500, 116])] {
            let clients = Places::new(count);
            let probes = clients.split_for_probes();
            assert_eq!([clients, probes].map(|it| it.free.available_permits()), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn each_connection_beyond_the_limit_ends_the_oldest_idle_one() {
        let (places, mut idle) = (Arc::new(Places::new(3)), Vec::new());
        for _ in 0..3 {
            let (place, places) = (places.take().await, places.clone());
            idle.push(tokio::spawn(async move {
                let _place = place;
                places.evicted().await
            }));
            sleep(Duration::from_secs(100_000)).await;
        }
        let mut new = Vec::new();
        for count in 0..3 {
            let ended: Vec<_> = idle.iter().map(JoinHandle::is_finished).collect();
            assert_eq!(ended, [count > 0, count > 1, false]);
            new.push(places.take().await);
            sleep(Duration::from_secs(10)).await;
        }
        // Busy connections keep their places, and a wait that is over ends no later connection.
        timeout(Duration::from_secs(10), places.take()).await.unwrap_err();
        timeout(Duration::from_secs(10), places.evicted()).await.unwrap_err();
    }
}
