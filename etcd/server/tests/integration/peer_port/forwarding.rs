//! The followers of each release forward requests to our leader, and our followers to its leader.

use super::http::{connect, request};
use super::{add_learner, start};
use futures_util::future::join_all;
use prost::Message as _;
use raftwire::raftpb::Entry;
use raftwire_etcd::messages::*;
use raftwire_etcd::parts::{InternalRaftRequest, Operation, RequestHeader};
use raftwire_memberkit::Program::{Etcd, Raftwire};
use raftwire_memberkit::{Site, leased_put, post_proposal, put_request, until, until_true, wait};

const TTL: i64 = 9000;

fn time_to_live(member: &Site, id: i64) -> LeaseTimeToLiveResponse {
    member.ask("Lease/LeaseTimeToLive", &LeaseTimeToLiveRequest { id, keys: true })
}

fn renew(member: &Site, id: i64) -> i64 {
    until("a renewal", || wait(member.client().renew(id)).ok())
}

/// Makes `leader` commit a checkpoint that leaves 1000 s. By itself, etcd does that only after 5 minutes.
fn checkpoint(leader: &Site, follower: &Site, ids: [i64; 2]) {
    let checkpoints = ids.map(|id| LeaseCheckpoint { id, remaining_ttl: 1000 }).into();
    let operation = Some(Operation::LeaseCheckpoint(LeaseCheckpointRequest { checkpoints }));
    let header = Some(RequestHeader { id: 1 });
    let data = Some(InternalRaftRequest { operation, header }.encode_to_vec().into());
    let (header, entry) = (leader.status().header.unwrap(), Entry { data, ..Entry::default() });
    assert_eq!(post_proposal(&leader.peer_address, header, follower.id(), "3.7", entry), Some(204));
    // This entry comes after the checkpoint.
    leader.change("KV/Put", put_request("b", ""));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn both_sides_understand_the_answers_of_the_other() {
    for release in ["3.4", "3.5", "3.6", "3.7"] {
        let cluster = start([Etcd(release), Raftwire]);
        let ([etcd, ours], absent) = (&cluster.members[..], Site::new("new")) else { panic!() };
        for id in [1, 2] {
            etcd.change("Lease/LeaseGrant", LeaseGrantRequest { id, ttl: TTL });
        }
        etcd.change("KV/Put", leased_put("a", 1));
        let learner = add_learner(&cluster, absent.peer_url());

        for (leader, follower) in [(1, ours), (2, etcd)] {
            let ids = [learner, cluster[leader].id(), 7];
            let promote = |id| follower.call::<()>("Cluster/MemberPromote", MemberIdRequest { id });
            let refusals = cluster.while_leading(leader, || ids.map(promote));
            let refusals = refusals.map(|it| it.map_err(|status| status.message().to_owned()));
            let texts = [
                "can only promote a learner member which is in sync with leader",
                "can only promote a learner member",
                "member not found",
            ];
            assert_eq!(refusals, texts.map(|text| Err(format!("etcdserver: {text}"))), "{release}");
            assert_eq!([1, 3].map(|id| renew(follower, id)), [TTL, 0], "{release}");
            let (known, unknown) = (time_to_live(follower, 1), time_to_live(follower, 3));
            assert_eq!((known.granted_ttl, known.keys, unknown.ttl), (TTL, vec!["a".into()], -1));
        }

        // Our member writes no checkpoints, but a renewal removes those of etcd.
        cluster.while_leading(1, || checkpoint(etcd, ours, [1, 2]));
        cluster.lead(2);
        assert_eq!(renew(etcd, 1), TTL);
        for leader in [1, 2] {
            cluster.lead(leader);
            let left = [1, 2].map(|id| {
                // A new leader of etcd 3.4 reports an endless time at first.
                until("a time", || Some(time_to_live(ours, id).ttl).filter(|ttl| *ttl < 2 * TTL))
            });
            assert!(left[0] > TTL - 100 && left[1] < 1100, "{release}: {left:?}");
        }
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn a_follower_may_forward_500_renewals_at_once() {
    let cluster = start([Raftwire, Etcd("3.7")]);
    let [ours, etcd] = &cluster.members[..] else { panic!() };
    ours.change("Lease/LeaseGrant", LeaseGrantRequest { id: 1, ttl: TTL });
    let renewal = request("POST /leases").body(LeaseKeepAliveRequest { id: 1 }.encode_to_vec());
    // A busy machine can make a request time out. So a round may fail, but not for a lack of connections.
    until_true("each connection gets its answer", || {
        cluster.lead(1);
        renew(ours, 1);
        let connections = wait(join_all((0..500).map(|_| connect(ours))));
        let answers = wait(join_all(connections.into_iter().map(|it| renewal.send_on(it))));
        answers.iter().all(|answer| answer.status == 200)
    });
    let client = etcd.client();
    until_true("etcd has renewed all", || {
        let ttls = wait(join_all((0..500).map(|_| client.renew(1))));
        ttls.iter().all(|ttl| matches!(ttl, Ok(TTL)))
    });
    assert!(!ours.log().contains("too many connections"));
}
