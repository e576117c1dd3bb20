//! What a client of watches gets.

use crate::support::{
    compact, database, pair, put, range, store_with, watch, watch_range, watching,
};
use bytes::Bytes;
use raftwire_mvcc::messages::{
    DeleteRangeRequest, Event, EventType, WatchCreateRequest, WatchResponse,
};
use raftwire_mvcc::{Options, Store, WatchStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Wake};

fn store() -> (Store, tempfile::TempDir) {
    store_with(Options::default())
}

fn next(stream: &WatchStream) -> WatchResponse {
    stream.next().unwrap().expect("a response")
}

fn revision(response: &WatchResponse) -> i64 {
    response.header.unwrap().revision
}

fn mod_revisions(events: &[Event]) -> Vec<i64> {
    events.iter().map(|event| pair(&event.kv).mod_revision).collect()
}

#[test]
fn announces_each_watch_before_its_events() {
    let (store, _dir) = store();
    put(&store, "a", "x");
    let stream = store.watch_stream();
    stream.create(&watch("a", 2));
    stream.create(&WatchCreateRequest { watch_id: 1, ..watch("b", 0) });
    stream.create(&watch("c", 0));
    for id in 0..3 {
        let response = next(&stream);
        assert!(response.created && !response.canceled);
        assert_eq!((response.watch_id, revision(&response)), (id, 2));
    }
    assert_eq!(mod_revisions(&next(&stream).events), [2]);
    assert_eq!(stream.next().unwrap(), None);
}

#[test]
fn says_why_a_watch_cannot_be_created() {
    let (store, _dir) = store();
    let stream = store.watch_stream();
    stream.create(&WatchCreateRequest { watch_id: 5, ..watch("a", 0) });
    assert_eq!(next(&stream).watch_id, 5);
    for (request, reason) in [
        (watch("a", -1), "etcdserver: mvcc: required revision has been compacted"),
        (watch_range("b", "a", 0), "mvcc: watcher range is empty"),
        (
            WatchCreateRequest { watch_id: 5, ..watch("b", 0) },
            "mvcc: duplicate watch ID provided on the WatchStream",
        ),
    ] {
        stream.create(&request);
        let response = next(&stream);
        assert_eq!((response.watch_id, response.created, response.canceled), (-1, true, true));
        assert_eq!(response.cancel_reason, reason);
    }
}

#[test]
fn all_watches_and_readers_share_the_stored_bytes() {
    let (store, _dir) = store();
    let streams = [(); 2].map(|()| watching(&store, &[watch_range("a", "b", 0)]));
    // Events copy small pairs, which share an allocation with their neighbours.
    put(&store, "a", vec![b'x'; 10_000]);
    let found = store.range(&range("a", "")).unwrap();
    for stream in &streams {
        assert_eq!(next(stream).events[0].kv.as_ptr(), found.kvs[0].as_ptr());
    }
}

#[test]
fn a_client_that_does_not_read_holds_little_memory_and_misses_nothing() {
    let (store, _dir) = store();
    let [slow, fast] = [(); 2].map(|()| watching(&store, &[watch("a", 0), watch("b", 0)]));
    let value = Bytes::from(vec![b'x'; 100_000]);
    for _ in 0..100 {
        put(&store, "a", value.clone());
        let last = put(&store, "b", "");
        assert_eq!(revision(&next(&fast)), last - 1);
        assert_eq!(revision(&next(&fast)), last);
        store.commit().unwrap();
        assert!(!fast.is_full());
    }
    assert!(slow.is_full());
    // Only the queue refers to old values. All others are in the file.
    let mut found = [Vec::new(), Vec::new()];
    while let Some(response) = slow.next().unwrap() {
        assert!(response.events.len() < 60, "one response for everything");
        let watch = usize::try_from(response.watch_id).unwrap();
        found[watch].extend(mod_revisions(&response.events));
    }
    let expected = [2, 3].map(|first| (first..202).step_by(2).collect::<Vec<i64>>());
    assert_eq!(found, expected);
    put(&store, "a", "y");
    assert_eq!(mod_revisions(&next(&slow).events), [202]);
}

