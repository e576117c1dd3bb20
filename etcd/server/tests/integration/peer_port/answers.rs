//! Sends the same requests to etcd 3.7 and to our member, in the same role, and compares the answers.

use super::http::{Request, Response, request};
use super::mixed::{Member, Mixed, OURS, Place};
use crate::support::until;
use bytes::Bytes;
use prost::Message as _;
use raftwire::MemberId;
use raftwire::raftpb::{Dialect, Message, MessageType, Snapshot, Wire};
use raftwire_etcd::messages::*;
use raftwire_mvcc::messages::PutRequest;
use serde_json::Value;

/// The requests that we answer differently on purpose: the name, etcd's status, and ours.
const DIFFERENCES: [(&str, u16, u16); 7] = [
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
type Case = (&'static str, u16, Request);

struct Ids {
    cluster: u64,
    /// A learner that has not started.
    learner: u64,
    removed: u64,
    voter: u64,
}

fn add_learner(cluster: &Mixed, url: String) -> u64 {
    let (peer_urls, member) = (vec![url], &cluster.members[0]);
    member.change("Cluster/MemberAdd", MemberAddRequest { peer_urls, is_learner: true });
    let listed = || member.call("Cluster/MemberList", MemberListRequest::default()).ok();
    let MembersResponse { members, .. } = until("the members", listed);
    members.iter().find(|member| member.is_learner).unwrap().id
}

fn remove(cluster: &Mixed, id: u64) {
    until("a member is removed", || {
        let removed = cluster.members[0].call::<()>("Cluster/MemberRemove", MemberIdRequest { id });
        removed.map_or_else(|error| error.contains("not found"), |()| true).then_some(())
    });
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

/// Removes what depends on the time, on the patch release, or on how HTTP frames a body.
fn normalize(request: &Request, mut response: Response) -> Response {
    let Response { status, headers, body } = &mut response;
    // A member of etcd ignores the header with which our members tell each other who answers.
    for name in ["connection", "content-length", "transfer-encoding", "x-raftwire-member-id"] {
        headers.remove(name);
    }
    for name in ["date", "x-server-version"] {
        headers.entry(name.into()).and_modify(String::clear);
    }
    if *status == 200 && request.line == "POST /leases/internal" {
        let mut lease = LeaseInternalResponse::decode(body.clone()).unwrap();
        assert_eq!(lease.encode_to_vec(), *body, "the answer has an unknown field");
        let LeaseTimeToLiveResponse { ttl, granted_ttl, .. } = lease.time_to_live.as_mut().unwrap();
        assert!((*granted_ttl - 100..*granted_ttl + 10).contains(ttl), "{ttl}");
        *ttl = 0;
        *body = lease.encode_to_vec().into();
    } else if let Ok(Value::Object(mut json)) = serde_json::from_slice(body) {
        json.entry("Now").and_modify(|now| *now = now.is_string().into());
        json.entry("etcdserver").and_modify(|it| *it = it.as_str().unwrap()[..4].into());
        // Our members recognize each other by this field, which etcd ignores.
        json.remove("raftwire");
        json.sort_keys();
        let end = if body.ends_with(b"\n") { "\n" } else { "" };
        *body = Bytes::from(format!("{}{end}", Value::Object(json)));
    }
    response
}

/// Compares the answers of both members as leaders, and then as followers. `cases` gets the id of the member that is
/// asked, and that of the leader.
fn compare(cluster: &Mixed, roles: &[&str], cases: impl Fn(u64, u64) -> Vec<Case>) {
    let mut faults = Vec::new();
    for &role in roles {
        let [ours, etcd] = [0, 1].map(|number| {
            let leader = if role == "leader" { number } else { 1 - number };
            let member = &cluster.members[number];
            let cases = cases(member.id(), cluster.members[leader].id());
            cluster.while_leading(leader, || {
                settle(cluster, &cluster.members[leader]);
                let ask = |case: &Case| (case.clone(), normalize(&case.2, case.2.send(member)));
                cases.iter().map(ask).collect::<Vec<_>>()
            })
        });
        for (((name, status, request), ours), (_, etcd)) in ours.into_iter().zip(etcd) {
            let is_expected = match DIFFERENCES.iter().find(|it| it.0 == name) {
                Some(&(_, theirs, our)) => (theirs, our) == (etcd.status, ours.status),
                None => ours == etcd,
            };
            if !is_expected || (role == "leader" && etcd.status != status) {
                let line = request.line;
                faults.push(format!("{role}, {line}, {name}:\n  etcd {etcd:?}\n  ours {ours:?}"));
            }
        }
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

/// Waits until both members have applied all entries, and the leader counts the time of the leases.
fn settle(cluster: &Mixed, leader: &Member) {
    for member in &cluster.members {
        let read = request("GET /downgrade/enabled");
        until("a read", || (read.send(member).status == 200).then_some(()));
    }
    until("a renewal", || (request("POST /leases").send(leader).status == 404).then_some(()));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn each_path_and_each_error_has_etcds_answer() {
    let cluster = Mixed::on_loopback(&[OURS, "3.7"]);
    let (first, absent) = (&cluster.members[0], Place::on_loopback());
    for member in &cluster.members {
        let version =
            || serde_json::from_slice::<Value>(&request("GET /version").send(member).body);
        until("a version", || (version().ok()?["storage"] == "3.7.0").then_some(()));
    }
    let never_compacted = request("GET /members/hashkv").body("{}");
    compare(&cluster, &["leader"], |_, _| vec![("no keys", 200, never_compacted.clone())]);

    first.change("Lease/LeaseGrant", LeaseGrantRequest { id: 1, ttl: 9000 });
    for lease in [0, 0, 0, 0, 1] {
        first.change("KV/Put", PutRequest { key: "a".into(), lease, ..Default::default() });
    }
    first.change("KV/Compact", CompactionRequest { revision: 3, physical: true });
    let removed = add_learner(&cluster, absent.peer_url());
    remove(&cluster, removed);
    let learner = add_learner(&cluster, absent.peer_url());
    let id = first.status().header.unwrap().cluster_id;
    compare(&cluster, &["leader", "follower"], |to, voter| {
        let ids = Ids { cluster: id, learner, removed, voter };
        [path_cases(), lease_cases(), hash_cases(&ids), promotion_cases(&ids), raft_cases(&ids, to)]
            .concat()
    });

    // A promotion that succeeds returns the new members.
    remove(&cluster, learner);
    let [ours, etcd] = [0, 1].map(|number| {
        let (member, place) = (&cluster.members[number], Place::on_loopback());
        let id = add_learner(&cluster, place.peer_url());
        cluster.while_leading(number, || settle(&cluster, member));
        let learner = cluster.join("3.7", place);
        learner.status();
        let promote = request(format!("POST /members/promote/{id}"));
        let promoted =
            until("a promotion", || Some(promote.send(member)).filter(|it| it.status == 200));
        assert_eq!(promoted.body, request("GET /members").send(member).body);
        remove(&cluster, id);
        normalize(&promote, promoted).headers
    });
    assert_eq!(ours, etcd);
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn a_promotion_needs_the_token_of_root() {
    let mut cluster = Mixed::on_loopback(&[OURS, "3.7"]);
    let first = &cluster.members[0];
    for name in ["root", "ann"].map(str::to_owned) {
        let (password, options) = (name.clone(), Some(UserAddOptions::default()));
        first.change(
            "Auth/UserAdd",
            AuthUserAddRequest { name, password, options, ..Default::default() },
        );
    }
    first.change(
        "Auth/UserGrantRole",
        AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() },
    );
    first.change("Auth/AuthEnable", AuthEnableRequest {});
    let [root, ann] = ["root", "ann"].map(|name| {
        let login = AuthenticateRequest { name: name.into(), password: name.into() };
        let log_in = || first.call::<AuthenticateResponse>("Auth/Authenticate", login.clone()).ok();
        until("a login", log_in).token
    });
    for member in &mut cluster.members {
        member.client.metadata.insert("token", root.parse().unwrap());
    }
    compare(&cluster, &["leader", "follower"], |_, voter| {
        let promote = request(format!("POST /members/promote/{voter}"));
        let with = |token: &str| promote.clone().with("Authorization", token);
        vec![
            ("root", 412, with(&root)),
            ("other user", 500, with(&ann)),
            ("invalid token", 500, with("a.1")),
            ("no token", 500, promote.clone()),
            ("invalid id", 404, request("POST /members/promote/x")),
            ("no token", 200, request("GET /members")),
        ]
    });
}
