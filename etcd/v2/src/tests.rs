//! The server's tests compare the answers with those of etcd. These tests cover the limits, and what needs a clock.

use crate::tree::Node;
use crate::{Code, Event, LimitError, Method, Release, Request, Store, Watcher, json, path};
use prost::Message;
use serde_json::{Value, json};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

const SECOND: i64 = 1_000_000_000;
/// 2030-01-01.
const NOW: i64 = 1_893_456_000 * SECOND;

fn apply(store: &mut Store, request: &Request) -> Result<Arc<Event>, Code> {
    store.apply(request, Release::V3_5, NOW).unwrap().map_err(|error| error.code)
}

fn put(store: &mut Store, path: &str, value: &str) {
    apply(store, &Request::put(path.to_owned(), value.to_owned())).unwrap();
}

fn watch(store: &mut Store, path: &'static str, is_recursive: bool) -> Watcher {
    let request =
        Request { path: path.into(), is_recursive, is_stream: true, ..Request::default() };
    store.watch(&request).unwrap()
}

/// Returns the indexes of the events that a watcher has, and whether it has ended.
fn received(watcher: &Watcher) -> (Vec<u64>, bool) {
    let mut indexes = Vec::new();
    loop {
        match watcher.poll_next(&Context::from_waker(Waker::noop())) {
            Poll::Ready(Some(event)) => indexes.push(event.index()),
            other => return (indexes, other.is_ready()),
        }
    }
}

fn random_request(random: &mut fastrand::Rng) -> Request {
    let methods = [Method::Put, Method::Put, Method::Post, Method::Delete, Method::Sync];
    let names = (0..random.usize(..4)).map(|_| ["/a", "/b", "/_h", "/<é"][random.usize(..4)]);
    let path: String = ["/1"].into_iter().chain(names).collect();
    Request {
        value: ["", "v", "\"\n\u{1}\u{2028}"][random.usize(..3)].into(),
        is_dir: random.u8(..4) == 0,
        is_recursive: random.bool(),
        prev_exist: [None, None, Some(true), Some(false)][random.usize(..4)],
        expiration: if random.bool() { NOW + random.i64(0..99) } else { 0 },
        time: NOW + random.i64(0..20),
        is_refresh: Some(random.u8(..8) == 0),
        ..Request::new(methods[random.usize(..5)], path)
    }
}

#[test]
fn cleans_paths_as_go_does() {
    for (path, cleaned) in [
        ("", "/"),
        ("/", "/"),
        ("a/", "/a"),
        ("//a/./b/../c", "/a/c"),
        ("/../..", "/"),
        ("/..a", "/..a"),
    ] {
        assert_eq!(path::clean(path.as_bytes()), cleaned.as_bytes());
    }
}

#[test]
fn a_request_has_the_bytes_of_etcd() {
    let data = b"\x08\x07\x12\x03PUT\x1a\x04/1/a\x22\x01v\x28\0\x32\0\x38\0\x48\0\x50\0\x58\0\x60\0\x68\0\x70\0\x78\0\x80\x01\0";
    assert_eq!(Request { id: 7, ..Request::put("/1/a", "v") }.encode_to_vec(), data);
}

#[test]
fn any_bytes_become_valid_json_within_the_estimate() {
    let mut random = fastrand::Rng::with_seed(1);
    for _ in 0..5000 {
        let byte = |_| [random.u8(..), 0xe2, 0x80, 0xa8, b'a'][random.usize(..5)];
        let (text, mut out) = (Vec::from_iter((0..6).map(byte)), Vec::new());
        json::text(&mut out, &text);
        assert!(out.len() - 2 <= json::text_bytes(&text));
        assert_eq!(serde_json::from_slice::<String>(&out).unwrap(), json::to_utf8(text.into()));
    }
}

#[test]
fn a_loaded_store_goes_on_as_the_saved_one() {
    let (mut random, mut store, mut loaded) =
        (fastrand::Rng::with_seed(2), Store::default(), Store::default());
    for round in 0..6000 {
        let (request, release) =
            (random_request(&mut random), [Release::V3_4, Release::V3_5][round % 2]);
        let [ours, theirs] = [&mut store, &mut loaded]
            .map(|it| it.apply(&request, release, NOW).map(|it| it.map(|event| event.to_json())));
        assert_eq!(ours, theirs, "{request:?}");
        if round % 500 == 0 {
            let json = store.dump().to_json();
            assert_eq!(loaded.dump().to_json(), json);
            serde_json::from_slice::<Value>(&json).unwrap();
            loaded = Store::load(&json).unwrap();
            assert_eq!(store.tree.bytes(), store.tree.root().all().map(Node::bytes).sum::<usize>());
            let all = store.read_again(b"/1", true, NOW).unwrap();
            assert!(all.to_json().len() <= all.json_bytes(usize::MAX).unwrap());
        }
    }
    assert!(store.index > 1000 && store.history.front > 0);
}

