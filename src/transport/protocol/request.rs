//! The heads of requests, and the meaning of the responses. Sans-IO.
//!
//! `net/client.rs` sends the requests, and `accept/route.rs` is the other side.
//!
//! Source: etcd 3.7.4, `rafthttp/stream.go:568-678` (`streamReader.dial`), `pipeline.go:134-176` (`post`) and
//! `util.go:64-117` (`createPostRequest`, `checkPostResponse`).
//!
//! Differences: an invalid version header is an error, where etcd panics. There is no
//! `Accept-Encoding`, because this crate does not read gzip.

use super::identity::{
    ARRIVAL_PATH, CALL_BYTES_MAX, CALLS_PATH, CALLS_PROTOCOL, CLUSTER_ID, COMPRESSION, DIALECT,
    DUPLEX_PROTOCOL, GREETING, GROUP, Identity, MIN_CLUSTER_VERSION, PEER_URLS, PUSH_PREFIX,
    PUSH_PROTOCOL, RAFT_TERM, RAFT_TO, SERVER_FROM, SERVER_VERSION, ZSTD, read_call_bytes_max,
    read_version,
};
use super::snapshot_part::{PartHead, PartKind, SNAPSHOT};
use super::stream_codec::StreamCodec;
use crate::http::ResponseHead;
use crate::transport::{CallErrorKind, ConnectionError, PeerUrl, StreamKind};
use crate::{GroupId, MemberId};
use jiff::Timestamp;
use std::fmt::Write;

/// The first line of each [`message_head`].
pub(crate) const MESSAGE_LINE: &[u8] = b"POST /raft HTTP/1.1\r\n";

/// Returns the request for a stream from member `to`, which listens at `url`.
pub(crate) fn stream_request(
    identity: &Identity,
    codec: StreamCodec,
    to: MemberId,
    url: &PeerUrl,
) -> Vec<u8> {
    if let StreamCodec::Etcd2 { term } = codec {
        let (line, term) = (format!("GET /raft/stream/{}", identity.id_text), term.to_string());
        return request_head(identity, &line, &[(RAFT_TERM, &term)], Some(to), url).into_bytes();
    }
    let line = format!("GET /raft/stream/{}/{}", codec.kind(), identity.id_text);
    request_head(identity, &line, &[], Some(to), url).into_bytes()
}

/// Returns the request for a `msgapp` stream whose connection may also carry the answers.
pub(crate) fn duplex_request(identity: &Identity, to: MemberId, url: &PeerUrl) -> Vec<u8> {
    let line = format!("GET /raft/stream/{}/{}", StreamKind::MsgApp, identity.id_text);
    let headers = [("Connection", "Upgrade"), ("Upgrade", DUPLEX_PROTOCOL)];
    request_head(identity, &line, &headers, Some(to), url).into_bytes()
}

/// Returns the request that offers member `to` a stream on this connection.
pub(crate) fn push_request(
    identity: &Identity,
    kind: StreamKind,
    to: MemberId,
    url: &PeerUrl,
) -> Vec<u8> {
    let line = format!("GET {PUSH_PREFIX}{kind}/{}", identity.id_text);
    let headers = [("Connection", "Upgrade"), ("Upgrade", PUSH_PROTOCOL)];
    request_head(identity, &line, &headers, Some(to), url).into_bytes()
}

/// Returns the head of a request that carries one message, in two parts. The length of the message goes
/// between them.
pub(crate) fn message_head(identity: &Identity, to: MemberId, url: &PeerUrl) -> (Vec<u8>, Vec<u8>) {
    let headers = [("Content-Length", ""), ("Content-Type", "application/protobuf")];
    let head = request_head(identity, "POST /raft", &headers, identity.posted_to(to), url);
    let length = "Content-Length: ";
    let at = head.find(length).map_or(head.len(), |start| start + length.len());
    let (before, after) = head.split_at(at);
    (before.as_bytes().to_vec(), after.as_bytes().to_vec())
}

/// Returns the request that opens a connection for calls to member `to`.
pub(crate) fn calls_request(
    identity: &Identity,
    to: MemberId,
    url: &PeerUrl,
    bytes_max: usize,
) -> Vec<u8> {
    let limit = (CALL_BYTES_MAX, &*bytes_max.to_string());
    let headers = [("Connection", "Upgrade"), ("Upgrade", CALLS_PROTOCOL), limit];
    request_head(identity, &format!("GET {CALLS_PATH}"), &headers, Some(to), url).into_bytes()
}

