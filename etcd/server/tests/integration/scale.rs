//! A member with many watchers, with many keys, and with clients that read much. Its memory must stay in proportion.
//!
//! In a release build, there are 100 000 watchers and a million keys. `RAFTWIRE_KEYS=5000000` sets another
//! number of keys.

#![cfg(target_os = "linux")]

use futures_util::future::join_all;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{
    Program, Site, put_request, range_request, txn_request, wait, watch_request,
};
use raftwire_mvcc::messages::{RangeRequest, RangeResponse, Request, TxnResponse, WatchResponse};
use rustix::process::Signal;
use tonic::Streaming;

const WATCHERS: usize = if cfg!(debug_assertions) { 5_000 } else { 100_000 };
const KEYS: usize = if cfg!(debug_assertions) { 20_000 } else { 1_000_000 };
/// How many clients list all keys, and how many values of 1 MiB there are.
const CLIENTS: usize = 100;
const VALUES: usize = if cfg!(debug_assertions) { 20 } else { 100 };
/// The watchers of each client share a stream.
const STREAMS: usize = 10;
/// The most that etcd allows in a transaction.
const PUTS_PER_TXN: usize = 128;
/// How many transactions are on their way.
const TXNS: usize = 32;

/// Starts a single member. Returns its memory without data, too.
fn member() -> (Site, Client, usize) {
    let site = Site::alone(&[]);
    let (client, memory) = (site.client(), site.anonymous_bytes());
    (site, client, memory)
}

#[test]
fn watchers_take_little_memory_and_get_every_event() {
    let (site, client, before) = member();
    let create = watch_request("key", 0);
    wait(async {
        let open = (0..STREAMS).map(async |_| {
            let requests = vec![create.clone(); WATCHERS / STREAMS];
            let mut stream: Streaming<WatchResponse> = client.open("Watch/Watch", requests).await;
            for _ in 0..WATCHERS / STREAMS {
                assert!(stream.message().await.unwrap().unwrap().created);
            }
            stream
        });
        let mut streams = join_all(open).await;
        let used = site.anonymous_bytes().saturating_sub(before);
        eprintln!("{} bytes for each of {WATCHERS} watchers", used / WATCHERS);
        client.set("key", "").await.unwrap();
        join_all(streams.iter_mut().map(async |stream| {
            for _ in 0..WATCHERS / STREAMS {
                assert_eq!(stream.message().await.unwrap().unwrap().events.len(), 1);
            }
        }))
        .await;
        assert!(used / WATCHERS < 2000, "{used} bytes for {WATCHERS} watchers");
    });
}

#[test]
fn clients_that_list_all_keys_take_little_memory() {
    let (site, client, _) = member();
    for key in 0..VALUES {
        wait(client.set(format!("key{key}"), vec![7; 1 << 20])).unwrap();
    }
    let before = site.anonymous_bytes();
    wait(async {
        let range = range_request("key", "kez");
        // These clients do not read the response.
        let mut streams: Vec<Streaming<RangeResponse>> = Vec::new();
        for _ in 0..CLIENTS {
            let client = site.client();
            streams.push(client.open_with_one("KV/Range", range.clone()).await);
        }
        let used = site.anonymous_bytes().saturating_sub(before);
        eprintln!("{used} bytes for {CLIENTS} clients, each of which lists {VALUES} MiB");
        // Some responses are in memory, and a part of each other one.
        assert!(used < (512 << 20) + CLIENTS * (4 << 20), "{used} bytes for {CLIENTS} clients");
        let found = streams.pop().unwrap().message().await.unwrap().unwrap();
        assert_eq!(found.kvs.len(), VALUES);
    });
}

#[test]
fn keys_take_little_memory_and_survive_a_kill() {
    let keys = std::env::var("RAFTWIRE_KEYS").map_or(KEYS, |keys| keys.parse().unwrap());
    let (site, client, before) = member();
    let put = |number: usize| {
        Request::Put(put_request(format!("/registry/pods/{number:012}"), vec![7; 100]))
    };
    wait(join_all((0..TXNS).map(async |writer| {
        for first in (0..keys).step_by(PUTS_PER_TXN).skip(writer).step_by(TXNS) {
            let txn = txn_request((first..keys.min(first + PUTS_PER_TXN)).map(put));
            client.call::<_, TxnResponse>("KV/Txn", txn).await.unwrap();
        }
    })));
    let used = site.anonymous_bytes().saturating_sub(before);
    eprintln!("{} bytes for each of {keys} keys", used / keys);
    // The log in memory and changes that are not committed yet take up to 200 MB more.
    assert!(used < 200 * keys + (200 << 20), "{used} bytes for {keys} keys");

    site.end(Signal::KILL);
    site.serve(Program::Raftwire);
    let count = RangeRequest { count_only: true, ..range_request("\0", "\0") };
    let found = wait(site.client().read(count)).unwrap();
    assert_eq!(found.count, i64::try_from(keys).unwrap());
}