#[test]
fn a_dump_and_a_listing_keep_their_moment() {
    let mut store = Store::default();
    put(&mut store, "/1/dir/a", "old");
    let (dump, listing) = (store.dump(), store.read(b"/1", true, NOW).unwrap());
    let before = (dump.to_json(), listing.to_json());
    put(&mut store, "/1/dir/a", "new");
    put(&mut store, "/1/dir/b", "new");
    assert_eq!((dump.to_json(), listing.to_json()), before);
}

#[test]
fn keys_expire_in_order_and_a_directory_takes_its_keys_along() {
    let mut store = Store::default();
    for (path, is_dir, seconds) in [("/1/d", true, 2), ("/1/d/k", false, 3), ("/1/a", false, 1)] {
        let expiration = NOW + seconds * SECOND - 1;
        let request = Request { is_dir, expiration, ..Request::put(path, "") };
        let event: Value =
            serde_json::from_slice(&apply(&mut store, &request).unwrap().to_json()).unwrap();
        assert_eq!(event["node"]["ttl"], seconds);
    }
    let watcher = watch(&mut store, "/1/d/k", false);
    for (time, left) in [(NOW, 2), (NOW + SECOND, 1), (NOW + 9 * SECOND, 0)] {
        store.apply(&Request { time, ..Request::new(Method::Sync, "") }, Release::V3_5, NOW);
        assert_eq!(store.names(b"/1").count(), left);
    }
    assert_eq!((received(&watcher).0, store.has_ttls(), store.index), (vec![5], false, 5));
}

#[test]
fn a_slow_stream_ends_without_a_gap_and_others_go_on() {
    for (value, puts) in [(String::new(), 1001), ("v".repeat(1 << 20), 40)] {
        let mut store = Store::default();
        let (slow, fast) = (watch(&mut store, "/1", true), watch(&mut store, "/1/a", false));
        for index in 1..=puts {
            put(&mut store, "/1/a", &value);
            assert_eq!(received(&fast), (vec![index], false));
        }
        assert_eq!((received(&slow), store.watchers.count()), ((vec![], true), 1));
        assert!(slow.has_fallen_behind() && !fast.has_fallen_behind());
        assert!(store.history.events.iter().map(|it| it.bytes).sum::<usize>() <= 64 << 20);
        store.unwatch(&fast);
        assert_eq!(store.watchers.count(), 0);
    }
}

#[test]
fn the_watchers_end_with_their_store() {
    let watcher = watch(&mut Store::default(), "/1/a", false);
    assert_eq!(received(&watcher), (vec![], true));
}

#[test]
fn the_deepest_tree_needs_no_large_stack() {
    let run = || {
        let (mut store, deep) = (Store::default(), "/1".repeat(1200));
        let request = Request::put(deep.clone(), "v");
        assert_eq!(store.check_limits(&request, 0), Err(LimitError::Depth));
        apply(&mut store, &request).unwrap();
        let mut loaded = Store::load(&store.dump().to_json()).unwrap();
        assert_eq!(loaded.value(deep.as_bytes()), Some(&b"v"[..]));
        assert!(loaded.read(b"/1", true, NOW).unwrap().to_json().ends_with(b"]}}\n"));
        apply(&mut loaded, &Request { is_recursive: true, ..Request::new(Method::Delete, "/1/1") })
            .unwrap();
        assert!(!loaded.has_user_data());
    };
    std::thread::Builder::new().stack_size(64 << 10).spawn(run).unwrap().join().unwrap();
}

#[test]
fn a_full_store_takes_only_what_adds_nothing() {
    let (mut store, value) = (Store::default(), "<".repeat(400_000));
    put(&mut store, "/1/a", &value);
    // Each of these bytes takes six in JSON.
    store.tree.insert(Node::new(b"/1/large"[..].into(), Some(vec![b'<'; 42 << 20].into()), 1));
    for (request, expected) in [
        (Request::put("/1/b", "v"), Ok(())),
        (Request::put("/1/b", value.clone()), Err(LimitError::Full)),
        (Request::put("/1/a", value), Ok(())),
        (Request::new(Method::Delete, "/1/a"), Ok(())),
    ] {
        assert_eq!(store.check_limits(&request, 0).map(drop), expected, "{:?}", request.path);
    }
}