/// Returns the request that tells member `to` that this member is up.
pub(crate) fn arrival_request(identity: &Identity, to: MemberId, url: &PeerUrl) -> Vec<u8> {
    request_head(identity, &format!("GET {ARRIVAL_PATH}"), &[], Some(to), url).into_bytes()
}

/// Returns the request for a peer's time.
pub(crate) fn probe_request(url: &PeerUrl) -> Vec<u8> {
    probe_with(url, "")
}

/// Returns a probe that asks for the id of the member, and may carry a step of the secret's proof.
pub(crate) fn greeting_request(url: &PeerUrl, authorization: Option<&str>) -> Vec<u8> {
    let proof = authorization.map(|value| format!("Authorization: {value}\r\n"));
    probe_with(url, &format!("{GREETING}: 1\r\n{}", proof.unwrap_or_default()))
}

fn probe_with(url: &PeerUrl, lines: &str) -> Vec<u8> {
    let (host, agent) = (url.authority(), env!("CARGO_PKG_VERSION"));
    format!(
        "GET /raft/probing HTTP/1.1\r\nHost: {host}\r\nUser-Agent: raftwire/{agent}\r\n{lines}\r\n"
    )
    .into_bytes()
}

/// Returns a probe with the headers of a request for a stream. etcd ignores these headers.
pub(crate) fn named_probe_request(identity: &Identity, to: MemberId, url: &PeerUrl) -> Vec<u8> {
    request_head(identity, "GET /raft/probing", &[], Some(to), url).into_bytes()
}

/// Returns the head of a request that carries a snapshot.
pub(crate) fn snapshot_head(
    identity: &Identity,
    to: (MemberId, GroupId),
    url: &PeerUrl,
) -> Vec<u8> {
    let headers = [("Transfer-Encoding", "chunked"), ("Content-Type", "application/octet-stream")];
    post_head(identity, "/raft/snapshot", &headers, to, url)
}

/// Returns the head of a request that carries a part of a snapshot, with `bytes` in its body.
pub(crate) fn part_head(
    identity: &Identity,
    kind: PartKind,
    part: PartHead,
    bytes: usize,
    to: (MemberId, GroupId),
    url: &PeerUrl,
) -> Vec<u8> {
    let headers = [("Content-Length", &*bytes.to_string()), (SNAPSHOT, &part.to_string())];
    post_head(identity, kind.path(), &headers, to, url)
}

/// Adds the header for compression to the head of a request, if `compresses`.
pub(crate) fn with_compression(head: Vec<u8>, compresses: bool) -> Vec<u8> {
    if compresses { with_header(head, COMPRESSION, ZSTD) } else { head }
}

pub(crate) fn with_header(mut head: Vec<u8>, name: &str, value: &str) -> Vec<u8> {
    head.truncate(head.len() - b"\r\n".len());
    head.extend_from_slice(format!("{name}: {value}\r\n\r\n").as_bytes());
    head
}

fn post_head(
    identity: &Identity,
    path: &str,
    headers: &[(&str, &str)],
    (to, group): (MemberId, GroupId),
    url: &PeerUrl,
) -> Vec<u8> {
    let (mut headers, group_text) = (headers.to_vec(), group.to_string());
    headers.extend((group != GroupId(0)).then_some((GROUP, &*group_text)));
    request_head(identity, &format!("POST {path}"), &headers, identity.posted_to(to), url)
        .into_bytes()
}