#[test]
fn paused_clients_keep_as_many_large_events_as_in_etcd_while_the_reserve_lasts() {
    let (store, _dir) = store();
    store.set_watch_reserve(30 << 20);
    // Returns how many events the first client gets after a compaction.
    let kept = |clients: usize, puts: usize, bytes: usize| {
        let streams: Vec<_> = (0..clients).map(|_| watching(&store, &[watch("a", 0)])).collect();
        let value = Bytes::from(vec![b'x'; bytes]);
        (0..puts).for_each(|_| _ = put(&store, "a", value.clone()));
        store.compact(store.revision()).unwrap();
        std::iter::from_fn(|| streams[0].next().unwrap()).map(|it| it.events.len()).sum::<usize>()
    };
    assert_eq!(kept(1, 40, 500_000), 40);
    assert_eq!(kept(4, 40, 500_000), 40, "an event counts once for all clients");
    assert_eq!(kept(1, 80, 500_000), (34 << 20) / 500_000, "the reserve is used up");
    assert_eq!(kept(1, 60, 500_000), 60, "streams that end return their shares");
    assert_eq!(kept(1, 200, 100_000), 136);
}

#[test]
fn ends_a_watch_whose_revisions_are_compacted() {
    let (store, _dir) = store();
    for _ in 0..5 {
        put(&store, "a", "x");
    }
    let stream = store.watch_stream();
    stream.create(&watch("a", 2));
    stream.create(&watch("a", 5));
    compact(&store, 5).unwrap();
    assert!(next(&stream).created && next(&stream).created);
    let ended = next(&stream);
    assert_eq!((ended.watch_id, ended.canceled, ended.compact_revision), (0, true, 5));
    assert_eq!(ended.cancel_reason, "");
    assert_eq!(mod_revisions(&next(&stream).events), [5, 6]);
}

