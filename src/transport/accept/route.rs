//! Checks the head of a request, and finds the endpoint that it asks for. Sans-IO.
//!
//! The checks and their order, status codes and texts are those of etcd 3.4 to 3.7.
//! `http_server.rs` parses the head, and `connection.rs` reads the body.
//!
//! Source: etcd 3.7.4, `rafthttp/http.go:103-526` (each `ServeHTTP`, and `checkClusterCompatibilityFromHeader`).
//! `testdata/vectors/http-transcripts.txt` has the responses of 3.4.23.
//!
//! Differences from etcd: an invalid version header is answered with 400, where etcd closes the connection
//! without a response. A member with another dialect is answered with 412, and one that already has its streams at
//! another address with 409.

use crate::MemberId;
use crate::http::{Headers, RequestHead};
use crate::transport::StreamKind;
use crate::transport::context::remotes::sender;
use crate::transport::peer::contact::Membership;
use crate::transport::protocol::etcd_2;
use crate::transport::protocol::identity::{
    ARRIVAL_PATH, CALLS_PATH, CALLS_PROTOCOL, DIALECT, GREETING, Identity, MIN_CLUSTER_VERSION,
    PUSH_PREFIX, PUSH_PROTOCOL, RAFT_TO, SERVER_VERSION, read_call_bytes_max, read_version,
};
use crate::transport::protocol::response::HttpResponse;
use crate::transport::protocol::snapshot_part::PartKind;
use crate::transport::protocol::stream_codec::StreamCodec;

const STREAM_PREFIX: &str = "/raft/stream/";

/// What a request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Endpoint {
    /// `GET /raft/stream/KIND/FROM`: a stream to the member `from`.
    Stream { codec: StreamCodec, from: MemberId },
    /// `GET /raftwire/push/KIND/FROM`: a stream from the member `from`, on this connection.
    Push { kind: StreamKind, from: MemberId },
    /// `POST /raft`: the body is a message.
    Message,
    /// `POST /raft/snapshot`: the body is a `MsgSnap` and a database.
    Snapshot,
    /// `POST /raftwire/snapshot/KIND`: a request of a snapshot in parts.
    SnapshotPart(PartKind),
    /// `GET /raftwire/calls`: a connection for the calls of the member `from`, which has this limit.
    Calls { from: MemberId, bytes_max: usize },
    /// `GET /raftwire/arrival`: the sender is up.
    Arrival,
    /// `/raft/probing`.
    Probe,
    /// Everything else, which the embedder may answer.
    Other,
}

/// Checks a request. If it is refused, the error is the response.
pub(super) fn route(
    request: &RequestHead,
    identity: &Identity,
    membership: impl FnOnce(MemberId, &Headers) -> Membership,
) -> Result<Endpoint, HttpResponse> {
    let path = path_of(&request.target);
    if let Some(redirect) = redirect(path, &request.method) {
        return Err(redirect);
    }
    let endpoint = match path {
        "/raft" => Endpoint::Message,
        "/raft/snapshot" => Endpoint::Snapshot,
        "/raft/probing" => return Ok(Endpoint::Probe),
        ARRIVAL_PATH if identity.dialect.is_some() => Endpoint::Arrival,
        CALLS_PATH => {
            return check_calls(request, identity, membership)
                .map_err(|refused| refused.with_cluster(identity));
        }
        _ if path.starts_with(PUSH_PREFIX) && identity.dialect.is_some() => {
            return check_push(request, path, identity, membership)
                .map_err(|refused| refused.with_cluster(identity));
        }
        _ => match (path.strip_prefix(STREAM_PREFIX), PartKind::of_path(path)) {
            (Some(stream), _) => {
                check_method(request, "GET")?;
                return check_stream(request, stream, identity, membership)
                    .map_err(|refused| refused.with_cluster(identity).with_version(identity));
            }
            (None, Some(kind)) => Endpoint::SnapshotPart(kind),
            (None, None) => return Ok(Endpoint::Other),
        },
    };
    check_method(request, if endpoint == Endpoint::Arrival { "GET" } else { "POST" })?;
    // With groups, only this header shows that a `POST` has reached another member than it was meant for.
    let names_receiver = identity.has_groups && request.headers.get(RAFT_TO).is_some();
    check_sender(request, identity)
        .and_then(|()| check_dialect(request, identity))
        .and_then(|()| if names_receiver { check_receiver(request, identity) } else { Ok(()) })
        .map_err(|refused| refused.with_cluster(identity))?;
    Ok(endpoint)
}