/// Returns the head of a request, in the order in which Go writes the headers.
fn request_head(
    identity: &Identity,
    line: &str,
    body_headers: &[(&str, &str)],
    to: Option<MemberId>,
    url: &PeerUrl,
) -> String {
    let (host, agent) = (url.authority(), env!("CARGO_PKG_VERSION"));
    let mut head = format!("{line} HTTP/1.1\r\nHost: {host}\r\nUser-Agent: raftwire/{agent}\r\n");
    let mut header = |name: &str, value: &str| {
        let _ = write!(head, "{name}: {value}\r\n");
    };
    for (name, value) in body_headers {
        header(name, value);
    }
    header(CLUSTER_ID, &identity.cluster_text);
    header(MIN_CLUSTER_VERSION, &identity.version_min.to_string());
    if !identity.urls_text.is_empty() {
        header(PEER_URLS, &identity.urls_text);
    }
    if let Some(dialect) = identity.dialect {
        header(DIALECT, dialect);
    }
    identity.process_and_frame_headers().for_each(|(name, value)| header(name, value));
    if let Some(to) = to {
        header(RAFT_TO, &to.to_string());
    }
    header(SERVER_FROM, &identity.id_text);
    header(SERVER_VERSION, &identity.version_text);
    head + "\r\n"
}

/// Checks whether a response opens the stream. `text` is the beginning of an error response's body.
pub(crate) fn check_stream_response(
    response: &ResponseHead,
    text: &[u8],
    identity: &Identity,
    codec: StreamCodec,
) -> Result<(), ConnectionError> {
    let server = read_version(&response.headers, SERVER_VERSION).ok_or(ConnectionError::Version)?;
    let is_served =
        matches!(codec, StreamCodec::Etcd2 { .. }) || server.serves_streams(&identity.version);
    // A proxy, or a member that is starting, answers with 5xx and may name no version.
    if !is_served && response.status < 500 {
        return Err(ConnectionError::Unsupported(codec.kind()));
    }
    match response.status {
        200 if !server.is_at_least(&identity.version_min) => {
            Err(ConnectionError::IncompatibleVersion)
        }
        200 if !identity.has_dialect_of(&response.headers) => Err(ConnectionError::DialectMismatch),
        200 => Ok(()),
        404 => Err(ConnectionError::UnknownMember),
        410 if identity.is_cluster_of(&response.headers) => Err(ConnectionError::Removed),
        // The version header and this text also identify a member. A member checks the cluster id before it sends them.
        410 if response.headers.get(CLUSTER_ID).is_none() && text == b"removed member\n" => {
            Err(ConnectionError::Removed)
        }
        412 => Err(precondition(text)),
        status => Err(ConnectionError::status(status, text)),
    }
}

/// Checks whether a response opens a connection for calls. Returns the peer's limit.
pub(crate) fn check_calls_response(
    response: &ResponseHead,
    text: &[u8],
    identity: &Identity,
) -> Result<usize, CallErrorKind> {
    // A member that knows calls names its cluster in each refusal. etcd does not do so for an unknown path.
    let knows_calls = response.headers.get(CLUSTER_ID).is_some();
    match response.status {
        101 => read_call_bytes_max(&response.headers).ok_or(CallErrorKind::Unsupported),
        200..300 | 404 | 405 if !knows_calls => Err(CallErrorKind::Unsupported),
        404 => Err(CallErrorKind::NoHandler),
        410 if identity.is_cluster_of(&response.headers) => Err(ConnectionError::Removed.into()),
        412 => Err(precondition(text).into()),
        status => Err(ConnectionError::status(status, text).into()),
    }
}

/// Checks whether the peer has accepted a message or a snapshot.
pub(crate) fn check_post_response(
    response: &ResponseHead,
    text: &[u8],
    identity: &Identity,
) -> Result<(), ConnectionError> {
    let ResponseHead { status, headers, .. } = response;
    match *status {
        204 => Ok(()),
        // etcd also believes the 403 of a firewall, and stops.
        403 if identity.is_cluster_of(headers) || headers.get(SNAPSHOT).is_some() => {
            Err(ConnectionError::Removed)
        }
        412 => Err(precondition(text)),
        status => Err(ConnectionError::status(status, text)),
    }
}

