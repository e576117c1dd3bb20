//! Compares the responses of `HttpServer` and `route` with those of etcd, without sockets.
//!
//! `tests/integration/transport/accepting.rs` tests whole connections.

use super::*;
use crate::ClusterId;
use crate::http::ResponseHead;
use crate::transport::{StreamKind, TransportConfig, Version};
use std::assert_matches;
use std::collections::BTreeSet;

/// The responses of an etcd 3.4.23. It is member 1, has peer 2, and has removed member `dead`.
const TRANSCRIPTS: &str = include_str!("../../../../testdata/vectors/http-transcripts.txt");
const NOW: Timestamp = Timestamp::constant(1_795_228_596, 0);

fn identity() -> Identity {
    let mut config = TransportConfig::new(MemberId(1), ClusterId(0xcdf8_1819_4e3a_8c32));
    config.version = Version::new(3, 4, 23);
    Identity::of(&config)
}

fn membership(id: MemberId, _: &Headers) -> Membership {
    match id.0 {
        2 => Membership::Peer,
        0xdead => Membership::Removed,
        _ => Membership::Unknown,
    }
}

/// The captured responses, by the name of their case.
fn captured() -> Vec<(&'static str, String)> {
    let (server, _) = TRANSCRIPTS.split_once("################ CLIENT").unwrap();
    let cases = server.split("\n=== ").skip(1).map(|case| {
        let (name, rest) = case.split_once('\n').unwrap();
        let (reply, _) = rest.split_once("<<(").unwrap();
        (name, reply.replace("\\r\\n\n", "\r\n"))
    });
    cases.collect()
}

/// A request line, and headers that replace or extend the usual ones. An empty value removes a header.
type Request<'a> = (&'a str, &'a [(&'a str, &'a str)]);

fn request((line, changes): Request<'_>) -> String {
    let usual = [
        ("Host", "127.0.0.1:2380"),
        ("User-Agent", "Go-http-client/1.1"),
        ("X-Etcd-Cluster-Id", "cdf818194e3a8c32"),
        ("X-Min-Cluster-Version", "3.0.0"),
        ("X-Raft-To", "1"),
        ("X-Server-From", "2"),
        ("X-Server-Version", "3.4.23"),
        ("Accept-Encoding", "gzip"),
    ];
    let change = |name| changes.iter().find(|change| change.0 == name);
    let changed = usual.iter().map(|usual| change(usual.0).unwrap_or(usual));
    let is_new = |change: &&(&str, &str)| usual.iter().all(|usual| usual.0 != change.0);
    let mut head = format!("{line}\r\n");
    for (name, value) in changed.chain(changes.iter().filter(is_new)) {
        if !value.is_empty() {
            head += &format!("{name}: {value}\r\n");
        }
    }
    head + "\r\n"
}

const STREAM: Request<'_> = ("GET /raft/stream/msgapp/2 HTTP/1.1", &[]);