#[test]
fn a_full_store_takes_users_and_new_ttls() {
    let mut store = Store::default();
    put(&mut store, "/1/dir/a", "v");
    store.tree.insert(Node::new(b"/1/large"[..].into(), Some(vec![b'<'; 43 << 20].into()), 1));
    for (request, expected) in [
        (Request::put("/1/b", "v"), Err(LimitError::Full)),
        (Request::put("/2x", "v"), Err(LimitError::Full)),
        (Request { prev_exist: Some(true), ..Request::put("/1/dir", "") }, Ok(())),
        (Request { is_dir: true, ..Request::put("/2", "") }, Ok(())),
        (Request::put("/2/users/a", "v"), Ok(())),
        (Request::put("/2/users/a", "<".repeat(6 << 20)), Err(LimitError::Full)),
    ] {
        assert_eq!(store.check_limits(&request, 0).map(drop), expected, "{:?}", request.path);
    }
}

#[test]
fn counts_the_writes_in_progress_and_the_paths_of_new_directories() {
    let (store, request) = (Store::default(), Request::put("/1/a", "v"));
    assert!(store.check_limits(&request, 255 << 20).unwrap() > 0);
    assert_eq!(store.check_limits(&request, 256 << 20), Err(LimitError::Busy));
    let deep =
        |first: usize| Request::put(format!("/1/{}{}", "n".repeat(first), "/d".repeat(999)), "");
    assert!(store.check_limits(&deep(1), 0).is_ok());
    assert_eq!(store.check_limits(&deep(60_000), 0), Err(LimitError::Paths));
}

#[test]
fn a_failed_comparison_shows_only_the_start_of_a_long_value() {
    let mut store = Store::default();
    put(&mut store, "/1/a", &"€".repeat(100_000));
    let request = Request { prev_value: "old".into(), ..Request::put("/1/a", "new") };
    let error = store.apply(&request, Release::V3_5, NOW).unwrap().unwrap_err();
    assert_eq!(error.cause, format!("[old != {}...]", "€".repeat(1365)).as_bytes());
}

#[test]
fn only_keys_in_order_and_comparisons_of_indexes_depend_on_the_index() {
    for (method, expected) in [
        (Method::Post, [true, true]),
        (Method::Put, [false, true]),
        (Method::Delete, [false, true]),
        (Method::QuorumGet, [false, false]),
    ] {
        let request = |prev_index| Request { prev_index, ..Request::new(method, "/1/a") };
        assert_eq!([0, 7].map(|index| request(index).depends_on_index()), expected, "{method:?}");
    }
}

#[test]
fn finds_the_data_that_etcd_3_6_refuses() {
    for (path, is_dir, is_data) in [
        ("/0/members/a", false, false),
        ("/1/_hidden", false, true),
        ("/1/empty", true, true),
        ("/2/users", true, false),
        ("/2/enabled", false, false),
        ("/2/users/a", false, true),
    ] {
        let mut store = Store::default();
        apply(&mut store, &Request { is_dir, ..Request::put(path, "") }).unwrap();
        assert_eq!(store.has_user_data(), is_data, "{path}");
    }
}

#[test]
fn loads_a_time_of_another_zone_and_refuses_what_is_no_dump() {
    let dump =
        |name: &str, key: Value| json!({ "Root": { "Children": { name: key } } }).to_string();
    let key = json!({ "ExpireTime": "2030-01-01T02:00:01+02:00", "Value": "v", "Children": null });
    let store = Store::load(dump("k", key.clone()).as_bytes()).unwrap();
    assert_eq!(store.tree.next_expiration().unwrap().0, NOW + SECOND);
    assert!(Store::load(&store.dump().to_json()).unwrap().has_made_up_index());
    let without_paths = r#"{"Children":{"long-name-of-a-directory":"#.repeat(99);
    for invalid in [
        "{}".to_owned(),
        r#"{"Root":{"Children":null}}"#.to_owned(),
        dump("a/b", key.clone()),
        dump("k", key) + "x",
        dump("k", json!({ "ExpireTime": "soon" })),
        format!(r#"{{"Root":{without_paths}{{}}{}}}"#, "}}".repeat(99)),
    ] {
        assert!(Store::load(invalid.as_bytes()).is_err(), "{invalid}");
    }
}

#[test]
fn a_changed_dump_is_refused_or_works() {
    let (mut random, mut store) = (fastrand::Rng::with_seed(3), Store::default());
    (0..30).for_each(|_| drop(store.apply(&random_request(&mut random), Release::V3_4, NOW)));
    let original = String::from_utf8(store.dump().to_json()).unwrap().replace(",null", "");
    let mut loads = 0;
    for _ in 0..2000 {
        let mut json = original.clone().into_bytes();
        json[random.usize(..original.len())] = b"{}\":,9/n"[random.usize(..8)];
        let Ok(mut loaded) = Store::load(&json) else { continue };
        (0..5).for_each(|_| drop(loaded.apply(&random_request(&mut random), Release::V3_4, NOW)));
        Store::load(&loaded.dump().to_json()).unwrap();
        loads += 1;
    }
    assert!(loads > 100, "{loads}");
}
