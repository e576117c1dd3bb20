//! The requests whose answers are compared.

use super::http::{Request, request};
use prost::Message as _;
use raftwire::MemberId;
use raftwire::raftpb::{Dialect, Message, MessageType, Snapshot, Wire};
use raftwire_etcd::messages::{
    LeaseInternalRequest, LeaseKeepAliveRequest, LeaseTimeToLiveRequest,
};

/// The requests that we answer differently on purpose: the name, etcd's status, and ours.
pub(super) const DIFFERENCES: [(&str, u16, u16); 7] = [
    // The handler of etcd panics.
    ("no question", 0, 400),
    ("invalid version", 0, 400),
    // etcd reads a body of any size.
    ("large hash request", 400, 413),
    // etcd means to send 403, and its members stop when they get that.
    ("message of a removed member", 500, 403),
    ("snapshot of a removed member", 500, 403),
    // etcd sends 301 too if Go 1.25 or older has compiled it. No member sends such a path.
    ("unclean path", 307, 301),
    // The text is that of the protobuf library.
    ("malformed snapshot", 400, 400),
];

/// A name, the status from a leader, and the request.
pub(super) type Case = (&'static str, u16, Request);

pub(super) struct Ids {
    pub(super) cluster: u64,
    /// A learner that has not started.
    pub(super) learner: u64,
    pub(super) removed: u64,
    pub(super) voter: u64,
}

/// Returns the requests for the member `to`.
pub(super) fn all(ids: &Ids, to: u64) -> Vec<Case> {
    [path_cases(), lease_cases(), hash_cases(ids), promotion_cases(ids), raft_cases(ids, to)]
        .concat()
}

fn lease_cases() -> Vec<Case> {
    let renew = |id| request("POST /leases").body(LeaseKeepAliveRequest { id }.encode_to_vec());
    let ask = |id, keys| {
        let time_to_live = Some(LeaseTimeToLiveRequest { id, keys });
        request("POST /leases/internal").body(LeaseInternalRequest { time_to_live }.encode_to_vec())
    };
    let mut cases = vec![
        ("renewal", 200, renew(1)),
        ("unknown lease", 404, renew(2)),
        ("empty", 404, request("POST /leases")),
        ("time to live", 200, ask(1, false)),
        ("keys", 200, ask(1, true)),
        ("unknown lease", 404, ask(2, true)),
        ("no question", 0, request("POST /leases/internal")),
    ];
    for line in ["POST /leases", "POST /leases/internal"] {
        cases.push(("malformed", 400, request(line).body(&b"\xff"[..])));
        cases.push(("too large", 413, request(line).body(vec![0; (64 << 10) + 1])));
    }
    cases
}

fn hash_cases(ids: &Ids) -> Vec<Case> {
    let hash = |body: &'static str| request("GET /members/hashkv").body(body);
    let of = |cluster: u64| hash("{}").with("X-Etcd-Cluster-ID", format!("{cluster:x}"));
    vec![
        ("this cluster", 200, of(ids.cluster)),
        ("other cluster", 412, of(1)),
        ("older revision", 200, hash(r#"{"revision":5}"#)),
        ("unknown field", 200, hash(r#"{"revision":5,"other":1}"#)),
        ("revision of the compaction", 200, hash(r#"{"revision":3}"#)),
        ("compacted revision", 400, hash(r#"{"revision":2}"#)),
        ("future revision", 400, hash(r#"{"revision":999}"#)),
        ("empty", 400, hash("")),
        ("malformed", 400, hash("{")),
        ("wrong type", 400, hash(r#"{"revision":"5"}"#)),
        ("array", 400, hash("[5]")),
        ("large hash request", 400, hash("").body(vec![b'x'; (64 << 10) + 1])),
    ]
}

fn promotion_cases(ids: &Ids) -> Vec<Case> {
    let promote = |id: &dyn ToString| request(format!("POST /members/promote/{}", id.to_string()));
    vec![
        ("learner that is behind", 412, promote(&ids.learner)),
        ("voter", 412, promote(&ids.voter)),
        ("removed member", 404, promote(&ids.removed)),
        ("unknown member", 404, promote(&0)),
        ("no id", 404, promote(&"")),
        ("invalid id", 404, promote(&"+1")),
        ("id too large", 404, promote(&"18446744073709551616")),
        ("no slash", 307, request("POST /members/promote")),
    ]
}

fn raft_cases(ids: &Ids, to: u64) -> Vec<Case> {
    let from = |from, line: &str| request(line).of_member(ids.cluster, from, to);
    let stream = |kind, id: u64| from(id, &format!("GET /raft/stream/{kind}/{id:x}"));
    let encode = |message_type, from, to| {
        let snapshot = (message_type == MessageType::SNAP).then(Box::<Snapshot>::default);
        let (from, to) = (MemberId(from), MemberId(to));
        Message { message_type, from, to, snapshot, ..Message::default() }.encode(Dialect::V3_7)
    };
    let post = |id, to| from(id, "POST /raft").body(encode(MessageType::HEARTBEAT_RESP, id, to));
    let snapshot = |id, body: &[u8]| {
        let length = (body.len() as u64).to_be_bytes();
        from(id, "POST /raft/snapshot").body([&length, body].concat())
    };
    let mut cases = vec![
        ("probe", 200, request("GET /raft/probing")),
        ("stream", 200, stream("message", ids.learner)),
        ("stream", 200, stream("msgapp", ids.learner)),
        ("unknown kind", 404, stream("other", ids.learner)),
        ("unknown member", 404, stream("message", 7)),
        ("removed member", 410, stream("message", ids.removed)),
        ("invalid id", 404, from(7, "GET /raft/stream/message/x")),
        ("other receiver", 412, stream("message", ids.learner).with("X-Raft-To", "7")),
        ("message", 204, post(7, to)),
        ("other receiver", 500, post(7, 8)),
        ("message of a removed member", 500, post(ids.removed, to)),
        ("empty", 500, from(7, "POST /raft")),
        ("malformed", 400, from(7, "POST /raft").body("garbage")),
        ("empty", 400, from(7, "POST /raft/snapshot")),
        ("short", 400, from(7, "POST /raft/snapshot").body("abc")),
        ("too large", 400, from(7, "POST /raft/snapshot").body(&b"\0\0\0\x01\0\0\0\0"[..])),
        ("malformed snapshot", 400, snapshot(7, b"garbage")),
        ("no snapshot", 400, snapshot(7, &encode(MessageType::HEARTBEAT_RESP, 7, to))),
        ("other receiver", 500, snapshot(7, &encode(MessageType::SNAP, 7, 8))),
        (
            "snapshot of a removed member",
            500,
            snapshot(ids.removed, &encode(MessageType::SNAP, ids.removed, to)),
        ),
    ];
    for line in ["POST /raft", "POST /raft/snapshot", "GET /raft/stream/message/7"] {
        cases.extend([
            ("other cluster", 412, from(7, line).with("X-Etcd-Cluster-ID", "1")),
            ("old version", 412, from(7, line).with("X-Server-Version", "2.3.0")),
            ("new version", 412, from(7, line).with("X-Min-Cluster-Version", "4.0.0")),
            ("invalid version", 0, from(7, line).with("X-Server-Version", "x")),
            ("no headers", 412, request(line)),
        ]);
    }
    cases
}

fn path_cases() -> Vec<Case> {
    let mut cases = vec![("unclean path", 307, request("GET //members"))];
    for path in ["/members", "/members?a=b", "/version", "/downgrade/enabled"] {
        cases.push(("plain", 200, request(format!("GET {path}"))));
    }
    for path in ["/", "/health", "/members/", "/members/1", "/leases/", "/raft/", "/raft/other"] {
        cases.push(("unknown path", 404, request(format!("GET {path}"))));
    }
    let gets = ["/members", "/members/hashkv", "/version", "/downgrade/enabled", "/raft/stream/a"];
    let posts = ["/members/promote/1", "/leases", "/leases/internal", "/raft", "/raft/snapshot"];
    for (paths, wrong) in [(gets, "POST"), (posts, "GET")] {
        for method in [wrong, "PUT", "HEAD"] {
            cases.extend(paths.map(|it| ("wrong method", 405, request(format!("{method} {it}")))));
        }
    }
    cases
}
