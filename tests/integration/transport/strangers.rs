//! What a client that is no member can hold on the peer port, and for how long.

use super::support::*;
use raftwire::raftpb::Wire;
use raftwire::transport::{HttpHandler, HttpRequest, HttpResponse, ResponseFuture};

/// Answers each request with its own body.
struct Echo;

impl HttpHandler for Echo {
    fn answer(&self, request: HttpRequest) -> ResponseFuture {
        Box::pin(async { HttpResponse::new(200, request.body) })
    }
}

/// Never answers.
pub(super) struct Busy;

impl HttpHandler for Busy {
    fn answer(&self, _: HttpRequest) -> ResponseFuture {
        Box::pin(std::future::pending())
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_the_embedder_does_not_answer_ends_after_5_s() {
    let member = Member::with_peer_and(|config| config.http_handler = Some(Arc::new(Busy)));
    let mut client = member.connect();
    let start = Instant::now();
    client.send(UNKNOWN_REQUEST).await;
    let response = timeout(ms(5001), client.response()).await.unwrap();
    assert_eq!(response.0, "HTTP/1.1 503 Service Unavailable");
    assert!(start.elapsed() >= ms(4999), "{:?}", start.elapsed());
}

/// Requests whose bodies never end. Each is refused or cut off, and the client holds its place for 5 s at most.
#[tokio::test(start_paused = true)]
async fn a_body_that_never_ends_is_cut_off_after_5_s() {
    let member = Member::with_peer_and(|config| config.http_handler = Some(Arc::new(Echo)));
    for (framing, drop, every) in [
        ("Content-Length: 60000", "a", 1000),
        ("Content-Length: 60000", "a", 100),
        ("Transfer-Encoding: chunked", "1\r\na\r\n", 1000),
        ("Transfer-Encoding: chunked", "1\r\na\r\n", 10),
        ("Content-Length: 60000\r\nExpect: 100-continue", "a", 1000),
        ("Connection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 60000", "a", 1000),
        ("Content-Length: 60000", "", 1000),
    ] {
        let start = Instant::now();
        let mut client = member.ask(format!("POST /a HTTP/1.1\r\n{framing}\r\n\r\n")).await;
        while client.0.write_all(drop.as_bytes()).await.is_ok() && start.elapsed() < ms(5600) {
            sleep(ms(every)).await;
        }
        let (read, is_closed) = client.read_for(ms(1)).await;
        let text = String::from_utf8(read).unwrap();
        assert!(text.contains("400 Bad Request") && is_closed, "{framing}: {text}");
        assert_eq!(text.contains("100 Continue"), framing.contains("Expect"), "{text}");
    }
}

/// A client that never pauses is cut off as well.
#[tokio::test(start_paused = true)]
async fn a_flood_of_requests_ends_after_5_s() {
    let member = Member::with_peer();
    let (near, far) = tokio::io::duplex(64 << 10);
    member.transport.accept(Box::new(far), None).unwrap();
    let (mut from, mut to) = tokio::io::split(near);
    let flooding = tokio::spawn(async move {
        let requests = "GET /raft/probing HTTP/1.1\r\n\r\n".repeat(1000);
        while to.write_all(requests.as_bytes()).await.is_ok() {
            // Virtual time does not pass by itself.
            tokio::time::advance(ms(100)).await;
        }
        Instant::now()
    });
    let start = Instant::now();
    let reading = async { tokio::io::copy(&mut from, &mut tokio::io::sink()).await };
    assert!(timeout(ms(20_000), reading).await.is_ok(), "the connection is still open");
    let end = timeout(ms(1000), flooding).await.unwrap().unwrap();
    assert!(end - start <= ms(6000), "{:?}", end - start);
}

/// Small requests have large responses. So a client that sends many at once must read some before it gets more.
#[tokio::test(start_paused = true)]
async fn responses_that_nobody_reads_do_not_pile_up() {
    let member = Member::with_peer();
    let (mut near, far) = tokio::io::duplex(1 << 10);
    member.transport.accept(Box::new(far), None).unwrap();
    let requests = "GET / HTTP/1.1\r\n\r\n".repeat(3000);
    let sending = async { near.write_all(requests.as_bytes()).await.is_ok() };
    let is_sent = timeout(ms(4000), sending).await == Ok(true);
    let answered = member.recorder.events("refused Some(404)").len();
    assert!(!is_sent && answered <= 200, "{answered} responses wait");
}

#[tokio::test(start_paused = true)]
async fn an_announced_body_above_the_limit_is_refused_at_once() {
    let member = Member::with_peer_and(|config| config.http_handler = Some(Arc::new(Echo)));
    let mut client = member.ask("POST /a HTTP/1.1\r\nContent-Length: 65537\r\n\r\n").await;
    let start = Instant::now();
    assert_eq!(client.response().await.0, "HTTP/1.1 413 Request Entity Too Large");
    assert!(client.closed().await - start <= ms(501));
}

/// A client of HTTP/1.0 does not know that the connection stays open, and would wait for its end.
#[tokio::test(start_paused = true)]
async fn the_connection_ends_after_a_request_of_http_1_0() {
    let member = Member::with_peer();
    for headers in ["", "Connection: keep-alive\r\n"] {
        let mut client = member.ask(format!("GET /raft/probing HTTP/1.0\r\n{headers}\r\n")).await;
        let (read, is_closed) = client.read_for(ms(501)).await;
        let text = String::from_utf8(read).unwrap();
        assert!(text.contains("Connection: close\r\n") && is_closed, "{text}");
    }
}

/// Clients announce large messages and send most of them. The messages of a peer must still find memory.
#[tokio::test(start_paused = true)]
async fn unfinished_messages_of_strangers_do_not_stop_peers() {
    let member = Member::with_peer_and(|config| config.pool = pool(16 << 20));
    member.transport.add_peer(MemberId(3), &[url("10.0.0.3")]).unwrap();
    let with_length = |length| post_head(&format!("Content-Length: {length}"));
    let mut strangers = Vec::new();
    for number in 0..40 {
        let mut client = member.ask_from(&format!("10.1.0.{number}"), with_length(4 << 20)).await;
        // The start of a field with 4 MB of data.
        let body = [&b"\x3a\xf0\xff\xff\x01\x22\xe0\xff\xff\x01"[..], &[7; 1 << 20]].concat();
        let _ = timeout(ms(10), client.0.write_all(&body)).await;
        strangers.push(client);
    }
    let message = proposal(4 << 20);
    let body = Message { from: MemberId(3), to: MemberId(1), ..message }.encode(Dialect::V3_6);
    let mut peer = member.ask_from("10.0.0.3", with_length(body.len())).await;
    peer.0.write_all(&body).await.unwrap();
    assert_eq!(peer.head().await.lines().next(), Some("HTTP/1.1 204 No Content"));
    assert_eq!(member.recorder.messages().len(), 1);
}