fn check_stream(
    request: &RequestHead,
    stream: &str,
    identity: &Identity,
    membership: impl FnOnce(MemberId, &Headers) -> Membership,
) -> Result<Endpoint, HttpResponse> {
    check_sender(request, identity)?;
    let (name, from) = stream.rsplit_once('/').unwrap_or(("", stream));
    let kind = StreamKind::ALL.into_iter().find(|kind| kind.name() == name);
    let codec = kind.map(|kind| Ok(identity.codec(kind)));
    let codec = codec.or_else(|| etcd_2::requested_codec(name, request, identity));
    let Some(codec) = codec else {
        return Err(HttpResponse::error(404, "invalid path"));
    };
    let Ok(from) = from.parse::<MemberId>() else {
        return Err(HttpResponse::error(404, "invalid from"));
    };
    match membership(from, &request.headers) {
        Membership::Removed => return Err(HttpResponse::error(410, "removed member")),
        Membership::Unknown => return Err(HttpResponse::error(404, "error sender not found")),
        // etcd replaces the open stream. Then anyone who knows the ids could keep the members apart.
        Membership::ConnectedElsewhere => return Err(connected_elsewhere()),
        Membership::Moved => return Err(moved()),
        Membership::Peer => {}
    }
    check_receiver(request, identity)?;
    check_dialect(request, identity)?;
    Ok(Endpoint::Stream { codec: codec?, from })
}

fn check_push(
    request: &RequestHead,
    path: &str,
    identity: &Identity,
    membership: impl FnOnce(MemberId, &Headers) -> Membership,
) -> Result<Endpoint, HttpResponse> {
    check_method(request, "GET")?;
    let is_upgrade = request.headers.get("Upgrade") == Some(PUSH_PROTOCOL.as_bytes());
    match check_stream(request, path.trim_start_matches(PUSH_PREFIX), identity, membership)? {
        Endpoint::Stream { codec, from } if is_upgrade => {
            Ok(Endpoint::Push { kind: codec.kind(), from })
        }
        _ => Err(HttpResponse::error(400, "a pushed stream needs the header Upgrade")),
    }
}

/// Unlike a stream, calls are open to a member that is not a peer. It may be asking to join the cluster.
fn check_calls(
    request: &RequestHead,
    identity: &Identity,
    membership: impl FnOnce(MemberId, &Headers) -> Membership,
) -> Result<Endpoint, HttpResponse> {
    let headers = &request.headers;
    check_method(request, "GET")?;
    check_sender(request, identity)?;
    check_receiver(request, identity)?;
    check_dialect(request, identity)?;
    // A handler must be able to tell the calls of this member from those of the network.
    let is_other = |from: &MemberId| from.0 != 0 && from.to_string() != identity.id_text;
    let Some(from) = sender(headers).filter(is_other) else {
        return Err(HttpResponse::error(400, "invalid from"));
    };
    let is_upgrade = headers.get("Upgrade") == Some(CALLS_PROTOCOL.as_bytes());
    let Some(bytes_max) = read_call_bytes_max(headers).filter(|_| is_upgrade) else {
        return Err(HttpResponse::error(
            400,
            "calls need the headers Upgrade and X-Raftwire-Call-Bytes",
        ));
    };
    match membership(from, headers) {
        Membership::Removed => Err(HttpResponse::error(410, "removed member")),
        // A member that has moved must be able to forward writes while its old streams still look open.
        Membership::ConnectedElsewhere if identity.dialect.is_none() => Err(connected_elsewhere()),
        _ => Ok(Endpoint::Calls { from, bytes_max }),
    }
}

pub(super) fn moved() -> HttpResponse {
    HttpResponse::error(409, "member has moved to another address")
}

fn connected_elsewhere() -> HttpResponse {
    HttpResponse::error(409, "member is connected from another address")
}

fn check_method(request: &RequestHead, method: &str) -> Result<(), HttpResponse> {
    match request.method == method {
        true => Ok(()),
        false => Err(HttpResponse::error(405, "Method Not Allowed").with("Allow", method)),
    }
}

