//! Requests about leases that only the leader can answer.

mod beside_etcd;
mod busy_store;

use bytes::Bytes;
use prost::Message;
use raftwire::transport::{HttpHandler, HttpRequest, HttpResponse, ResponseFuture};
use raftwire_consensus::{NodeConfig, Role};
use raftwire_etcd::messages::*;
use raftwire_etcd::parts::{self, Assembly, Operation, PeerHandler};
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Cluster, Local, Member, http_send, until, until_true, wait};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::timeout;
use tonic::Status;

/// The peer port of a member.
#[derive(Default)]
struct PeerPort {
    handler: PeerHandler,
    /// Whether it lacks the path for many renewals, as etcd does.
    is_plain: AtomicBool,
    /// The requests for that path.
    batches: AtomicUsize,
}

impl HttpHandler for PeerPort {
    fn answer(&self, request: HttpRequest) -> ResponseFuture {
        if request.head.target == "/raftwire/leases" {
            self.batches.fetch_add(1, Ordering::Relaxed);
            if self.is_plain.load(Ordering::Relaxed) {
                return Box::pin(async { HttpResponse::error(404, "404 page not found") });
            }
        }
        self.handler.answer(request)
    }
}

/// Starts three members, and grants the leases 1 and 2 for 6000 and 7000 seconds.
///
/// Member 1 leads, also if the machine is busy. The result has its peer port.
fn start() -> (Cluster<Local>, Arc<PeerPort>) {
    start_with(|config| {
        // Only member 2 starts elections. It cannot win while member 3 follows a leader.
        match config.id.0 {
            2 => config.check_quorum = false,
            _ => config.election_ticks = 10_000,
        }
        // With pre-vote, member 3 would start an election as soon as its link to the leader is cut.
        config.pre_vote = config.id.0 != 3;
    })
}

fn start_with(configure: impl Fn(&mut NodeConfig)) -> (Cluster<Local>, Arc<PeerPort>) {
    let mut cluster = Cluster::linked_local(|config| {
        config.request_timeout = Duration::from_secs(60);
        config.wal.segment_bytes = 1 << 20;
        configure(config);
    });
    let port = Arc::new(PeerPort { handler: cluster[1].handler.clone(), ..PeerPort::default() });
    cluster[1].config.http_handler = Some(port.clone());
    let cluster = cluster.start_all().elect(1);
    for (id, ttl) in [(1, 6000), (2, 7000)] {
        propose(&cluster[1], &Operation::LeaseGrant(LeaseGrantRequest { id, ttl }));
    }
    (cluster, port)
}

fn propose(member: &Local, operation: &Operation) {
    until("a proposal", || wait(parts::propose(&member.node(), operation.clone())).ok());
}

fn serve(member: &Local, timeout: Duration) -> Client {
    wait(async { member.serve(Assembly::with_defaults(member.node(), timeout)).await })
}

/// Renews leases on one stream. Returns the id and the time to live of each response.
fn renew(client: &Client, ids: &[i64]) -> Result<Vec<(i64, i64)>, Status> {
    let requests = ids.iter().map(|&id| LeaseKeepAliveRequest { id }).collect();
    wait(async {
        let mut stream = client.open("Lease/LeaseKeepAlive", requests).await;
        let mut renewed = Vec::new();
        while renewed.len() < ids.len() {
            let response: LeaseKeepAliveResponse = stream.message().await?.unwrap();
            renewed.push((response.id, response.ttl));
        }
        Ok(renewed)
    })
}

/// Sends a request to the peer port of a member. Returns the status and the body.
fn ask(member: &Local, line: &str, body: &[u8]) -> (u16, Bytes) {
    http_send(&member.peer_address(), line, "", body).unwrap()
}

fn ask_renewal(member: &Local, id: i64) -> (u16, Bytes) {
    ask(member, "POST /leases", &LeaseKeepAliveRequest { id }.encode_to_vec())
}

fn ask_time_to_live(member: &Local, id: i64) -> (u16, Bytes) {
    let time_to_live = Some(LeaseTimeToLiveRequest { id, keys: true });
    ask(member, "POST /leases/internal", &LeaseInternalRequest { time_to_live }.encode_to_vec())
}

const LONG: Duration = Duration::from_secs(60);