/// The requests that this server answers exactly as etcd does.
const SAME: [(&str, Request<'_>); 25] = [
    ("stream ok msgapp", STREAM),
    ("stream ok message", ("GET /raft/stream/message/2 HTTP/1.1", &[])),
    ("stream 405", ("POST /raft/stream/msgapp/2 HTTP/1.1", &[("Content-Length", "0")])),
    (
        "stream bad version low",
        (STREAM.0, &[("X-Server-Version", "2.3.8"), ("X-Min-Cluster-Version", "2.3.0")]),
    ),
    (
        "stream bad version min too high",
        (STREAM.0, &[("X-Server-Version", "3.6.0"), ("X-Min-Cluster-Version", "3.5.0")]),
    ),
    ("stream newer ok", (STREAM.0, &[("X-Server-Version", "3.8.0-alpha.0")])),
    (
        "stream no version headers",
        (STREAM.0, &[("X-Server-Version", ""), ("X-Min-Cluster-Version", "")]),
    ),
    ("stream cluster id mismatch", (STREAM.0, &[("X-Etcd-Cluster-Id", "1")])),
    ("stream bad path v1", ("GET /raft/stream/2 HTTP/1.1", &[])),
    ("stream bad path", ("GET /raft/stream/snapshot/2 HTTP/1.1", &[])),
    ("stream bad from", ("GET /raft/stream/msgapp/xyz HTTP/1.1", &[])),
    ("stream removed", ("GET /raft/stream/msgapp/dead HTTP/1.1", &[])),
    ("stream unknown", ("GET /raft/stream/msgapp/3 HTTP/1.1", &[])),
    ("stream to mismatch", (STREAM.0, &[("X-Raft-To", "5")])),
    ("stream prefix w/o slash", ("GET /raft/stream HTTP/1.1", &[])),
    ("stream trailing slash", ("GET /raft/stream/msgapp/2/ HTTP/1.1", &[])),
    ("stream double slash", ("GET /raft/stream//message/2 HTTP/1.1", &[])),
    ("unknown", ("GET /metrics HTTP/1.1", &[])),
    ("unknown under raft", ("GET /raft/metrics HTTP/1.1", &[])),
    ("http/1.0 stream", ("GET /raft/stream/msgapp/2 HTTP/1.0", &[])),
    ("conn close stream", (STREAM.0, &[("Connection", "close")])),
    ("probing", ("GET /raft/probing HTTP/1.1", &[])),
    ("probing POST", ("POST /raft/probing HTTP/1.1", &[("Content-Length", "0")])),
    ("pipeline GET", ("GET /raft HTTP/1.1", &[])),
    ("snapshot GET", ("GET /raft/snapshot HTTP/1.1", &[])),
];

/// Passes `bytes` to a server in pieces that end at these offsets. Stops when the connection closes or a
/// stream opens. Returns the responses and the steps.
fn converse(bytes: &[u8], ends: impl IntoIterator<Item = usize>) -> (String, Vec<Step>) {
    converse_at(NOW, bytes, ends)
}

fn converse_at(
    now: Timestamp,
    bytes: &[u8],
    ends: impl IntoIterator<Item = usize>,
) -> (String, Vec<Step>) {
    let (identity, mut server) = (identity(), HttpServer::new(HeadLimits::default(), false));
    let (mut out, mut steps, mut at) = (Vec::new(), Vec::new(), 0);
    for end in ends {
        server.unparsed.extend_from_slice(&bytes[at..end]);
        at = end;
        loop {
            let before = out.len();
            let step = server.next(&identity, membership, || now, &mut out);
            if step == Step::Read {
                assert_eq!(out.len(), before, "no response before the head is complete");
                break;
            }
            let is_kept_alive = matches!(step, Step::Refused(_) | Step::Answered);
            steps.push(step);
            if !is_kept_alive {
                return (String::from_utf8(out).unwrap(), steps);
            }
        }
    }
    (String::from_utf8(out).unwrap(), steps)
}

fn whole(text: &str) -> (String, Vec<Step>) {
    converse(text.as_bytes(), [text.len()])
}

/// The time at which a response was captured.
fn time_of(reply: &str) -> Timestamp {
    if let Some((_, now)) = reply.split_once("\"Now\":\"") {
        return now.split_once('"').unwrap().0.parse().unwrap();
    }
    let (_, date) = reply.split_once("Date: ").unwrap();
    rfc2822::parse(date.split_once("\r\n").unwrap().0).unwrap().timestamp()
}

fn stream(kind: StreamKind, is_chunked: bool) -> Step {
    let framing = if is_chunked { Chunked } else { UntilClose };
    Step::OpenStream { codec: kind.into(), to: MemberId(2), framing, is_compressed: false }
}

#[test]
fn sends_the_same_bytes_as_etcd() {
    let captured = captured();
    for (name, case) in SAME {
        let (_, reply) = captured.iter().find(|captured| captured.0 == name).expect(name);
        // The stream follows the head.
        let head = reply.find("\r\n\r\n").unwrap() + 4;
        let is_stream = reply.contains(" 200 OK") && !name.starts_with("probing");
        let reply = if is_stream { &reply[..head] } else { reply };
        let request = request(case);
        let (out, steps) = converse_at(time_of(reply), request.as_bytes(), [request.len()]);
        assert_eq!(out, reply, "{name}");
        match steps.into_iter().next().unwrap() {
            Step::Refused(Refusal { status, text }) => {
                assert_eq!(&reply[9..12], status.to_string(), "{name}");
                assert_eq!(&reply[head..], text, "{name}");
            }
            Step::OpenStream { codec, to, framing, .. } => {
                let kind = codec.kind();
                assert!(request.contains(&format!("/{kind}/{to}")), "{name}");
                assert_eq!(framing == Chunked, !name.starts_with("http/1.0"), "{name}");
            }
            Step::Answered => assert!(name.starts_with("probing"), "{name}"),
            other => panic!("{name}: {other:?}"),
        }
    }
}

/// Lists all captured cases in which this server differs from etcd.
#[test]
fn differs_from_etcd_in_known_cases_only() {
    // `tests/integration/transport` has the cases in which the body matters.
    let with_body = ["pipeline", "snapshot", "expect continue"];
    let differs = |name: &str| {
        let has_body = with_body.iter().any(|other| name.starts_with(other));
        name == "stream garbage version" || has_body && !name.ends_with("GET")
    };
    let captured = captured();
    let names: BTreeSet<_> = captured.iter().map(|case| case.0).collect();
    let same: BTreeSet<_> = SAME.iter().map(|case| case.0).collect();
    let rest: BTreeSet<_> = names.iter().copied().filter(|name| !differs(name)).collect();
    assert_eq!(same, rest);

    // etcd closes the connection without a response.
    for header in ["X-Server-Version", "X-Min-Cluster-Version"] {
        for version in ["garbage", "3", "3.4", "v3.4.0", "\u{e9}"] {
            let (out, steps) = whole(&request((STREAM.0, &[(header, version)])));
            let refusal = Refusal { status: 400, text: "invalid version\n".into() };
            assert_eq!(steps, [Step::Refused(refusal)], "{header} {version}");
            assert!(out.ends_with("Content-Length: 16\r\n\r\ninvalid version\n"), "{out}");
        }
    }
    // The body of a refused request is not read, so the connection is closed.
    for line in ["POST /raft HTTP/1.1", "POST /raft/snapshot HTTP/1.1"] {
        for framing in [("Content-Length", "5"), ("Transfer-Encoding", "chunked")] {
            let (out, steps) = whole(&request((line, &[framing, ("X-Etcd-Cluster-Id", "1")])));
            assert!(out.starts_with("HTTP/1.1 412 Precondition Failed\r\n"), "{line}: {out}");
            assert!(out.contains("\r\nContent-Length: 20\r\nConnection: close\r\n\r\n"));
            assert_matches!(&steps[..], [Step::Close(_)], "{line}");
        }
    }
}

#[test]
fn requests_may_arrive_in_pieces() {
    for (name, case) in SAME {
        let request = request(case);
        let expected = whole(&request);
        for cut in 0..request.len() {
            let found = converse(request.as_bytes(), [cut, request.len()]);
            assert_eq!(found, expected, "{name} cut at {cut}");
        }
        let found = converse(request.as_bytes(), 0..=request.len());
        assert_eq!(found, expected, "{name} byte by byte");
    }
}

#[test]
fn answers_pipelined_requests() {
    let cases: Vec<_> = SAME.iter().map(|(name, case)| (*name, request(*case))).collect();
    let is_kept = |text: &str| matches!(&whole(text).1[..], [Step::Refused(_) | Step::Answered]);
    let kept: Vec<_> = cases.iter().filter(|(_, text)| is_kept(text)).collect();
    assert_eq!(kept.len(), 20, "all but the streams");
    for (name, second) in &cases {
        let mut all = String::new();
        let (mut out, mut steps) = (String::new(), Vec::new());
        for (_, first) in &kept {
            all += first;
            let (more, next) = whole(first);
            out += &more;
            steps.extend(next);
        }
        all += second;
        let (more, next) = whole(second);
        out += &more;
        steps.extend(next);
        assert_eq!(whole(&all), (out.clone(), steps.clone()), "{name} after {}", kept.len());
        let sizes = (7..all.len()).step_by(7).chain([all.len()]);
        assert_eq!(converse(all.as_bytes(), sizes), (out, steps), "{name} in pieces");
    }
    // A request that closes the connection is the last one to be answered.
    let close = request(("GET /metrics HTTP/1.1", &[("Connection", "close")]));
    let (_, steps) = whole(&(close + &request(STREAM)));
    assert_matches!(&steps[..], [Step::Close(Some(Refusal { status: 404, .. }))]);
}

#[test]
fn refuses_a_stream_if_bytes_follow_the_request() {
    let good = request(STREAM);
    for (what, bytes) in [
        ("another request", good.clone() + &good),
        ("a byte", good.clone() + "x"),
        ("a length", request((STREAM.0, &[("Content-Length", "5")]))),
        ("a body", request((STREAM.0, &[("Content-Length", "5")])) + "hello"),
        ("chunks", request((STREAM.0, &[("Transfer-Encoding", "chunked")]))),
    ] {
        let (out, steps) = whole(&bytes);
        let text = "unexpected bytes after the request\n".to_owned();
        assert_eq!(steps, [Step::Close(Some(Refusal { status: 400, text }))], "{what}");
        assert!(out.starts_with("HTTP/1.1 400 Bad Request\r\n"), "{what}: {out}");
        assert!(out.contains("\r\nConnection: close\r\n\r\n"), "{what}: {out}");
    }
    let (_, steps) = whole(&request((STREAM.0, &[("Content-Length", "0")])));
    assert_eq!(steps, [stream(StreamKind::MsgApp, true)]);
}

#[test]
fn limits_heads_to_16_kib_and_64_headers() {
    let with = |bytes: usize| {
        let head = request((STREAM.0, &[("A", "b")]));
        head.replace("A: b", &format!("A: {}", "b".repeat(bytes + 1 - head.len())))
    };
    assert_eq!(with(16 << 10).len(), 16 << 10);
    let (_, steps) = whole(&with(16 << 10));
    assert_eq!(steps, [stream(StreamKind::MsgApp, true)]);

    let lines = |count: usize| {
        let head = request(STREAM);
        let here = head.matches("\r\n").count() - 2;
        head.replace("\r\n\r\n", &format!("\r\n{}\r\n", "a:\r\n".repeat(count - here)))
    };
    assert_eq!(lines(64).matches("\r\n").count(), 66);
    let (_, steps) = whole(&lines(64));
    assert_eq!(steps, [stream(StreamKind::MsgApp, true)]);

    let endless = format!("GET /{}", "a".repeat(64 << 10));
    for (what, head) in [
        ("long", with((16 << 10) + 1)),
        ("many", lines(65)),
        ("endless", endless),
        ("no HTTP", "SSH-2.0-OpenSSH_9.2\r\n".into()),
        ("TLS", "\u{16}\u{3}\u{1}".into()),
        ("HTTP/2", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".into()),
        ("two framings", request((STREAM.0, &[("Content-Length", "x")]))),
    ] {
        let (out, steps) = whole(&head);
        let [Step::Close(Some(Refusal { status: 400, text }))] = &steps[..] else {
            panic!("{what}: {steps:?}");
        };
        let (reply, len) =
            ResponseHead::parse(out.as_bytes(), &HeadLimits::default()).unwrap().unwrap();
        assert_eq!((reply.status, &out[len..]), (400, &text[..]), "{what}");
        assert!(!reply.keeps_alive(), "{what}");
        assert!(text.len() < 256, "{what}: the response must not repeat the request: {text}");
    }
}

#[test]
fn responses_to_head_requests_have_no_body() {
    for target in ["/raft/stream/msgapp/2", "/raft/stream", "/metrics"] {
        let (out, _) = whole(&request((&format!("HEAD {target} HTTP/1.1"), &[])));
        assert!(out.ends_with("\r\n\r\n"), "{target}: {out}");
    }
}

/// The captured requests of an etcd that dials this member, and the same requests as this crate sends them.
#[test]
fn opens_streams_for_etcd_and_for_this_crate() {
    let mut config = TransportConfig::new(MemberId(2), ClusterId(0xcdf8_1819_4e3a_8c32));
    config.version = Version::new(3, 4, 0);
    let identity = Identity::of(&config);
    for kind in StreamKind::ALL {
        let start = TRANSCRIPTS.find(&format!("GET /raft/stream/{kind}/")).unwrap();
        let (head, _) = TRANSCRIPTS[start..].split_once("\n\n").unwrap();
        let request = format!("{head}\n").replace("\\r\\n\n", "\r\n");
        for request in [request.replace("Accept-Encoding: gzip\r\n", ""), request] {
            let mut server = HttpServer::new(HeadLimits::default(), false);
            server.unparsed.extend_from_slice(request.as_bytes());
            let step = server.next(&identity, |_, _| Membership::Peer, || NOW, &mut Vec::new());
            let to = MemberId(0x8211_f1d0_f64f_3269);
            assert_eq!(
                step,
                Step::OpenStream { codec: kind.into(), to, framing: Chunked, is_compressed: false }
            );
        }
    }
}
