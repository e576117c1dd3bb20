//! Measures puts beside many leases that end together, and beside a watcher that is far behind.
//!
//! These are benchmarks. They need `--release`, also for their own clients.

#![allow(clippy::disallowed_methods, reason = "the tests measure times")]

use futures_util::future::join_all;
use raftwire::transport::Driver;
use raftwire_etcd::messages::{WatchOperation, WatchRequest};
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Cluster, ETCD_TIMING, put_request, range_request, wait};
use raftwire_mvcc::messages::{PutRequest, RangeRequest, WatchCreateRequest, WatchResponse};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};
use tonic::Streaming;

const LEASES: i64 = 100_000;
const REVISIONS: i64 = 1_000_000;
const TIME_MAX: Duration = Duration::from_secs(60);

/// Makes a call for each number from 1 to `count`, many at a time.
async fn fill(count: i64, call: impl AsyncFn(i64)) {
    join_all((1..=256).map(async |first| {
        for number in (first..=count).step_by(256) {
            call(number).await;
        }
    }))
    .await;
}

/// Puts about 500 times a second until `work` ends. Prints the percentiles, and returns how long the work took.
async fn beside_puts(what: &str, client: &Client, work: impl Future) -> Duration {
    let (begin, mut times) = (Instant::now(), Vec::new());
    let put = async {
        loop {
            let begin = Instant::now();
            client.set("probe", vec![0; 256]).await.unwrap();
            times.push(begin.elapsed());
            sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        () = put => {}
        ended = timeout(TIME_MAX, work) => drop(ended.expect("the work takes too long")),
    }
    times.sort_unstable();
    let ([p50, p99], took) = ([50, 99].map(|it| times[times.len() * it / 100]), begin.elapsed());
    println!("{what}: {took:.2?}, {} puts, p50 {p50:.2?}, p99 {p99:.2?}", times.len());
    took
}

#[test]
#[ignore = "it is a benchmark"]
fn leases_that_end_together() {
    let cluster = Cluster::new(3, &ETCD_TIMING).run_ours();
    let client = cluster[cluster.leader()].client();
    let end = Instant::now() + Duration::from_secs(20);
    let left = || end.saturating_duration_since(Instant::now());
    let all = RangeRequest { count_only: true, ..range_request("l", "m") };
    wait(async {
        // All leases end in the second after `end`.
        fill(LEASES, async |lease| {
            client.grant(lease, i64::try_from(left().as_secs() + 1).unwrap()).await.unwrap();
            client.put(PutRequest { lease, ..put_request(format!("l{lease}"), "") }).await.unwrap();
        })
        .await;
        let last = client.read(all.clone()).await.unwrap().header.unwrap().revision + LEASES;
        sleep(left().checked_sub(Duration::from_secs(5)).expect("the grants are too slow")).await;
        beside_puts("before", &client, sleep(left())).await;
        // Counting the keys would be a load of its own. Each revision is a revocation or a put of the probe.
        let ended = async {
            while client.get("probe").await.is_some_and(|it| it.mod_revision - it.version < last) {
                sleep(Duration::from_millis(20)).await;
            }
        };
        let took = beside_puts("the leases end", &client, ended).await;
        assert!(client.read(all).await.unwrap().count == 0 && took < Duration::from_secs(5));
    });
}

/// Watches the keys from `w` to `end` since the first revision, until `count` events have arrived.
async fn catch_up(address: String, end: &'static str, count: i64) {
    let (key, range_end) = ("w".into(), end.into());
    let create = WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() };
    let request = WatchRequest { operation: Some(WatchOperation::Create(create)) };
    let client = Client::new(&address);
    let mut watch: Streaming<WatchResponse> = client.open("Watch/Watch", vec![request]).await;
    let mut missing = usize::try_from(count).unwrap();
    while missing > 0 {
        let response = watch.message().await.unwrap().unwrap();
        assert!(!response.canceled && response.events.len() <= missing);
        missing -= response.events.len();
    }
}

#[test]
#[ignore = "it is a benchmark"]
fn a_watcher_that_is_far_behind() {
    let cluster = Cluster::new(3, &ETCD_TIMING).run_ours();
    let leader = &cluster[cluster.leader()];
    // The watcher has its own thread. Otherwise this process would delay its own puts.
    let (client, thread) = (leader.client(), Driver::start().unwrap());
    let key = |number| format!("{}{}", if number % 100 == 0 { "w" } else { "x" }, number % 1000);
    wait(async {
        fill(REVISIONS, async |it| client.set(key(it), vec![0; 100]).await.map(drop).unwrap())
            .await;
        sleep(Duration::from_secs(2)).await;
        for (end, count) in [("x", REVISIONS / 100), ("y", REVISIONS)] {
            beside_puts("before", &client, sleep(Duration::from_secs(5))).await;
            let watcher =
                thread.handle().spawn(catch_up(leader.client_address.clone(), end, count));
            let what = format!("a watcher gets {count} events");
            beside_puts(&what, &client, async { watcher.await.unwrap() }).await;
        }
    });
}