#[test]
fn a_leader_that_was_replaced_answers_nothing_from_its_memory() {
    // Member 1 never steps down, and the others start no election by themselves.
    let (cluster, _) = start_with(|config| {
        config.pre_vote = false;
        match config.id.0 {
            1 => config.check_quorum = false,
            _ => config.election_ticks = 10_000,
        }
    });
    let client = serve(&cluster[1], Duration::from_millis(300));
    assert_eq!(until("a renewal", || renew(&client, &[1]).ok()), [(1, 6000)]);

    // Member 3 must not have a longer log than member 2.
    cluster.links().isolate(1, [3]);
    propose(&cluster[1], &Operation::LeaseRevoke(LeaseRevokeRequest { id: 2 }));
    cluster.links().isolate(1, [2, 3]);
    // A member that restarts forgets its leader.
    cluster.stop_member(3);
    cluster.start_member(3);
    let node = cluster[2].node();
    until_true("member 2 leads", || {
        node.campaign();
        let has_won = node.wait_for(|status| status.role == Role::Leader);
        wait(async { timeout(Duration::from_secs(1), has_won).await }).is_ok()
    });
    propose(&cluster[2], &Operation::LeaseRevoke(LeaseRevokeRequest { id: 1 }));
    until_true("the last quorum is too old", || renew(&client, &[1]).is_err());
    assert!(renew(&client, &[3]).is_err(), "the next leader may know this lease");
    let request = LeaseTimeToLiveRequest { id: 1, keys: false };
    let asked = client.call::<_, LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", request);
    assert!(wait(asked).is_err());
    assert_eq!((ask_renewal(&cluster[1], 1).0, ask_time_to_live(&cluster[1], 1).0), (408, 408));
    assert_eq!(ask(&cluster[1], "POST /raftwire/leases", b"\x09\x01\0\0\0\0\0\0\0").0, 400);
    assert_eq!(cluster.status(1).role, Role::Leader, "the member has noticed nothing");
}

#[test]
fn the_peer_port_answers_as_etcds_does() {
    let (cluster, _) = start();
    let _client = serve(&cluster[1], LONG);
    let ok = |(status, body)| (status == 200).then_some(body);
    let renewed =
        LeaseKeepAliveResponse::decode(until("a renewal", || ok(ask_renewal(&cluster[1], 1))));
    assert_eq!(renewed.unwrap(), LeaseKeepAliveResponse { header: None, id: 1, ttl: 6000 });
    let found =
        LeaseInternalResponse::decode(ok(ask_time_to_live(&cluster[1], 2)).unwrap()).unwrap();
    let LeaseTimeToLiveResponse { header, id, granted_ttl, .. } = found.time_to_live.unwrap();
    assert_eq!((header, id, granted_ttl), (Some(Default::default()), 2, 7000));
    let unknown = (404, "lease not found\n".into());
    assert_eq!(
        [ask_renewal(&cluster[1], 3), ask_time_to_live(&cluster[1], 3)],
        [unknown.clone(), unknown]
    );
    assert_eq!(ask(&cluster[1], "GET /downgrade/enabled", b""), (200, "false".into()));
    for (request, body, status) in [
        ("POST /leases", &b"\xff"[..], 400),
        ("POST /leases/internal", b"", 400),
        ("POST /raftwire/leases", b"\x0a\x03abc", 400),
        ("GET /members?all", b"", 200),
        ("GET /leases", b"", 405),
        ("POST /members", b"", 405),
        ("GET /members/promote/1", b"", 405),
        ("POST /members/promote/1", b"", 412),
        ("POST /members/promote/x", b"", 404),
        ("GET /other", b"", 404),
    ] {
        assert_eq!(ask(&cluster[1], request, body).0, status, "{request}");
    }
}

#[test]
fn a_follower_forwards_the_renewals_of_a_stream_together() {
    let (cluster, port) = start();
    let (_leader, follower) = (serve(&cluster[1], LONG), serve(&cluster[2], LONG));
    assert_eq!(renew(&follower, &[2]).unwrap(), [(2, 7000)]);
    let expected = [(1, 6000), (3, 0), (2, 7000)].repeat(1000);
    let ids: Vec<_> = expected.iter().map(|(id, _)| *id).collect();
    port.batches.store(0, Ordering::Relaxed);
    assert_eq!(renew(&follower, &ids).unwrap(), expected);
    // The client decides how many requests arrive together.
    let batches = port.batches.swap(0, Ordering::Relaxed);
    assert!((3..100).contains(&batches), "{batches} requests");

    port.is_plain.store(true, Ordering::Relaxed);
    for _ in 0..2 {
        assert_eq!(renew(&follower, &ids[..150]).unwrap(), expected[..150]);
    }
    assert_eq!(port.batches.load(Ordering::Relaxed), 1, "the follower remembers the 404");
}
