//! The progress of watches that read the history.

use crate::support::{put, store_with, watch_range};
use raftwire_mvcc::messages::{WatchCreateRequest, WatchFilter, WatchResponse};
use raftwire_mvcc::{Options, Store, WatchStream};
use tempfile::TempDir;

/// Returns a store with so many puts of the key `k`, from revision 2 on.
fn store(puts: usize, is_saved: bool) -> (Store, TempDir) {
    let (store, dir) = store_with(Options::default());
    (0..puts).for_each(|_| _ = put(&store, "k", ""));
    if is_saved {
        store.commit().unwrap();
    }
    (store, dir)
}

fn watch(key: &'static str, range_end: &'static str, start_revision: i64) -> WatchCreateRequest {
    WatchCreateRequest { progress_notify: true, ..watch_range(key, range_end, start_revision) }
}

/// Reads all responses. Returns each progress: its watch, its revision, and the events before it.
fn progress(stream: &WatchStream) -> Vec<(i64, i64, usize)> {
    let (mut found, mut count) = (Vec::new(), 0);
    while let Some(response) = stream.next().unwrap() {
        let WatchResponse { header, watch_id, created, canceled, events, .. } = response;
        count += events.len();
        if events.is_empty() && !created && !canceled {
            found.push((watch_id, header.unwrap().revision, count));
        }
    }
    found
}

#[test]
fn a_watch_from_an_old_revision_reports_progress_without_a_write() {
    let no_puts =
        WatchCreateRequest { filters: vec![WatchFilter::NoPut.into()], ..watch("k", "", 2) };
    for is_saved in [false, true] {
        let (store, _dir) = store(1, is_saved);
        for request in [watch("other", "", 2), watch("x", "z", 1), no_puts.clone()] {
            let stream = store.watch_stream();
            stream.create(&request);
            assert_eq!(progress(&stream), []);
            stream.request_progress();
            assert_eq!(progress(&stream), [(-1, 2, 0)], "{request:?}");
            stream.notify_progress();
            assert_eq!(progress(&stream), [(0, 2, 0)], "{request:?}");
        }
    }
}

#[test]
fn progress_waits_for_the_history_of_all_watches() {
    let (store, _dir) = store(2500, true);
    let stream = store.watch_stream();
    stream.create(&watch("k", "", 2));
    stream.create(&watch("a", "z", 2));
    stream.create(&WatchCreateRequest { progress_notify: false, ..watch("k", "", 0) });
    stream.request_progress();
    stream.notify_progress();
    put(&store, "k", "");
    assert_eq!(progress(&stream), [(-1, 2502, 2 * 2501 + 1)]);
}

#[test]
fn progress_does_not_wait_for_a_watch_that_has_ended() {
    let (store, _dir) = store(3, true);
    store.compact(3).unwrap();
    let stream = store.watch_stream();
    stream.create(&watch("k", "", 0));
    stream.create(&watch("k", "", 2));
    stream.request_progress();
    assert_eq!(progress(&stream), [(-1, 4, 0)], "the second watch is compacted");
    stream.create(&watch("k", "", 3));
    stream.request_progress();
    stream.cancel(2);
    assert_eq!(progress(&stream), [(-1, 4, 0)]);
}

#[test]
fn a_watch_of_the_future_reports_progress_once_it_has_begun() {
    let (store, _dir) = store(1, true);
    let stream = store.watch_stream();
    stream.create(&watch("other", "", 2));
    stream.create(&watch("other", "", 3));
    stream.request_progress();
    assert_eq!(progress(&stream), []);
    stream.notify_progress();
    assert_eq!(progress(&stream), [(0, 2, 0)]);
    put(&store, "k", "");
    stream.request_progress();
    assert_eq!(progress(&stream), [(-1, 3, 0)]);
}

#[test]
fn reports_progress_after_a_snapshot_has_replaced_the_store() {
    let ((old, _old_dir), (new, _new_dir)) = (store(1, true), store(3, true));
    let stream = old.watch_stream();
    stream.create(&watch("k", "", 0));
    drop(old.replace(new));
    stream.request_progress();
    assert_eq!(progress(&stream), [(-1, 4, 2)]);
}
