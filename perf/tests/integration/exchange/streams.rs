//! Messages on the two streams. `RAFTWIRE_MESSAGES=10000` makes a longer run.

use super::link::Link;
use super::member::{ETCDS, wait_until};
use super::secure::Security;
use raftwire::raftpb::Dialect;
use serde_json::json;
use std::thread;
use std::time::{Duration, Instant};

const OPENED: [&str; 4] = [
    "message stream from 2 opened",
    "message stream to 2 opened",
    "msgapp stream from 2 opened",
    "msgapp stream to 2 opened",
];

fn exchanges(release: &str, dialects: &[Dialect]) {
    for &dialect in dialects {
        Security::each().iter().for_each(|security| exchanges_with(security, release, dialect));
    }
}

pub(crate) fn exchanges_with(security: &Security, release: &str, dialect: Dialect) {
    println!(
        "streams with etcd {release}, our dialect {dialect:?}, TLS {}",
        security.ours.is_some()
    );
    let started = Instant::now();
    let mut link = Link::open(security, release, dialect);
    // The digests take most of the time. TLS does not see the messages, so fewer are enough.
    let plain = std::env::var("RAFTWIRE_MESSAGES").map_or(1000, |count| count.parse().unwrap());
    let count: u64 = if security.ours.is_some() { 1000 } else { plain };
    link.exchange(count);
    link.check_counters(count);
    assert_eq!(link.ours.inbox.take_events(), OPENED, "a stream was lost");

    link.etcd_cuts();
    link.exchange(1000);
    link.check_counters(count + 1000);
    let events = link.ours.inbox.take_events();
    assert!(events.len() == 4 && events.iter().all(|event| event.contains("from 2")), "{events:?}");

    link.we_cut();
    link.exchange(1000);
    link.check_counters(1000);
    let mut events = link.ours.inbox.take_events();
    events.retain(|event| event.contains("opened"));
    assert_eq!(events, OPENED);

    link.ours.stop();
    assert_eq!(link.ours.stats().lost_messages(), 0);
    let stopped = OPENED.map(|event| event.replace("opened", "ended: stopped"));
    assert_eq!(link.ours.inbox.take_events(), stopped);
    println!(
        "etcd {}, our dialect {dialect:?}: {} messages of each stream each way in {:.1} s, equal",
        link.etcd.version,
        link.exchanged,
        started.elapsed().as_secs_f64(),
    );
    link.etcd.stop();
}

#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn etcd_3_5_exchanges_messages_with_our_3_4() {
    exchanges("3.5", &[Dialect::V3_4]);
}

#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn etcd_3_6_exchanges_messages_with_each_of_our_dialects() {
    exchanges("3.6", &[Dialect::V3_4, Dialect::V3_6, Dialect::V3_7]);
}

#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn etcd_3_7_exchanges_messages_with_each_of_our_dialects() {
    exchanges("3.7", &[Dialect::V3_4, Dialect::V3_6, Dialect::V3_7]);
}

/// Opens links without TLS and with it.
fn links() -> Vec<Link> {
    let releases = [("3.6", Dialect::V3_6), ("3.7", Dialect::V3_7)].into_iter();
    let links = releases.flat_map(|(release, dialect)| {
        Security::each().map(|security| Link::open(&security, release, dialect))
    });
    links.collect()
}

#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn etcd_learns_that_it_was_removed() {
    for mut link in links() {
        link.exchange(1);
        link.ours.transport().remove_peer(ETCDS);
        // rafthttp reports this on the channel that stops etcd.
        let mut said = None;
        wait_until("a critical error", || {
            said = link.etcd.try_ask(&json!({"op": "received", "stream": "msgapp"})).err();
            said.is_some()
        });
        assert_eq!(said.unwrap(), "the member has been permanently removed from the cluster");
        wait_until("our event", || {
            let events = link.ours.inbox.take_events();
            events.iter().any(|event| {
                event.starts_with("refused a request with 410")
                    && event.ends_with(": removed member")
            })
        });
        link.stop();
    }
}

/// Each end closes a stream that is silent for 5 s.
#[test]
#[ignore = "needs the Go peers: .ci/run interop"]
fn an_idle_link_stays_open() {
    let mut links = links();
    links.iter_mut().for_each(|link| link.exchange(10));
    thread::sleep(Duration::from_secs(7));
    for mut link in links {
        link.exchange(10);
        assert_eq!(link.ours.inbox.take_events(), OPENED);
        link.stop();
    }
}
