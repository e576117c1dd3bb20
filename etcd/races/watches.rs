//! Watches that start, fall behind and catch up during writes.
//!
//! Each test has one stream. The hub orders streams by their addresses, so a seed would not repeat with several.

use super::{apply, explore, one_of, put_both, store_at};
use crate::fixtures::finish;
use crate::messages::{WatchCreateRequest, WatchResponse};
use crate::read::decode;
use crate::{Store, WatchStream};
use shuttle::future::block_on;
use shuttle::thread;
use std::future::poll_fn;
use std::time::Duration;

/// Returns a request for a watch of either the key `a` or both keys.
fn watch_from(start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: "a".into(),
        range_end: one_of(&["", "c"]).into(),
        start_revision,
        prev_kv: one_of(&[false, true]),
        progress_notify: true,
        ..Default::default()
    }
}

/// Blocks until the next watch response. If the store never wakes this thread, shuttle reports a deadlock.
fn next(stream: &WatchStream) -> WatchResponse {
    block_on(poll_fn(|context| stream.poll_next(context))).unwrap()
}

/// Creates a watch, and checks its responses up to the revision `last`. Each revision must change both keys.
fn follow(store: &Store, stream: &WatchStream, watch: &WatchCreateRequest, last: i64) {
    stream.create(watch);
    let created = next(stream);
    assert!(created.created);
    let mut seen = match watch.start_revision {
        0 => created.header.unwrap().revision,
        start => start - 1,
    };
    let keys: &[&str] = if watch.range_end.is_empty() { &["a"] } else { &["a", "b"] };
    while seen < last {
        let response = next(stream);
        if response.canceled {
            assert!(seen + 1 < response.compact_revision, "the watch ended without a reason");
            return;
        }
        for events in response.events.chunks(keys.len()) {
            seen += 1;
            assert_eq!(events.len(), keys.len(), "the response ends within a revision");
            for (event, &key) in events.iter().zip(keys) {
                let pair = decode(&event.kv).unwrap();
                assert_eq!((pair.key, pair.mod_revision), (key.into(), seen), "gap or duplicate");
                if watch.prev_kv && pair.version != 1 && store.compact_revision() < seen {
                    let previous = decode(event.prev_kv.as_ref().unwrap()).unwrap();
                    assert_eq!(previous.mod_revision, seen - 1);
                }
            }
        }
        assert_eq!(response.header.unwrap().revision, seen, "false progress");
        assert!(seen <= store.revision(), "the watch is ahead of readers");
    }
}

/// Checks that the client has got all events.
fn assert_no_events(stream: &WatchStream) {
    while let Some(response) = stream.next().unwrap() {
        assert_eq!(response.events, []);
    }
}

#[test]
fn a_watch_that_starts_during_writes_gets_each_event_once() {
    explore(|| {
        let store = store_at(2);
        let stream = store.watch_stream();
        thread::scope(|scope| {
            scope.spawn(|| (3..=5).for_each(|index| apply(&store, index)));
            scope.spawn(|| store.commit().unwrap());
            scope.spawn(|| {
                stream.request_progress();
                stream.notify_progress();
                stream.request_progress();
            });
            follow(&store, &stream, &watch_from(one_of(&[0, 2, 4])), 5);
        });
        assert_no_events(&stream);
    });
}

#[test]
fn a_watch_that_falls_behind_gets_each_event_or_learns_of_the_compaction() {
    explore(|| {
        let store = store_at(2);
        store.grant_lease(1, 9, || Duration::ZERO).unwrap();
        let stream = store.watch_stream();
        thread::scope(|scope| {
            scope.spawn(|| {
                put_both(&store, 1);
                // Revoking a large lease sends no events directly. The watcher must read the deletions from the store's history.
                store.revoke_lease(1).unwrap();
                put_both(&store, 0);
                store.compact(one_of(&[2, 4])).unwrap();
                finish(&store);
                store.commit().unwrap();
            });
            scope.spawn(|| {
                for _ in 0..2 {
                    stream.drop_events();
                    stream.request_progress();
                }
            });
            follow(&store, &stream, &watch_from(3), 5);
        });
        assert_no_events(&stream);
    });
}

#[test]
fn a_watch_goes_on_in_the_database_from_a_leader() {
    explore(|| {
        let (store, sent) = (store_at(3), store_at(4));
        sent.commit().unwrap();
        let stream = store.watch_stream();
        thread::scope(|scope| {
            scope.spawn(|| {
                drop(store.replace(sent));
                apply(&store, 5);
            });
            follow(&store, &stream, &watch_from(3), 5);
        });
        assert_no_events(&stream);
    });
}

#[test]
fn a_compacted_watch_does_not_end_the_next_one_with_its_id() {
    explore(|| {
        let store = store_at(3);
        store.compact(3).unwrap();
        let stream = store.watch_stream();
        let create =
            |start| stream.create(&WatchCreateRequest { watch_id: 7, ..watch_from(start) });
        create(2);
        assert!(next(&stream).created);
        thread::scope(|scope| {
            scope.spawn(|| {
                stream.cancel(7);
                create(0);
                apply(&store, 4);
            });
            assert!(next(&stream).canceled);
            assert!(next(&stream).created, "the old watch ended twice");
            assert!(!next(&stream).events.is_empty(), "the new watch ended");
        });
    });
}
