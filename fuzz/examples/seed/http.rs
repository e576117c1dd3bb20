//! Seeds for HTTP/1.1 on the peer port.

use crate::{Result, Seeds, chunked};
use raftwire::MemberId;
use raftwire::raftpb::{Dialect, Message, MessageType, Wire};
use std::fs;
use std::path::Path;

/// Adds the first frames of a stream in etcd's chunks, and chunks that etcd never writes.
pub(crate) fn bodies(seeds: &Seeds, captures: &Path) -> Result<()> {
    let capture = fs::read(captures.join("leader-message.bin"))?;
    let head = capture.windows(4).position(|bytes| bytes == b"\r\n\r\n").ok_or("no head")?;
    seeds.http("http_body", "leader-message", 0, &capture[head + 4..])?;
    let extensions = "5;a=b\r\nhello\r\n0A \t;c=\"d\"\r\n, raftwire\r\n1 \r\n!\r\n0;e\r\n\r\n";
    for (name, framing, body) in [
        ("extensions", 0, extensions),
        ("trailers", 0, "1\r\n!\r\n000\r\nX: y\r\nZ:\r\n\r\nHTTP/1.1"),
        ("none", 0xc0, "hello"),
        ("until-close", 0xc1, "hello"),
        ("length", 0xc2, "\u{4}hello"),
    ] {
        seeds.http("http_body", name, framing, body)?;
    }
    for (name, headers) in [
        ("close", "Connection: keep-alive, close\r\n"),
        ("length", "Content-Length: 5\r\ncontent-length: 5\r\n"),
        ("two-lengths", "Content-Length: 5\r\nContent-Length: 6\r\n"),
        ("both", "Transfer-Encoding: chunked\r\nContent-Length: 5\r\n"),
        ("coding", "Transfer-Encoding: gzip, chunked\r\n"),
        ("folded", "A: b\r\n c\r\n"),
    ] {
        seeds.http("http_request", name, 0, format!("POST /raft HTTP/1.1\r\n{headers}\r\n"))?;
        seeds.http("http_response", name, 0, format!("HTTP/1.0 200 OK\r\n{headers}\r\n"))?;
    }
    Ok(())
}

