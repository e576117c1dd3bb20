//! What a stop does to the requests in flight.

use super::frames::{Connection, PUT, RANGE, WATCH, plain};
use super::start_site;
use crate::gateway::raw::Raw;
use raftwire_memberkit::{Site, put_request, range_request, soon, until, watch_request};
use raftwire_mvcc::messages::{PutResponse, RangeResponse, WatchResponse};
use rustix::process::Signal;
use std::net::TcpStream;
use std::thread;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a client pauses during a stop.
///
/// This time is the subject of the tests: a member that does not wait for the client ends within it.
const CLIENT_PAUSE: Duration = Duration::from_millis(500);

/// Starts a member that gives a request 25 s.
fn start() -> Site {
    start_site(|site| site.flags.push("--election-timeout=10000".into()))
}

/// Stops a member, and runs `go_on` when it has been stopping for a while.
fn during_a_stop(site: Site, go_on: impl FnOnce()) {
    let address = site.client_address.clone();
    thread::scope(|scope| {
        scope.spawn(|| site.end(Signal::TERM));
        until("the port is closed", || TcpStream::connect(&address).err());
        soon(async { sleep(CLIENT_PAUSE).await });
        go_on();
    });
}

#[test]
fn a_call_of_grpc_gets_its_answer() {
    let site = start();
    let mut connection = Connection::new(&site.client_address, 65_535);
    let put = connection.open(PUT, &[]);
    // The answer shows that the member has seen the earlier request.
    connection.call(RANGE, &[], &plain(&range_request("a", ""))).message::<RangeResponse>();
    during_a_stop(site, || {
        connection.end(put, &plain(&put_request("a", "")));
        assert_eq!(connection.answer(put).message::<PutResponse>().header.unwrap().revision, 2);
    });
}

#[test]
fn a_request_of_the_gateway_or_the_v2_api_gets_its_answer() {
    for (line, body, status) in
        [("POST /v3/kv/put", r#"{"key":"YQ=="}"#, 200), ("PUT /v2/keys/a", "value=1", 201)]
    {
        let site = start();
        let mut raw = soon(Raw::connect(&site.client_address, None));
        soon(raw.begin_and_wait(line, body.len()));
        during_a_stop(site, || {
            soon(raw.write(body));
            let head = soon(raw.head());
            assert_eq!((head.status(), head.field("connection")), (status, Some("close")));
        });
    }
}

#[test]
fn a_download_goes_on_to_its_end() {
    let site = start();
    // The sockets hold less than this.
    (0..10).for_each(|_| site.put("a", vec![7; 1 << 20]));
    let mut raw = soon(Raw::connect(&site.client_address, None));
    let head = soon(raw.send("POST /v3/maintenance/snapshot", ""));
    during_a_stop(site, || {
        let body = soon(raw.body(&head));
        assert!(body.len() > 13 << 20 && !body.contains("error"));
    });
}

#[test]
fn watches_and_idle_connections_do_not_delay_a_stop() {
    let site = start();
    let mut connection = Connection::new(&site.client_address, 65_535);
    let watch = connection.call(WATCH, &[], &plain(&watch_request("a", 0)));
    assert!(watch.message::<WatchResponse>().created);
    let requests = [
        ("POST /v3/watch", r#"{"create_request":{"key":"YQ=="}}"#),
        ("GET /v2/keys/a?wait=true", ""),
        ("GET /version", ""),
    ];
    let _open = requests.map(|(line, body)| {
        let mut raw = soon(Raw::connect(&site.client_address, None));
        assert_eq!(soon(raw.send(line, body)).status(), 200);
        raw
    });
    let _silent = TcpStream::connect(&site.client_address).unwrap();
    let begin = Instant::now();
    site.end(Signal::TERM);
    assert!(begin.elapsed() < Duration::from_secs(20));
}
