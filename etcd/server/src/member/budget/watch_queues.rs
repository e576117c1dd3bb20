//! Limits the events that wait for clients who do not read their watches.
//!
//! The store queues 4 MiB for each stream, and a member may have many thousands of streams.

use super::ClientAddress;
use crate::member::{Member, run_blocking};
use crate::metrics::WatchLoad;
use crate::mutex::lock;
use raftwire_mvcc::WatchStream;
use std::cmp::Reverse;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tracing::warn;

/// A stream has stalled if its client has read nothing between two checks.
const CHECK_PERIOD: Duration = Duration::from_secs(2);

/// The streams of all watches of a member. Clones share the list.
#[derive(Clone, Debug)]
pub(crate) struct WatchQueues {
    streams: Arc<Mutex<Vec<Queue>>>,
    /// How much the stalled streams may queue together.
    bytes_max: usize,
}

#[derive(Clone, Debug)]
struct Queue {
    stream: Weak<WatchStream>,
    remote: ClientAddress,
    /// How many checks in a row have found the stream stalled.
    stalls: Arc<AtomicU64>,
}

impl WatchQueues {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self { streams: Arc::default(), bytes_max }
    }

    pub(crate) fn add(&self, stream: &Arc<WatchStream>, remote: ClientAddress) {
        lock(&self.streams).push(Queue {
            stream: Arc::downgrade(stream),
            remote,
            stalls: Arc::default(),
        });
    }

    pub(crate) fn load(&self) -> WatchLoad {
        let (all, mut load) = (lock(&self.streams).clone(), WatchLoad::default());
        for stream in all.into_iter().filter_map(|queue| queue.stream.upgrade()) {
            let [watches, behind, events] = stream.load().map(|count| count as u64);
            load.streams += 1;
            load.watches += watches;
            load.behind += behind;
            load.events += events;
        }
        load
    }

    /// Checks the streams again and again. It never returns.
    pub(crate) async fn run(&self, member: &Member) {
        member.store().set_watch_reserve(self.bytes_max);
        loop {
            member.pause(CHECK_PERIOD).await;
            if !lock(&self.streams).is_empty() {
                let this = self.clone();
                // This fails only when the member stops.
                let _ = run_blocking(move || this.check()).await;
            }
        }
    }

    /// Drops the events of the clients that have not read for the longest time, until the others fit into the limit.
    fn check(&self) {
        let mut streams = lock(&self.streams);
        streams.retain(|queue| queue.stream.strong_count() > 0);
        // New streams must not wait for the check.
        let all = streams.clone();
        drop(streams);
        let measure = |Queue { stream, remote, stalls }| {
            let stream = stream.upgrade()?;
            let bytes = stream.stalled_bytes();
            let count = if bytes > 0 { stalls.load(Relaxed) + 1 } else { 0 };
            stalls.store(count, Relaxed);
            (bytes > 0).then_some((bytes, count, stream, remote))
        };
        let mut stalled: Vec<_> = all.into_iter().filter_map(measure).collect();
        let queued_bytes: usize = stalled.iter().map(|(bytes, ..)| bytes).sum();
        if queued_bytes <= self.bytes_max {
            return;
        }
        stalled.sort_by_key(|(bytes, stalls, ..)| Reverse((*stalls, *bytes)));
        let (mut left, mut first) = (queued_bytes, None);
        for (bytes, _, stream, remote) in &stalled {
            if left <= self.bytes_max {
                break;
            }
            stream.drop_events();
            left -= bytes;
            first = first.or(Some(remote));
        }
        if let Some(remote) = first {
            warn!(
                "remote-addr" = %remote,
                "stalled-streams" = stalled.len(),
                "queued-bytes" = queued_bytes,
                "clients do not read their watches; they will get their events from the history, unless it is compacted"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire_bolt::Database;
    use raftwire_mvcc::Store;
    use raftwire_mvcc::messages::{PutRequest, WatchCreateRequest};

    #[test]
    fn paused_watchers_of_one_key_share_the_reserve_and_outlast_a_compaction() {
        let file = Box::new(tempfile::tempfile().unwrap());
        let database = Database::with_file(file, &Default::default()).unwrap();
        let (store, queues) =
            (Store::open(database, Default::default()).unwrap(), WatchQueues::new(48 << 20));
        store.set_watch_reserve(queues.bytes_max);
        let streams = [(); 10].map(|()| Arc::new(store.watch_stream()));
        for stream in &streams {
            queues.add(stream, ClientAddress(None));
            stream.create(&WatchCreateRequest { key: "a".into(), ..Default::default() });
            assert!(stream.next().unwrap().unwrap().created);
        }
        for _ in 0..100 {
            let value = vec![0; 500_000].into();
            store.put(&PutRequest { key: "a".into(), value, ..Default::default() }).unwrap();
        }
        (0..2).for_each(|_| queues.check());
        store.compact(store.revision()).unwrap();
        for stream in streams {
            let responses = std::iter::from_fn(|| stream.next().unwrap());
            assert_eq!(responses.map(|it| it.events.len()).sum::<usize>(), 100);
        }
    }

    /// A store with watches of single keys, and the limits of a member divided by four.
    struct Scene {
        store: Store,
        queues: WatchQueues,
    }

    impl Scene {
        fn new() -> Self {
            let file = Box::new(tempfile::tempfile().unwrap());
            let database = Database::with_file(file, &Default::default()).unwrap();
            let store = Store::open(database, Default::default()).unwrap();
            store.set_watch_reserve(32 << 20);
            Self { store, queues: WatchQueues::new(32 << 20) }
        }

        fn watch(&self, key: &str) -> Arc<WatchStream> {
            let stream = Arc::new(self.store.watch_stream());
            self.queues.add(&stream, ClientAddress(None));
            stream.create(&WatchCreateRequest { key: key.to_owned().into(), ..Default::default() });
            assert!(stream.next().unwrap().unwrap().created);
            stream
        }

        /// Writes values of 1 MB.
        fn put(&self, key: &str, count: usize) {
            let (key, value) = (key.to_owned().into(), vec![0; 1_000_000].into());
            let put = PutRequest { key, value, ..Default::default() };
            (0..count).for_each(|_| _ = self.store.put(&put).unwrap());
        }

        /// Lets the client of a stream go on after a compaction. Returns how many events it gets.
        fn resume(&self, stream: &WatchStream) -> usize {
            (0..2).for_each(|_| self.queues.check());
            self.store.put(&PutRequest { key: "none".into(), ..Default::default() }).unwrap();
            self.store.compact(self.store.revision()).unwrap();
            std::iter::from_fn(|| stream.next().unwrap()).map(|it| it.events.len()).sum()
        }
    }

    #[test]
    fn a_client_that_has_stopped_reading_leaves_the_reserve_to_one_that_pauses() {
        for (key, early_puts) in [("b", 0), ("b", 5), ("b", 10), ("a", 0)] {
            let scene = Scene::new();
            let stopped = scene.watch("a");
            let early = (key == "b").then(|| scene.watch(key));
            scene.put(key, early_puts);
            scene.put("a", 50);
            // A response at the end of the queue must not keep the events before it.
            stopped.create(&WatchCreateRequest { key: "c".into(), ..Default::default() });
            let paused = early.unwrap_or_else(|| scene.watch(key));
            scene.put(key, 10 - early_puts);
            let events = stopped.load()[2] + paused.load()[2];
            assert_eq!(scene.resume(&paused), 10, "{key} {early_puts}");
            assert!(events <= 2 * 4 + 34, "{events} MB are queued");
        }
    }

    #[test]
    fn many_clients_that_have_stopped_reading_pay_although_their_queues_are_shorter() {
        // The first clients fill the reserve, and the others the limit for stalled streams.
        for (clients, puts) in [(8, 8), (16, 2)] {
            let scene = Scene::new();
            let stopped = (0..clients).map(|number| {
                let stream = scene.watch(&number.to_string());
                scene.put(&number.to_string(), puts);
                stream
            });
            let _stopped: Vec<_> = stopped.collect();
            (0..3).for_each(|_| scene.queues.check());
            let paused = scene.watch("b");
            scene.put("b", 10);
            assert_eq!(scene.resume(&paused), 10, "{clients} clients");
        }
    }

    #[test]
    fn stalled_streams_share_a_limit_and_lose_no_event() {
        let file = Box::new(tempfile::tempfile().unwrap());
        let database = Database::with_file(file, &Default::default()).unwrap();
        let store = Store::open(database, Default::default()).unwrap();
        let queues = WatchQueues::new(250_000);
        let streams = ["a", "b", "c", "d", "e"].map(|key| {
            let stream = Arc::new(store.watch_stream());
            queues.add(&stream, ClientAddress(None));
            stream.create(&WatchCreateRequest { key: key.into(), ..Default::default() });
            assert!(stream.next().unwrap().unwrap().created);
            let value = vec![0; 100_000].into();
            store.put(&PutRequest { key: key.into(), value, ..Default::default() }).unwrap();
            stream
        });
        let queued = || streams.iter().filter(|stream| stream.stalled_bytes() > 0).count();
        queues.check();
        assert_eq!(queued(), 5, "the clients have just read");
        queues.check();
        assert_eq!(queued(), 2);
        for stream in streams {
            assert_eq!(stream.next().unwrap().unwrap().events.len(), 1);
        }
        queues.check();
        assert!(lock(&queues.streams).is_empty());
    }
}