/// Checks that the sender has a compatible version and belongs to this cluster.
fn check_sender(request: &RequestHead, identity: &Identity) -> Result<(), HttpResponse> {
    let versions = read_version(&request.headers, SERVER_VERSION)
        .zip(read_version(&request.headers, MIN_CLUSTER_VERSION));
    let Some((remote, remote_min)) = versions else {
        return Err(HttpResponse::error(400, "invalid version"));
    };
    if !remote.is_at_least(&identity.version_min) || !identity.version.is_at_least(&remote_min) {
        return Err(HttpResponse::error(412, "incompatible version"));
    }
    if !identity.is_cluster_of(&request.headers) {
        return Err(HttpResponse::error(412, "cluster ID mismatch"));
    }
    Ok(())
}

/// Refuses a request that is meant for another member. In raftwire's own dialects, a header has this member's id for the sender's log.
fn check_receiver(request: &RequestHead, identity: &Identity) -> Result<(), HttpResponse> {
    if request.headers.get(RAFT_TO) == Some(identity.id_text.as_bytes()) {
        return Ok(());
    }
    let response = HttpResponse::error(412, "to field mismatch");
    let has_dialect = identity.dialect.is_some();
    Err(if has_dialect { response.with(GREETING, &identity.id_text) } else { response })
}

fn check_dialect(request: &RequestHead, identity: &Identity) -> Result<(), HttpResponse> {
    if identity.has_dialect_of(&request.headers) {
        return Ok(());
    }
    let response = HttpResponse::error(412, "dialect mismatch");
    Err(match identity.dialect {
        Some(dialect) => response.with(DIALECT, dialect),
        None => response,
    })
}

/// Returns the path of a request target, which may be a whole URL.
fn path_of(target: &str) -> &str {
    let target = without_host(target);
    target.split_once('?').map_or(target, |(path, _)| path)
}

/// Returns the path and the query of a request target. A proxy may pass on the whole URL.
pub(super) fn without_host(target: &str) -> &str {
    match target.split_once("://") {
        Some((_, rest)) if !target.starts_with('/') => {
            rest.find('/').and_then(|at| rest.get(at..)).unwrap_or("/")
        }
        _ => target,
    }
}

/// Returns a redirect to the clean path if `path` is not clean, as Go's `ServeMux` does.
fn redirect(path: &str, method: &str) -> Option<HttpResponse> {
    let clean = clean(path);
    let location =
        if clean == STREAM_PREFIX.trim_end_matches('/') { STREAM_PREFIX } else { &clean };
    if location == path || !path.starts_with('/') {
        return None;
    }
    let body = match method {
        "GET" => format!("<a href=\"{}\">Moved Permanently</a>.\n\n", escaped(location)),
        _ => String::new(),
    };
    let response = HttpResponse::new(301, body);
    Some(response.with("Content-Type", "text/html; charset=utf-8").with("Location", location))
}

