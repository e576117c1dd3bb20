//! Sends the same requests to etcd 3.7 and to our member, in the same role, and compares the answers.

use super::cases::{self, Case, DIFFERENCES, Ids};
use super::http::{Request, Response, connect, request};
use super::{add_learner, start};
use bytes::Bytes;
use futures_util::future::join_all;
use prost::Message as _;
use raftwire_etcd::messages::*;
use raftwire_memberkit::Program::{Etcd, Raftwire};
use raftwire_memberkit::{Cluster, Site, leased_put, until, until_true, wait};
use serde_json::Value;
use tokio::sync::Semaphore;

fn remove(cluster: &Cluster, id: u64) {
    cluster[1].wait_for_last_change();
    until_true("a member is removed", || {
        let removed = cluster[1].call::<()>("Cluster/MemberRemove", MemberIdRequest { id });
        removed.map_or_else(|error| error.message().contains("not found"), |()| true)
    });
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

/// Sends the requests together, because etcd keeps a connection silent for 5 s after a panic of its handler.
fn ask_all(member: &Site, cases: &[Case]) -> Vec<(Case, Response)> {
    // Our member refuses a fifth snapshot at a time.
    let snapshots = Semaphore::new(3);
    let ask = async |case: &Case| {
        let request = &case.2;
        let _permit = match request.line.ends_with("/raft/snapshot") {
            true => snapshots.acquire().await.ok(),
            false => None,
        };
        (case.clone(), normalize(request, request.send_on(connect(member).await).await))
    };
    wait(join_all(cases.iter().map(&ask)))
}

/// Compares the answers of both members as leaders, and then as followers. `cases` gets the id of the member that is
/// asked, and that of the leader.
fn compare(cluster: &Cluster, roles: &[&str], cases: impl Fn(u64, u64) -> Vec<Case>) {
    let mut faults = Vec::new();
    for &role in roles {
        let [ours, etcd] = [1, 2].map(|number| {
            let leader = if role == "leader" { number } else { 3 - number };
            let member = &cluster[number];
            let cases = cases(member.id(), cluster[leader].id());
            cluster.while_leading(leader, || {
                settle(cluster, &cluster[leader]);
                ask_all(member, &cases)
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

/// Waits until both members have applied all entries, and the leader knows how long each lease still lives.
fn settle(cluster: &Cluster, leader: &Site) {
    for member in &cluster.members {
        let read = request("GET /downgrade/enabled");
        until_true("a read", || read.send(member).status == 200);
    }
    until_true("a renewal", || request("POST /leases").send(leader).status == 404);
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn each_path_and_each_error_has_etcds_answer() {
    let cluster = start([Raftwire, Etcd("3.7")]);
    let (first, absent) = (&cluster[1], Site::new("new"));
    for member in &cluster.members {
        let version =
            || serde_json::from_slice::<Value>(&request("GET /version").send(member).body);
        until("a version", || (version().ok()?["storage"] == "3.7.0").then_some(()));
    }
    let never_compacted = request("GET /members/hashkv").body("{}");
    compare(&cluster, &["leader"], |_, _| vec![("no keys", 200, never_compacted.clone())]);

    first.change("Lease/LeaseGrant", LeaseGrantRequest { id: 1, ttl: 9000 });
    for lease in [0, 0, 0, 0, 1] {
        first.change("KV/Put", leased_put("a", lease));
    }
    first.change("KV/Compact", CompactionRequest { revision: 3, physical: true });
    let removed = add_learner(&cluster, absent.peer_url());
    remove(&cluster, removed);
    let learner = add_learner(&cluster, absent.peer_url());
    let id = first.status().header.unwrap().cluster_id;
    compare(&cluster, &["leader", "follower"], |to, voter| {
        cases::all(&Ids { cluster: id, learner, removed, voter }, to)
    });

    // A promotion that succeeds returns the new members.
    remove(&cluster, learner);
    let [ours, etcd] = [1, 2].map(|number| {
        let (member, mut learner) = (&cluster[number], Site::new("new"));
        let id = add_learner(&cluster, learner.peer_url());
        cluster.while_leading(number, || settle(&cluster, member));
        learner.flags.clone_from(&cluster[1].flags);
        learner.prepare_join(&cluster.members);
        learner.start(Etcd("3.7"));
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
    let mut cluster = start([Raftwire, Etcd("3.7")]);
    let first = &cluster[1];
    for name in ["root", "ann"].map(str::to_owned) {
        let (password, options) = (name.clone(), Some(UserAddOptions::default()));
        let user = AuthUserAddRequest { name, password, options, ..Default::default() };
        first.change("Auth/UserAdd", user);
    }
    let grant = AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() };
    first.change("Auth/UserGrantRole", grant);
    first.change("Auth/AuthEnable", AuthEnableRequest {});
    let [root, ann] = ["root", "ann"].map(|name| {
        let login = AuthenticateRequest { name: name.into(), password: name.into() };
        first.ask::<AuthenticateResponse>("Auth/Authenticate", &login).token
    });
    cluster.members.iter_mut().for_each(|site| site.token = Some(root.clone()));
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
