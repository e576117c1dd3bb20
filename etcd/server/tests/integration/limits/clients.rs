//! What clients can make a member hold.

use super::frames::{Answer, Connection, PUT, RANGE, WATCH, plain, prefixed};
use super::{FEW_FILES, all, start_site};
use futures_util::{StreamExt, stream};
use prost::Message;
use raftwire_etcd::messages::HealthCheckRequest;
use raftwire_memberkit::{Site, http_get, put_request, txn_request, until, wait};
use raftwire_mvcc::messages::{RangeRequest, RangeResponse, Request, TxnResponse};
use std::assert_matches;
use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Duration;
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

fn txn(site: &Site, requests: impl Iterator<Item = Request>) -> Result<TxnResponse, Status> {
    wait(site.client().call("KV/Txn", txn_request(requests)))
}

fn put(key: usize, bytes: usize) -> Request {
    Request::Put(put_request(format!("k{key}"), vec![7; bytes]))
}

fn memory_mib(site: &Site) -> usize {
    site.anonymous_bytes() >> 20
}

#[test]
fn a_message_that_is_too_long_is_refused_before_it_arrives() {
    let site = Site::alone(&[]);
    let mut connection = Connection::new(&site.client_address, 65_535);
    for path in [PUT, WATCH, "/v3electionpb.Election/Observe"] {
        let stream = connection.open(path, &[]);
        connection.send(stream, &[0, 0, 0x20, 0, 1]);
        assert!(connection.answer(stream).is_status(8, "larger than max (2097153 vs. 2097152)"));
    }
    assert!(connection.call(WATCH, &[], &[0, 0, 0, 0, 9, 1]).is_status(13, "length"));
}

/// jetcd opens a stream for each watch. The client here waits at the limit that the member announces.
#[test]
fn many_watches_leave_room_for_the_calls_of_their_connection() {
    let site = Site::alone(&[]);
    let client = site.client();
    let calls = async {
        let opening = stream::iter(0..10_001).map(|_| client.watch("w"));
        let _watches: Vec<_> = opening.buffer_unordered(100).collect().await;
        client.range("w", false).await
    };
    wait(async { timeout(Duration::from_secs(120), calls).await }).unwrap().unwrap();
}

/// The client sends 360 MB, which ignores that the windows shrink.
#[test]
fn incomplete_messages_of_watches_take_limited_memory() {
    let site = Site::alone(&[]);
    let mut connection = Connection::new(&site.client_address, 65_535);
    let beginning = &prefixed(0, &vec![0; 2 << 20])[..120_000];
    let mut last = 0;
    for _ in 0..3000 {
        last = connection.open(WATCH, &[]);
        connection.send(last, beginning);
    }
    assert_matches!(connection.answer(last), Answer::Reset(7 | 11));
    assert!(memory_mib(&site) < 256, "{} MiB", memory_mib(&site));
    txn(&site, [put(0, 1 << 20)].into_iter()).unwrap();
}

#[test]
fn a_watch_ends_at_its_deadline() {
    let site = Site::alone(&[]);
    let mut connection = Connection::new(&site.client_address, 65_535);
    assert_eq!(connection.call(WATCH, &[("grpc-timeout", "10m")], &[]), Answer::Reset(8));
}

#[test]
fn a_transaction_reads_a_limited_number_of_bytes() {
    let site = Site::alone(&[]);
    (0..4).for_each(|key| drop(txn(&site, [put(key, 1 << 20)].into_iter()).unwrap()));
    let ranges = |count| txn(&site, std::iter::repeat_n(Request::Range(all()), count));
    let found = ranges(3).unwrap();
    assert!(found.header.unwrap().member_id != 0 && found.encoded_len() > 12 << 20);
    let refused = ranges(128).unwrap_err();
    assert_eq!(refused.code(), Code::ResourceExhausted);
    assert!(refused.message().contains("reads more than 256 MiB"), "{refused}");
    assert!(memory_mib(&site) < 400);
}