/// Removes empty, `.` and `..` elements from a path.
fn clean(path: &str) -> String {
    let mut elements = Vec::new();
    for element in path.split('/') {
        match element {
            "" | "." => {}
            ".." => {
                elements.pop();
            }
            element => elements.push(element),
        }
    }
    let mut clean = format!("/{}", elements.join("/"));
    if path.ends_with('/') && clean != "/" {
        clean.push('/');
    }
    clean
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&#34;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterId;
    use crate::http::HeadLimits;
    use crate::transport::{TransportConfig, Version};

    fn identity() -> Identity {
        let mut config = TransportConfig::new(MemberId(0x1a), ClusterId(0xcdf8));
        config.version = Version::new(3, 4, 23);
        Identity::of(&config)
    }

    fn membership(id: MemberId, _: &Headers) -> Membership {
        match id.0 {
            0x2b => Membership::Peer,
            0x2c => Membership::ConnectedElsewhere,
            0xdead => Membership::Removed,
            _ => Membership::Unknown,
        }
    }

    fn check(
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
    ) -> Result<Endpoint, HttpResponse> {
        let mut text = format!("{method} {target} HTTP/1.1\r\n");
        for (name, value) in headers {
            text += &format!("{name}: {value}\r\n");
        }
        text += "\r\n";
        let head = RequestHead::parse(text.as_bytes(), &HeadLimits::default());
        route(&head.unwrap().unwrap().0, &identity(), membership)
    }

    const GOOD: [(&str, &str); 4] = [
        ("X-Server-Version", "3.4.23"),
        ("X-Min-Cluster-Version", "3.0.0"),
        ("X-Etcd-Cluster-ID", "cdf8"),
        ("X-Raft-To", "1a"),
    ];

    fn text_of(response: &HttpResponse) -> String {
        String::from_utf8(response.body.to_vec()).unwrap()
    }

    fn status_and_text(result: Result<Endpoint, HttpResponse>) -> (u16, String) {
        match result {
            Err(response) => (response.status, text_of(&response)),
            Ok(_) => (200, String::new()),
        }
    }

    /// Starts with a request in which everything is wrong, and corrects one fault after the other.
    #[test]
    fn checks_in_the_same_order_as_etcd() {
        let mut headers = [
            ("X-Server-Version", "x"),
            ("X-Min-Cluster-Version", "3.5.0"),
            ("X-Etcd-Cluster-ID", "cdf9"),
            ("X-Raft-To", "1b"),
        ];
        let (mut method, mut target) = ("PUT", "/raft/stream/other/x".to_owned());
        for (corrected, status, text) in [
            ("", 405, "Method Not Allowed\n"),
            ("method", 400, "invalid version\n"),
            ("version", 412, "incompatible version\n"),
            ("minimum", 412, "cluster ID mismatch\n"),
            ("cluster", 404, "invalid path\n"),
            ("path", 404, "invalid from\n"),
            ("removed", 410, "removed member\n"),
            ("unknown", 404, "error sender not found\n"),
            ("from", 412, "to field mismatch\n"),
            ("to", 200, ""),
        ] {
            match corrected {
                "method" => method = "GET",
                "version" => headers[0].1 = GOOD[0].1,
                "minimum" => headers[1].1 = GOOD[1].1,
                "cluster" => headers[2].1 = GOOD[2].1,
                "path" => target = "/raft/stream/msgapp/x".into(),
                "removed" => target = "/raft/stream/msgapp/dead".into(),
                "unknown" => target = "/raft/stream/msgapp/3".into(),
                "from" => target = "/raft/stream/msgapp/2b".into(),
                "to" => headers[3].1 = GOOD[3].1,
                _ => {}
            }
            let found = status_and_text(check(method, &target, &headers));
            assert_eq!(found, (status, text.to_owned()), "{corrected}");
        }
    }

    #[test]
    fn only_a_member_with_groups_refuses_a_post_for_another_member() {
        let status = |has_groups: bool, to: &str| {
            let text = format!(
                "POST /raft HTTP/1.1\r\nX-Server-Version: 3.4.23\r\nX-Etcd-Cluster-ID: cdf8\r\n{to}\r\n"
            );
            let head = RequestHead::parse(text.as_bytes(), &HeadLimits::default());
            let identity = Identity { has_groups, ..identity() };
            status_and_text(route(&head.unwrap().unwrap().0, &identity, membership)).0
        };
        let receivers = ["", "X-Raft-To: 1a\r\n", "X-Raft-To: 1b\r\n", "X-Raft-To: &\r\n"];
        assert_eq!(receivers.map(|to| status(true, to)), [200, 200, 412, 412]);
        assert_eq!(receivers.map(|to| status(false, to)), [200; 4]);
    }

    #[test]
    fn refuses_a_member_that_is_connected_elsewhere() {
        let found = status_and_text(check("GET", "/raft/stream/message/2c", &GOOD));
        assert_eq!(found, (409, "member is connected from another address\n".to_owned()));
    }

    #[test]
    fn only_ids_in_the_path_may_have_leading_zeros() {
        for from in ["2b", "2B", "002b", "000000000000002b"] {
            let found = check("GET", &format!("/raft/stream/message/{from}"), &GOOD);
            let stream = Ok(Endpoint::Stream { codec: StreamCodec::Message, from: MemberId(0x2b) });
            assert_eq!(found, stream, "{from}");
        }
        for from in ["0x2b", "+2b", "-2b", "", "2b%20", "1000000000000002b", "2g"] {
            let found = check("GET", &format!("/raft/stream/message/{from}"), &GOOD);
            assert_eq!(status_and_text(found), (404, "invalid from\n".to_owned()), "{from}");
        }
        for (position, wrong) in [(2, "CDF8"), (2, "0cdf8"), (2, ""), (3, "1A"), (3, "01a")] {
            let mut headers = GOOD;
            headers[position].1 = wrong;
            let found = check("GET", "/raft/stream/message/2b", &headers);
            assert_eq!(status_and_text(found).0, 412, "{wrong}");
        }
    }

    #[test]
    fn treats_a_missing_or_empty_version_as_2_0() {
        for left_out in 0..2 {
            for empty in [false, true] {
                let mut headers = GOOD.to_vec();
                headers[left_out].1 = "";
                if !empty {
                    headers.remove(left_out);
                }
                let found = status_and_text(check("GET", "/raft/stream/message/2b", &headers));
                // A peer that accepts 2.0 is compatible with this member.
                let status = if left_out == 0 { 412 } else { 200 };
                assert_eq!(found.0, status, "{} {empty}", GOOD[left_out].0);
            }
        }
    }

    #[test]
    fn accepts_urls_and_queries_as_targets() {
        for target in [
            "/raft/stream/msgapp/2b?a=b",
            "/raft/stream/msgapp/2b?",
            "/raft/stream/msgapp/2b?a=/../..",
            "http://10.0.0.1:2380/raft/stream/msgapp/2b",
            "http://a/raft/stream/msgapp/2b?a=http://b/c",
        ] {
            let found = check("GET", target, &GOOD);
            let stream =
                Ok(Endpoint::Stream { codec: StreamCodec::MsgAppV2, from: MemberId(0x2b) });
            assert_eq!(found, stream, "{target}");
        }
        for target in ["*", "http://a", "http://", "://", "raft/stream/msgapp/2b", "?", "/"] {
            assert_eq!(check("GET", target, &GOOD), Ok(Endpoint::Other), "{target}");
        }
    }

    #[test]
    fn redirects_to_the_clean_path() {
        for (path, location) in [
            ("/raft/stream", "/raft/stream/"),
            ("//raft/stream", "/raft/stream/"),
            ("/raft//stream/", "/raft/stream/"),
            ("/raft/stream/./msgapp/2b", "/raft/stream/msgapp/2b"),
            ("/raft/stream/x/../msgapp/2b", "/raft/stream/msgapp/2b"),
            ("/../../raft/stream/msgapp/2b", "/raft/stream/msgapp/2b"),
            ("/raft/stream/msgapp/2b//", "/raft/stream/msgapp/2b/"),
            ("//", "/"),
            ("/..", "/"),
            ("//evil.example/x", "/evil.example/x"),
        ] {
            let Err(response) = check("GET", path, &[]) else {
                panic!("{path}");
            };
            assert_eq!(response.status, 301, "{path}");
            assert_eq!(response.headers.get("Location"), Some(location.as_bytes()), "{path}");
            let text = format!("<a href=\"{location}\">Moved Permanently</a>.\n\n");
            assert_eq!(text_of(&response), text, "{path}");
        }
        let Err(response) = check("GET", "//<a>&\"b\"", &[]) else {
            panic!("a stream");
        };
        let text = text_of(&response);
        assert!(text.contains("\"/&lt;a&gt;&amp;&#34;b&#34;\""), "{text}");
    }

    #[test]
    fn checks_for_removal_before_the_receiver_id() {
        let text = "GET /raft/stream/msgapp/2b HTTP/1.1\r\nX-Server-Version: 3.4.23\r\n\
            X-Min-Cluster-Version: 3.0.0\r\nx-etcd-cluster-id: cdf8\r\n\r\n";
        let head = RequestHead::parse(text.as_bytes(), &HeadLimits::default());
        let mut asked = None;
        let result = route(&head.unwrap().unwrap().0, &identity(), |id, _| {
            asked = Some(id);
            Membership::Removed
        });
        assert_eq!(asked, Some(MemberId(0x2b)));
        assert_eq!(status_and_text(result), (410, "removed member\n".to_owned()));
    }
}