#[test]
fn adds_the_previous_pair_unless_it_is_compacted() {
    let (store, _dir) = store();
    let stream = watching(&store, &[WatchCreateRequest { prev_kv: true, ..watch("a", 0) }]);
    put(&store, "a", "x");
    put(&store, "a", "y");
    store.delete_range(&DeleteRangeRequest { key: "a".into(), ..Default::default() }).unwrap();
    compact(&store, 3).unwrap();
    let events = next(&stream).events;
    let values = events.iter().map(|event| event.prev_kv.as_ref().map(|it| pair(it).value));
    assert_eq!(values.collect::<Vec<_>>(), [None, None, Some("y".into())]);
    assert_eq!(events[2].r#type(), EventType::Delete);
}

#[test]
fn reports_progress_after_all_events() {
    let (store, _dir) = store();
    let stream = store.watch_stream();
    stream.request_progress();
    assert_eq!(stream.next().unwrap(), None, "there is no watch");
    put(&store, "a", "x");
    stream.create(&watch("a", 2));
    stream.request_progress();
    assert!(next(&stream).created);
    assert_eq!(next(&stream).events.len(), 1, "the watch was behind");
    assert_eq!(revision(&next(&stream)), 2);
    put(&store, "a", "y");
    put(&store, "b", "y");
    for _ in 0..9 {
        stream.request_progress();
    }
    assert_eq!(mod_revisions(&next(&stream).events), [3]);
    let progress = next(&stream);
    assert_eq!((progress.watch_id, revision(&progress), progress.events.len()), (-1, 4, 0));
    assert_eq!(stream.next().unwrap(), None, "one answer is enough");
    stream.create(&watch("a", 5));
    assert!(next(&stream).created);
    stream.request_progress();
    assert_eq!(stream.next().unwrap(), None, "a watch starts in the future");
}

#[test]
fn notifies_quiet_watches_of_progress() {
    let (store, _dir) = store();
    let notified = |key| WatchCreateRequest { progress_notify: true, ..watch(key, 0) };
    let stream = watching(&store, &[notified("a"), notified("b"), watch("b", 0)]);
    put(&store, "a", "x");
    assert_eq!(next(&stream).events.len(), 1);
    stream.notify_progress();
    let progress = next(&stream);
    assert_eq!((progress.watch_id, revision(&progress)), (1, 2));
    assert_eq!(stream.next().unwrap(), None);
    stream.notify_progress();
    assert_eq!([next(&stream).watch_id, next(&stream).watch_id], [0, 1]);
}

#[test]
fn splits_large_responses_if_the_client_allows_it() {
    let options = Options { watch_fragment_bytes: 1000, ..Options::default() };
    let (store, _dir) = store_with(options);
    let watches = [true, false].map(|fragment| WatchCreateRequest { fragment, ..watch("a", 0) });
    let stream = watching(&store, &watches);
    for bytes in [100, 300, 300, 300, 2000, 10] {
        put(&store, "a", vec![b'x'; bytes]);
    }
    let parts = [(); 4].map(|()| next(&stream));
    assert_eq!(
        parts.each_ref().map(|part| (part.events.len(), part.fragment)),
        [(3, true), (1, true), (1, true), (1, false)]
    );
    assert_eq!(next(&stream).events.len(), 6);
}

#[test]
fn a_canceled_watch_gets_no_more_events() {
    let (store, _dir) = store();
    let stream = watching(&store, &[watch("a", 0)]);
    put(&store, "a", "x");
    stream.cancel(0);
    stream.cancel(0);
    put(&store, "a", "y");
    let response = next(&stream);
    assert!(response.canceled && response.events.is_empty(), "{response:?}");
    assert_eq!(stream.next().unwrap(), None);
}

#[test]
fn wakes_the_task_that_waits_for_a_response() {
    #[derive(Default)]
    struct Counter(AtomicUsize);
    impl Wake for Counter {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
    let (store, _dir) = store();
    let stream = store.watch_stream();
    let counter = Arc::new(Counter::default());
    let waker = counter.clone().into();
    let poll = || match stream.poll_next(&mut Context::from_waker(&waker)) {
        Poll::Ready(response) => Some(response.unwrap()),
        Poll::Pending => None,
    };
    let wakes = || counter.0.load(Ordering::Relaxed);
    assert!(poll().is_none());
    stream.create(&watch("a", 0));
    assert_eq!(wakes(), 1);
    assert!(poll().unwrap().created);
    assert!(poll().is_none());
    put(&store, "b", "x");
    assert_eq!(wakes(), 1);
    put(&store, "a", "x");
    put(&store, "a", "x");
    assert_eq!(wakes(), 2, "the task is awake already");
    assert_eq!(poll().unwrap().events.len(), 2);
}

#[test]
fn continues_after_the_store_was_replaced() {
    let ((store, _dir), (leader, other)) = (store(), store());
    let stream = watching(&store, &[watch("a", 0)]);
    for store in [&store, &leader] {
        put(store, "a", "x");
    }
    for _ in 0..3 {
        put(&leader, "a", "y");
    }
    leader.commit().unwrap();
    drop(leader);
    let sent = Store::open(database(&other.path().join("db")), Options::default()).unwrap();
    drop(store.replace(sent));
    let events = [next(&stream), next(&stream)].map(|response| mod_revisions(&response.events));
    assert_eq!(events, [vec![2], vec![3, 4, 5]]);
    put(&store, "a", "z");
    assert_eq!(mod_revisions(&next(&stream).events), [6]);
}

#[test]
fn previous_pairs_count_for_the_size_of_a_response() {
    let (store, _dir) = store();
    let stream = watching(&store, &[WatchCreateRequest { prev_kv: true, ..watch("a", 0) }]);
    let value = Bytes::from(vec![b'x'; 400_000]);
    for _ in 0..10 {
        put(&store, "a", value.clone());
        put(&store, "a", "");
    }
    store.commit().unwrap();
    let (mut revisions, mut responses) = (Vec::new(), 0);
    while let Some(response) = stream.next().unwrap() {
        assert!(prost::Message::encoded_len(&response) < 2_000_000);
        assert_eq!(revision(&response), *mod_revisions(&response.events).last().unwrap());
        assert!(!response.fragment);
        revisions.extend(mod_revisions(&response.events));
        responses += 1;
    }
    assert_eq!(revisions, (2..22).collect::<Vec<_>>());
    assert!(responses > 4, "{responses} responses for 8 MB");
}