/// Adds requests for a stream, each with one change, and requests that no member sends.
pub(crate) fn connections(seeds: &Seeds) -> Result<()> {
    let good = "GET /raft/stream/msgapp/2 HTTP/1.1\r\nHost: 127.0.0.1:2380\r\n\
        User-Agent: Go-http-client/1.1\r\nX-Etcd-Cluster-Id: cdf818194e3a8c32\r\n\
        X-Min-Cluster-Version: 3.0.0\r\nX-Raft-To: 1\r\nX-Server-From: 2\r\n\
        X-Server-Version: 3.4.23\r\nAccept-Encoding: gzip\r\n\r\n";
    let seed =
        |name: &str, choice, bytes: &[u8]| seeds.http("server_connection", name, choice, bytes);
    for (name, from, to) in [
        ("good", "", ""),
        ("message", "msgapp/2", "message/2"),
        ("method", "GET", "POST"),
        ("head", "GET", "HEAD"),
        ("version-low", "3.4.23", "2.3.8"),
        ("version-high", "3.0.0", "3.7.0"),
        ("version-newer", "3.4.23", "3.8.0-alpha.0"),
        ("version-none", "X-Server-Version: 3.4.23\r\n", ""),
        ("version-garbage", "3.4.23", "garbage"),
        ("cluster", "cdf8", "cdf9"),
        ("path-v1", "msgapp/2", "2"),
        ("path", "msgapp/2", "snapshot/2"),
        ("from", "msgapp/2", "msgapp/xyz"),
        ("from-padded", "msgapp/2", "msgapp/0002"),
        ("removed", "msgapp/2", "msgapp/dead"),
        ("unknown", "msgapp/2", "msgapp/3"),
        ("to", "X-Raft-To: 1", "X-Raft-To: 5"),
        ("no-slash", "/msgapp/2", ""),
        ("slash", "msgapp/2", "msgapp/2/"),
        ("slashes", "/stream/", "/stream//./x/../"),
        ("url", "GET ", "GET http://127.0.0.1:2380"),
        ("query", "msgapp/2", "msgapp/2?a=b"),
        ("elsewhere", "/raft/stream/msgapp/2", "/metrics"),
        ("http-1.0", "HTTP/1.1", "HTTP/1.0"),
        ("http-2", "HTTP/1.1", "HTTP/2.0"),
        ("close", "Accept-Encoding: gzip", "Connection: close"),
        ("length", "Accept-Encoding: gzip", "Content-Length: 5"),
        ("chunked", "Accept-Encoding: gzip", "Transfer-Encoding: chunked"),
        ("half", "\r\n\r\n", "\r\n"),
    ] {
        let request = good.replacen(from, to, 1);
        seed(name, 0, request.as_bytes())?;
        seed(&format!("{name}-small"), 1, request.as_bytes())?;
        let removed = good.replacen("msgapp/2", "msgapp/dead", 1);
        seed(&format!("{name}-second"), 0, format!("{removed}{request}").as_bytes())?;
        seed(&format!("{name}-first"), 0, format!("{request}{good}").as_bytes())?;
    }
    seed("short", 0, "GET / HTTP/1.1\r\n\r\n".repeat(20).as_bytes())?;
    let (message_type, from) = (MessageType::HEARTBEAT, MemberId(2));
    let heartbeat = Message { message_type, from, term: 1, ..Message::default() };
    let message = |to| Message { to: MemberId(to), ..heartbeat.clone() }.encode(Dialect::V3_4);
    let post = |target: &str, framing: &str, body: &[u8]| {
        let lines = good.split_once("\r\n").map_or("", |(_, lines)| lines);
        let lines = lines.replacen("Accept-Encoding: gzip", framing, 1);
        [format!("POST {target} HTTP/1.1\r\n{lines}").as_bytes(), body].concat()
    };
    let sized =
        |target: &str, body: &[u8]| post(target, &format!("Content-Length: {}", body.len()), body);
    let in_chunks = |target: &str, body: &[u8]| {
        post(target, "Transfer-Encoding: chunked", &chunked(body, 7, ""))
    };
    let expect = post("/raft", "Content-Length: 3\r\nExpect: 100-continue", b"abc");
    let upgrade = "Connection: Upgrade\r\nUpgrade: h2c\r\nHTTP2-Settings: AA";
    let probe = b"GET /raft/probing HTTP/1.1\r\n\r\n".to_vec();
    for (name, requests) in [
        ("post", vec![sized("/raft", &message(1)), probe.clone()]),
        ("post-many", vec![sized("/raft", &message(1)); 4]),
        ("post-empty", vec![sized("/raft", b""), probe.clone()]),
        ("post-garbage", vec![sized("/raft", b"garbage"), probe.clone()]),
        ("post-elsewhere", vec![sized("/raft", &message(5)), probe.clone()]),
        ("post-chunked", vec![in_chunks("/raft", &message(1)), probe.clone()]),
        ("post-short", vec![post("/raft", "Content-Length: 90", &message(1))]),
        ("post-expect", vec![expect, sized("/echo", b"hello")]),
        ("post-stream", vec![sized("/raft", &message(1)), good.as_bytes().to_vec()]),
        ("snapshot", vec![sized("/raft/snapshot", &message(1)), probe.clone()]),
        (
            "echo",
            vec![sized("/echo", b"GET / HTTP/1.1\r\n\r\n"), sized("/echo", b""), probe.clone()],
        ),
        ("echo-chunked", vec![in_chunks("/echo", b"hello, raftwire"), probe]),
        ("upgrade", vec![post("/echo", upgrade, b"PRI * HTTP/2.0\r\n\r\n")]),
    ] {
        seed(name, 0, &requests.concat())?;
    }
    let grouped = |target: &str, more: &str, body: &[u8]| {
        let length = body.len();
        post(target, &format!("{more}X-Raftwire-Group: 9\r\nContent-Length: {length}"), body)
    };
    let (dialect, part) = ("X-Raftwire-Dialect: groups\r\n", "X-Raftwire-Snapshot: 1 0 0\r\n");
    let stream = good.replacen("Accept-Encoding: gzip\r\n", dialect, 1).into_bytes();
    seed("groups", 0xf0, &[grouped("/raft", dialect, &message(5)), stream].concat())?;
    seed("groups-refused", 0, &grouped("/raft", "", &message(1)))?;
    let parts = ["part", "end", "cancel"].map(|kind| {
        grouped(&format!("/raftwire/snapshot/{kind}"), &[dialect, part].concat(), &message(1))
    });
    seed("groups-parts", 0xf0, &parts.concat())?;
    seed("tls", 0, &[0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc])?;
    seed("long", 0, format!("GET /{}", "a".repeat(17 << 10)).as_bytes())
}

/// Adds responses to a request for a stream, and to one to four messages.
pub(crate) fn responses(seeds: &Seeds) -> Result<()> {
    let accepted = "HTTP/1.1 204 No Content\r\nX-Etcd-Cluster-Id: 7\r\n\r\n";
    let refused =
        "HTTP/1.1 412 Precondition Failed\r\nContent-Length: 20\r\n\r\ncluster ID mismatch\n";
    let stream =
        "HTTP/1.1 200 OK\r\nX-Server-Version: 3.6.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n";
    let interim = "HTTP/1.1 100 Continue\r\n\r\n";
    for (name, response) in [
        ("stream", stream.to_owned()),
        ("interim", format!("{interim}{stream}")),
        ("refused", refused.to_owned()),
        ("accepted", accepted.repeat(4)),
        ("second-refused", format!("{accepted}{refused}")),
        ("too-many", accepted.repeat(6)),
        ("half", accepted[..accepted.len() - 1].to_owned()),
        ("chunked", "HTTP/1.1 500 \r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n".to_owned()),
    ] {
        for requests in 0..5 {
            seeds.http("client_connection", &format!("{name}-{requests}"), requests, &response)?;
        }
    }
    Ok(())
}
