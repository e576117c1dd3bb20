//! What happens to a connection before and between its requests.

use super::{FEW_FILES, start_site};
use crate::gateway::raw::Raw;
use crate::gateway::web::Web;
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream::{self, FuturesUnordered, StreamExt};
use http_body_util::StreamBody;
use hyper::body::Frame;
use raftwire_memberkit::{soon, tls_flags};
use raftwire_testkit::authority::Authority;
use std::io::Write;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use tonic::body::Body;

/// This is less than the time after which a client counts as stalled.
const AT_ONCE: Duration = Duration::from_secs(20);

#[test]
fn at_the_limit_an_idle_connection_makes_room() {
    let site = start_site(|site| site.wrapper = FEW_FILES.map(Into::into).into());
    let connect = || Raw::connect(&site.client_address, None);
    soon(async {
        let mut watch = connect().await;
        watch.send("POST /v3/watch", r#"{"create_request":{"key":"YQ=="}}"#).await;
        watch.chunk().await.unwrap();
        // Each round needs all other places. Its connections have had a request, or half of one, or none.
        let mut open = Vec::new();
        for last_bytes in ["", "GET /version", "PRI *"] {
            for number in 0..9 {
                let mut raw = connect().await;
                if last_bytes != "PRI *" || number == 0 {
                    timeout(AT_ONCE, raw.ask("GET /version", "")).await.unwrap();
                }
                raw.write(last_bytes).await;
                open.push(raw);
            }
        }
        let closed: FuturesUnordered<_> = open.iter_mut().map(Raw::closed).collect();
        assert_eq!(closed.take(18).count().await, 18);
        connect().await.ask("POST /v3/kv/put", r#"{"key":"YQ=="}"#).await;
        assert!(watch.chunk().await.unwrap().contains("events"));
    });
}

#[test]
fn a_body_that_is_announced_as_huge_gets_its_answer_at_once() {
    let site = start_site(|_| {});
    let (huge, long) = (1_000_000_000_000, 10_000_000);
    for (line, length, status) in [
        ("POST /v3/kv/put", huge, 429),
        ("POST /v3/kv/put", long, 429),
        ("POST /v3/watch", huge, 429),
        ("POST /v3/maintenance/snapshot", huge, 429),
        ("POST /v3/unknown", huge, 404),
        ("PUT /v2/keys/a", huge, 400),
        ("PUT /v2/auth/roles/a", huge, 400),
        ("GET /v2/keys/missing", long, 404),
        ("POST /version", huge, 405),
        ("GET /health", huge, 200),
        ("OPTIONS /v3/kv/put", huge, 200),
    ] {
        let over_http1 = async {
            let mut raw = Raw::connect(&site.client_address, None).await;
            raw.begin(line, length, "").await;
            let head = raw.head().await;
            let found = (head.status(), head.field("connection"));
            assert_eq!(found, (status, Some("close")), "{line}");
            raw.body(&head).await;
            raw.closed().await;
        };
        let over_http2 = async {
            let web = Web { address: site.client_address.clone(), is_http2: true };
            let length = length.to_string();
            let fields = [
                ("content-length", &*length),
                ("content-type", "application/x-www-form-urlencoded"),
            ];
            let never = StreamBody::new(stream::pending::<Result<Frame<Bytes>, tonic::Status>>());
            assert_eq!(web.send(line, &fields, Body::new(never)).await.status(), status, "{line}");
        };
        soon(async {
            timeout(AT_ONCE, async { tokio::join!(over_http1, over_http2) }).await.expect(line)
        });
    }
    // Python's client reads only after it has sent all.
    soon(async {
        let mut raw = Raw::connect(&site.client_address, None).await;
        assert_eq!(raw.send("POST /v3/kv/put", &" ".repeat(long)).await.status(), 429);
    });
}

#[test]
fn a_handshake_may_be_slow_and_a_probe_causes_no_warning() {
    let authority = Authority::new();
    let tls = authority.member();
    let site = start_site(|site| {
        let (clients, peers) = (&site.client_address, &site.peer_address);
        site.flags.extend([
            format!("--listen-client-urls=https://{clients},http://{clients}"),
            format!("--listen-peer-urls=https://{peers}"),
            format!("--initial-advertise-peer-urls=https://{peers}"),
            format!("--initial-cluster=a=https://{peers}"),
        ]);
        site.flags.extend(["", "peer-"].map(|side| tls_flags(&authority, side, "member")).concat());
    });
    let addresses = [&site.client_address, &site.peer_address];
    // A probe closes or resets the connection. A client of gRPC may also leave in the middle of its hello.
    for (address, hello) in addresses.iter().flat_map(|it| [(it, &[][..]), (it, &[22, 3, 1])]) {
        for linger in [None, Some(Duration::ZERO)] {
            let mut socket = std::net::TcpStream::connect(address).unwrap();
            socket.write_all(hello).unwrap();
            socket2::SockRef::from(&socket).set_linger(linger).unwrap();
        }
    }
    soon(join_all(addresses.map(async |address| {
        // The first byte passes at once, so that the time of the member runs.
        let (mut socket, (near, mut far)) =
            (TcpStream::connect(address).await.unwrap(), tokio::io::duplex(64 << 10));
        tokio::spawn(async move {
            socket.write_u8(far.read_u8().await?).await?;
            sleep(Duration::from_millis(5500)).await;
            tokio::io::copy_bidirectional(&mut socket, &mut far).await
        });
        let secured = tls.connect(near, "127.0.0.1").await.unwrap();
        Raw(BufReader::new(Box::new(secured))).ask("GET /version", "").await
    })));
    assert!(!site.log().contains("rejected connection"));

    for (address, endpoint) in addresses.iter().zip(["client", "peer"]) {
        let mut socket = std::net::TcpStream::connect(address).unwrap();
        socket.write_all(&[22, 3, 1, 0, 4, 99, 0, 0, 0]).unwrap();
        let warning = format!("rejected connection on {endpoint} endpoint");
        site.wait_for_log(&warning);
    }
}