#[test]
fn long_ranges_that_are_not_read_have_a_limit() {
    let site = Site::alone(&[]);
    // A range is long if it has more than 2000 keys.
    for first in (0..2048).step_by(128) {
        txn(&site, (first..first + 128).map(|key| put(key, 0))).unwrap();
    }
    // The member looks at all keys, and each response takes the least that is counted: 1 MiB.
    let range = plain(&RangeRequest { limit: 1, ..all() });
    let mut stalled = vec![Connection::new(&site.client_address, 0)];
    // A connection gets 32 responses, and its other requests wait.
    (0..200).for_each(|_| _ = stalled[0].begin(RANGE, &[], &range));
    let refused = (0..2000).find(|number| {
        if number % 32 == 0 {
            stalled.push(Connection::new(&site.client_address, 0));
        }
        let connection = stalled.last_mut().unwrap();
        let stream = connection.begin(RANGE, &[], &range);
        let mut frames = std::iter::repeat_with(|| connection.next());
        let (_, answer) = frames.find(|(id, _)| *id == stream).unwrap();
        answer.is_some_and(|answer| answer.is_status(8, "etcdserver: too many requests"))
    });
    assert!(refused.is_some_and(|number| number > 550), "{refused:?}");
    assert!(memory_mib(&site) < 128);
    drop(stalled);
    let client = site.client();
    let list = || wait(client.read(all())).ok();
    assert_eq!(until("there is room again", list).kvs.len(), 2048);
}

#[test]
fn connections_beyond_the_open_files_wait() {
    let site = start_site(|site| site.wrapper = FEW_FILES.map(Into::into).into());
    let address = &site.client_address;

    let mut open: Vec<_> = (0..10).map(|_| Connection::new(address, 65_535)).collect();
    let mut waiting = TcpStream::connect(address).unwrap();
    waiting.write_all(b"GET /version HTTP/1.1\r\nHost: member\r\n\r\n").unwrap();
    for connection in &mut open {
        connection.call(RANGE, &[], &plain(&all())).message::<RangeResponse>();
    }
    waiting.set_nonblocking(true).unwrap();
    assert_eq!(waiting.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    open.pop();
    waiting.set_nonblocking(false).unwrap();
    waiting.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    waiting.read_exact(&mut [0]).unwrap();
}

#[test]
fn a_member_raises_its_limit_of_open_files_to_the_hard_one() {
    let wrapper = ["sh", "-c", r#"ulimit -S -n 160 && ulimit -H -n 512 && exec "$@""#, "sh"];
    let site = start_site(|site| site.wrapper = wrapper.map(Into::into).into());
    let metrics = http_get(&site.client_address, "/metrics").1;
    assert_eq!(metrics.lines().find_map(|line| line.strip_prefix("process_max_fds ")), Some("512"));

    // With the soft limit, the member would accept only 10 client connections.
    let mut open: Vec<_> = (0..20).map(|_| Connection::new(&site.client_address, 65_535)).collect();
    for connection in &mut open {
        connection.call(RANGE, &[], &plain(&all())).message::<RangeResponse>();
    }
}

#[test]
fn requests_that_stay_open_leave_room_for_others() {
    let site = Site::alone(&[]);
    let (path, service) = ("/grpc.health.v1.Health/Watch", "s".repeat(1 << 20));
    wait(async {
        let client = site.client();
        let mut open: Vec<Streaming<()>> = Vec::new();
        let large = HealthCheckRequest { service: service.clone() };
        for _ in 0..31 {
            open.push(client.open_with_one(path, large.clone()).await);
        }
        let refused = client.call::<_, ()>(path, large).await;
        assert_eq!(refused.unwrap_err().message(), "etcdserver: too many requests");
        client.open_with_one::<_, ()>(path, HealthCheckRequest::default()).await;
        client.set("a", service).await.unwrap();
    });
}