/// Returns the peer's time from the response to a probe.
///
/// The JSON has only two fields, so this searches the text for them.
pub(crate) fn check_probe_response(status: u16, text: &[u8]) -> Result<Timestamp, ConnectionError> {
    if status != 200 {
        return Err(ConnectionError::status(status, text));
    }
    let text = str::from_utf8(text).unwrap_or_default();
    let time = text.split_once(r#""Now":""#).and_then(|(_, time)| time.split_once('"'));
    let time = time.filter(|_| text.contains(r#""OK":true"#));
    time.and_then(|(time, _)| time.parse().ok()).ok_or(ConnectionError::ProbeResponse)
}

/// Returns the meaning of a response with status 412.
pub(crate) fn precondition(text: &[u8]) -> ConnectionError {
    match text.trim_suffix(b"\n") {
        b"incompatible version" => ConnectionError::IncompatibleVersion,
        // The second spelling is that of etcd 2.
        b"cluster ID mismatch" | b"clusterID mismatch" => ConnectionError::ClusterMismatch,
        b"to field mismatch" => ConnectionError::MemberMismatch,
        b"dialect mismatch" => ConnectionError::DialectMismatch,
        _ => ConnectionError::status(412, text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterId;
    use crate::http::HeadLimits;
    use crate::transport::{TransportConfig, Version};

    /// Contains the requests of etcd 3.4.23.
    const TRANSCRIPTS: &str = include_str!("../../../testdata/vectors/http-transcripts.txt");

    /// The member that sent the captured requests. Its two addresses are not sorted.
    fn captured_member() -> Identity {
        let mut config =
            TransportConfig::new(MemberId(0x8211_f1d0_f64f_3269), ClusterId(0xcdf8_1819_4e3a_8c32));
        config.version = Version::new(3, 4, 23);
        config.urls = ["http://127.0.0.1:2380", "http://127.0.0.1:12380"]
            .map(|url| url.parse().unwrap())
            .to_vec();
        Identity::of(&config)
    }

    fn captured(line: &str) -> String {
        let start = TRANSCRIPTS.find(line).unwrap();
        let (head, _) = TRANSCRIPTS[start..].split_once("\n\n").unwrap();
        format!("{head}\n").replace("\\r\\n\n", "\r\n")
    }

    #[test]
    fn sends_the_same_request_as_etcd_except_for_two_headers() {
        let url = "http://127.0.0.1:33373".parse().unwrap();
        let member = captured_member();
        let stream = |kind: StreamKind| {
            let line = format!("GET /raft/stream/{kind}/");
            (line, stream_request(&member, kind.into(), MemberId(2), &url))
        };
        let snapshot = (
            "POST /raft/snapshot".to_owned(),
            snapshot_head(&member, (MemberId(2), GroupId(0)), &url),
        );
        for (line, request) in StreamKind::ALL.map(stream).into_iter().chain([snapshot]) {
            let ours = format!("User-Agent: raftwire/{}\r\n", env!("CARGO_PKG_VERSION"));
            let expected = captured(&line)
                .replace("User-Agent: Go-http-client/1.1\r\n", &ours)
                .replace("Accept-Encoding: gzip\r\n", "");
            assert_eq!(String::from_utf8(request).unwrap(), expected);
        }
    }

    #[test]
    fn omits_the_addresses_if_there_are_none() {
        let identity = Identity::of(&TransportConfig::new(MemberId(1), ClusterId(2)));
        let url = "http://[::1]:2380".parse().unwrap();
        let request = stream_request(&identity, StreamCodec::Message, MemberId(0xab), &url);
        let text = String::from_utf8(request).unwrap();
        assert!(!text.contains("Urls") && text.contains("\r\nHost: [::1]:2380\r\n"), "{text}");
        assert!(text.contains("\r\nX-Raft-To: ab\r\nX-Server-From: 1\r\nX-Server-Version: 3.6.0"));
    }

    #[test]
    fn reads_the_time_of_a_peer() {
        let read = |status, text: &str| match check_probe_response(status, text.as_bytes()) {
            Ok(time) => time.as_nanosecond().to_string(),
            Err(error) => format!("{error:?}"),
        };
        let time = r#"{"OK":true,"Now":"2026-11-21T02:36:44.109600063Z"}"#;
        assert_eq!(read(200, &format!("{time}\n")), "1795228604109600063");
        let zone = r#"{"OK":true,"Now":"2026-11-21T04:36:44.109600063+02:00"}"#;
        assert_eq!(read(200, zone), "1795228604109600063");
        assert_eq!(read(503, "busy\n"), r#"Status(503, "busy")"#);
        for invalid in [
            "",
            "{}",
            r#"{"OK":false,"Now":"2026-11-21T02:36:44Z"}"#,
            r#"{"OK":true,"Now":"2026-11-21"}"#,
            r#"{"OK":true,"Now":"2026-11-21T02:36:44Z"#,
        ] {
            assert_eq!(read(200, invalid), "ProbeResponse", "{invalid}");
        }
    }

    #[test]
    fn interprets_every_response_as_etcd_does() {
        let mut config = TransportConfig::new(MemberId(1), ClusterId(2));
        config.version = Version::new(3, 6, 0);
        let identity = Identity::of(&config);
        for (version, status, text, meaning) in [
            (Some("3.6.0"), 200, "", "Ok(())"),
            (Some("3.6.0"), 404, "error sender not found\n", "Err(UnknownMember)"),
            (Some("3.6.0"), 404, "404 page not found\n", "Err(UnknownMember)"),
            (Some("3.6.0"), 410, "removed member\n", "Err(Removed)"),
            (Some("3.6.0"), 412, "incompatible version\n", "Err(IncompatibleVersion)"),
            (Some("3.6.0"), 412, "cluster ID mismatch\n", "Err(ClusterMismatch)"),
            // etcd has no name for this error.
            (Some("3.6.0"), 412, "to field mismatch\n", "Err(MemberMismatch)"),
            // Exactly one line feed is removed.
            (Some("3.6.0"), 412, "cluster ID mismatch", "Err(ClusterMismatch)"),
            (Some("3.6.0"), 412, "cluster ID mismatch\n\n", "Status"),
            (Some("3.6.0"), 412, "cluster ID mismatch\r\n", "Status"),
            (Some("3.6.0"), 412, "Cluster ID mismatch\n", "Status"),
            (Some("3.6.0"), 412, "", "Status"),
            (Some("3.6.0"), 400, "invalid version\n", "Status"),
            (Some("3.6.0"), 405, "Method Not Allowed\n", "Status"),
            (Some("3.6.0"), 301, "", "Status"),
            (Some("3.6.0"), 204, "", "Status"),
            (Some("3.6.0"), 206, "", "Status"),
            (Some("3.6.0"), 101, "", "Status"),
            (Some("3.6.0"), 500, "incompatible version\n", "Status"),
            // Without a version header the peer counts as 2.0, and a status below 500 is ignored.
            (None, 200, "", "Err(Unsupported(MsgApp))"),
            (None, 404, "", "Err(Unsupported(MsgApp))"),
            (None, 410, "removed member\n", "Err(Unsupported(MsgApp))"),
            (None, 412, "cluster ID mismatch\n", "Err(Unsupported(MsgApp))"),
            (None, 503, "the member is starting\n", "Status"),
            (None, 502, "", "Status"),
            (Some(""), 200, "", "Err(Unsupported(MsgApp))"),
            (Some("2.0.13"), 410, "", "Err(Unsupported(MsgApp))"),
            (Some("1.9.0"), 200, "", "Err(Unsupported(MsgApp))"),
            (Some("2.1.0"), 200, "", "Err(IncompatibleVersion)"),
            (Some("3.0.0"), 200, "", "Ok(())"),
            // etcd believes this, although any server may have a header with its version.
            (Some("3.0.0"), 410, "", "Status"),
            // A newer version is compatible.
            (Some("9.0.0-alpha.0+x"), 200, "", "Ok(())"),
            // etcd panics here.
            (Some("x"), 200, "", "Err(Version)"),
            (Some("3.6"), 410, "", "Err(Version)"),
            (Some("\u{e9}"), 200, "", "Err(Version)"),
        ] {
            let version = version.map(|text| format!("{SERVER_VERSION}: {text}\r\n"));
            let head = format!("HTTP/1.1 {status} x\r\n{}\r\n", version.unwrap_or_default());
            let parsed = ResponseHead::parse(head.as_bytes(), &HeadLimits::default());
            let response = parsed.unwrap().unwrap().0;
            let result =
                check_stream_response(&response, text.as_bytes(), &identity, StreamCodec::MsgAppV2);
            let line = text.lines().next().unwrap_or_default();
            let meaning = match meaning {
                "Status" => format!("Err(Status({status}, {line:?}))"),
                _ => meaning.to_owned(),
            };
            assert_eq!(format!("{result:?}"), meaning, "{head}{text}");
        }
    }
}
