//! etcd's API on three members in one process, over real sockets.

use crate::gateway::raw::Raw;
use bytes::Bytes;
use raftwire_consensus::NodeConfig;
use raftwire_etcd::messages::*;
use raftwire_etcd::parts::Assembly;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{
    CLUSTER, Cluster, Local, decode_pair, leased_put, put_request, range_request, txn_request,
    voter_request, watch_request,
};
use raftwire_mvcc::messages::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, Event, PutRequest, PutResponse, RangeRequest,
    RangeResponse, Request, TxnRequest, TxnResponse, WatchResponse,
};
use raftwire_testkit::FaultDisk;
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Streaming};

/// Returns three members that do not run yet.
fn founders(configure: fn(&mut NodeConfig)) -> Cluster<Local> {
    let configure = |config: &mut NodeConfig| {
        config.request_timeout = Duration::from_secs(20);
        configure(config);
    };
    Cluster::local(3, configure).with_handlers()
}

/// Serves the API of each running member.
async fn serve(cluster: &Cluster<Local>) -> (Vec<Assembly>, Vec<Client>) {
    let (mut assemblies, mut clients) = (Vec::new(), Vec::new());
    for member in &cluster.members {
        let assembly = member.assemble();
        clients.push(member.serve(assembly.clone()).await);
        assemblies.push(assembly);
    }
    (assemblies, clients)
}

async fn start(configure: fn(&mut NodeConfig)) -> (Cluster<Local>, Vec<Client>) {
    let cluster = founders(configure).start_all();
    let (_, clients) = serve(&cluster).await;
    (cluster, clients)
}

#[tokio::test]
async fn all_members_answer_alike() {
    let (_cluster, clients) = start(|_| {}).await;
    for (client, value) in clients.iter().zip(["1", "2", "3"]) {
        let header = client.set("a", value).await.unwrap().header.unwrap();
        assert_eq!(header.cluster_id, CLUSTER.0);
        for other in &clients {
            let pair = other.get("a").await.unwrap();
            assert_eq!((&*pair.value, pair.mod_revision), (value.as_bytes(), header.revision));
        }
    }
    // The version of a missing key is 0.
    let compare = vec![Compare { key: "b".into(), ..Default::default() }];
    let swap = TxnRequest { compare, ..txn_request([Request::Put(put_request("b", "new"))]) };
    for (client, is_first) in clients.iter().zip([true, false, false]) {
        let response: TxnResponse = client.call("KV/Txn", swap.clone()).await.unwrap();
        assert_eq!(response.succeeded, is_first);
    }
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: true };
    let deleted: DeleteRangeResponse = clients[1].call("KV/DeleteRange", delete).await.unwrap();
    assert_eq!((deleted.deleted, deleted.prev_kvs.len()), (1, 1));

    let members = clients[2].members(true).await.unwrap();
    assert_eq!(members.members.iter().map(|member| member.id).collect::<Vec<_>>(), [1, 2, 3]);
    let mut hashes = Vec::new();
    for client in &clients {
        client.get("b").await.unwrap();
        let hash = client.hash(0).await.unwrap();
        hashes.push((hash.hash, hash.hash_revision));
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

/// Sends a GET request with a body. Returns the status and the body of the response.
async fn get(url: &str, path: &str, body: &str) -> (u16, String) {
    let mut raw = Raw::connect(url.strip_prefix("http://").unwrap(), None).await;
    let head = raw.send(&format!("GET {path}"), body).await;
    (head.status(), raw.body(&head).await)
}

#[tokio::test]
async fn a_compaction_keeps_the_hash_of_its_revision() {
    let (_cluster, clients) = start(|_| {}).await;
    for value in ["1", "2", "3"] {
        clients[0].set("a", value).await.unwrap();
    }
    let before = clients[0].hash(3).await.unwrap();
    let compaction = CompactionRequest { revision: 3, physical: true };
    let _: CompactionResponse = clients[0].call("KV/Compact", compaction).await.unwrap();
    for client in &clients {
        // After a read, the member has applied the compaction.
        client.get("a").await.unwrap();
        let after = client.hash(3).await.unwrap();
        assert_eq!((after.hash, after.compact_revision), (before.hash, -1));
        let error = client.hash(2).await.unwrap_err();
        assert_eq!(error.message(), "etcdserver: mvcc: required revision has been compacted");
    }
    let members = clients[0].members(false).await.unwrap();
    let url = &members.members[1].peer_urls[0];
    let expected = format!("\"hash\":{}", before.hash);
    for (revision, status, text) in [
        (3, 200, &expected[..]),
        (2, 400, "mvcc: required revision has been compacted"),
        (9, 400, "mvcc: required revision is a future revision"),
    ] {
        let found = get(url, "/members/hashkv", &format!("{{\"revision\":{revision}}}")).await;
        assert!(found.0 == status && found.1.contains(text), "{found:?}");
    }
}

#[tokio::test]
async fn a_member_with_other_revisions_stops_answering() {
    for odd_one_has_more in [true, false] {
        let (cluster, clients) = start(|_| {}).await;
        clients[0].set("a", "1").await.unwrap();
        // The pair is not in the log, so only some members have it. No later write shows the difference.
        for (position, member) in cluster.members.iter().enumerate() {
            let node = member.node();
            node.read().await.unwrap();
            let store = node.machine().store();
            if (position == 0) == odd_one_has_more {
                store.put(&put_request("b", "1")).unwrap();
            }
        }
        raftwire_testkit::until(|| cluster[1].node().machine().store().damage()).await;
        assert_eq!(clients[0].range("a", true).await.unwrap_err().code(), Code::Unavailable);
        assert_eq!(clients[1].range("a", true).await.unwrap().count, 1);
    }
}

/// Returns a cluster, the assembly of its leader, and the disk of the leader.
async fn with_simulated_disks() -> (Cluster<Local>, Assembly, FaultDisk) {
    let mut cluster = founders(|config| config.request_timeout = Duration::from_secs(7));
    let disks = [(); 3].map(|()| FaultDisk::new(1));
    for (member, disk) in cluster.members.iter_mut().zip(&disks) {
        disk.put(&member.config.dir.join("put"), b"");
        member.disk = Arc::new(disk.clone());
    }
    let cluster = cluster.start_all();
    let (assemblies, clients) = serve(&cluster).await;
    cluster[1].node().wait_for(|status| status.leader.is_some()).await;
    clients[0].set("a", "1").await.unwrap();
    let leader = usize::try_from(cluster.leader()).unwrap() - 1;
    (cluster, assemblies[leader].clone(), disks[leader].clone())
}

/// Grants a lease, puts a key with it, and renews it through `renewer`. Returns the lease.
///
/// On a busy machine, a short lease may expire in between. Then the function tries again with a new lease.
async fn put_with_lease(client: &Client, renewer: &Client, ttl: i64, key: &'static str) -> i64 {
    for _ in 0..10 {
        let id = client.grant(0, ttl).await.unwrap().id;
        if let Err(status) = client.put(PutRequest { lease: id, ..put_request(key, "1") }).await {
            assert_eq!(status.code(), Code::NotFound, "{status}");
        } else if renewer.renew(id).await.unwrap() == ttl {
            return id;
        }
    }
    panic!("each lease has expired before its renewal");
}

#[tokio::test]
async fn errors_are_those_of_etcd() {
    let (_cluster, clients) = start(|_| {}).await;
    let large = put_request("a", vec![0; 3 << 19]);
    for (put, code, text) in [
        (PutRequest::default(), Code::InvalidArgument, "etcdserver: key is not provided"),
        (leased_put("a", 5), Code::NotFound, "etcdserver: requested lease not found"),
        (large, Code::InvalidArgument, "etcdserver: request is too large"),
    ] {
        let error = clients[0].put(put).await.unwrap_err();
        assert_eq!((error.code(), error.message()), (code, text));
    }
    for (sort_order, min_mod_revision) in [(2, 0), (0, 1)] {
        let range = RangeRequest { sort_order, min_mod_revision, ..range_request("a", "") };
        let parts = clients[0].call::<_, RangeStreamResponse>("KV/RangeStream", range);
        assert_eq!(parts.await.unwrap_err().code(), Code::Unimplemented);
    }
    let removed = clients[0].call::<_, ()>("Cluster/MemberRemove", MemberIdRequest { id: 0 }).await;
    assert_eq!(removed.unwrap_err().code(), Code::NotFound);
    // These members have not told their names, so they count as not started.
    let add = voter_request("http://127.0.0.1:9");
    let added = clients[0].call::<_, MemberAddResponse>("Cluster/MemberAdd", add);
    let error = added.await.unwrap_err();
    let text = "etcdserver: re-configuration failed due to not enough started members";
    assert_eq!((error.code(), error.message()), (Code::Unknown, text));
    let error = clients[0].call::<_, PutResponse>("KV/Fly", put_request("a", "")).await;
    assert_eq!(error.unwrap_err().code(), Code::Unimplemented);
}

#[tokio::test]
async fn a_lease_lives_while_any_member_renews_it() {
    let (_cluster, clients) = start(|_| {}).await;
    let LeaseGrantResponse { id, ttl, .. } = clients[0].grant(0, 600).await.unwrap();
    assert_eq!(ttl, 600);
    clients[1].put(PutRequest { lease: id, ..put_request("a", "1") }).await.unwrap();
    for client in &clients {
        let request = vec![LeaseKeepAliveRequest { id }];
        let mut renewed: Streaming<LeaseKeepAliveResponse> =
            client.open("Lease/LeaseKeepAlive", request).await;
        let renewed = renewed.message().await.unwrap().unwrap();
        assert_eq!((renewed.id, renewed.ttl), (id, 600));
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let lease: LeaseTimeToLiveResponse =
            client.call("Lease/LeaseTimeToLive", request).await.unwrap();
        assert_eq!((lease.granted_ttl, &*lease.keys), (600, &["a".into()][..]));
    }
    // A second lease is renewed once, and must then expire.
    let mut watch = clients[2].watch("b").await;
    put_with_lease(&clients[0], &clients[1], 2, "b").await;
    while clients[0].get("b").await.is_some() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let is_deletion = |event: &Event| event.r#type == 1;
    while !watch.message().await.unwrap().unwrap().events.iter().any(is_deletion) {}
    assert!(clients[0].get("a").await.is_some());
}

#[tokio::test]
async fn streams_a_range_in_parts() {
    let (_cluster, clients) = start(|_| {}).await;
    let keys: Vec<String> = (0..50).map(|number| format!("key-{number:02}")).collect();
    for key in &keys {
        clients[0].set(key.clone(), vec![0; 100_000]).await.unwrap();
    }
    let parts = async |limit, key: &'static str| {
        let range = RangeRequest { limit, ..range_request(key, "l") };
        let mut parts: Streaming<RangeStreamResponse> =
            clients[1].open_with_one("KV/RangeStream", range).await;
        let mut received = Vec::new();
        while let Some(part) = parts.message().await.unwrap() {
            received.push(part.response.unwrap());
        }
        received
    };
    let received = parts(0, "k").await;
    assert!(received.len() > 3, "{} parts", received.len());
    let (last, first) = received.split_last().unwrap();
    assert!(first.iter().all(|part| part.header.is_none() && part.count == 0));
    assert_eq!((last.count, last.more, last.header.is_some()), (50, false, true));
    let pairs = received.iter().flat_map(|part| &part.kvs);
    let found = pairs.map(|pair| decode_pair(pair).key);
    assert!(found.eq(keys.iter().cloned()));

    let received = parts(12, "k").await;
    assert_eq!(received.iter().map(|part| part.kvs.len()).sum::<usize>(), 12);
    let last = received.last().unwrap();
    assert!(last.more && last.count == 50);
    let empty = parts(0, "kk").await;
    assert_eq!((empty.len(), empty[0].count), (1, 0));

    // A call returns the same pairs, also if they are read in parts.
    for limit in [0, 12, 30] {
        let found =
            clients[2].read(RangeRequest { limit, ..range_request("k", "l") }).await.unwrap();
        let mut streamed = parts(limit, "k").await;
        let pairs = streamed.iter_mut().flat_map(|part| std::mem::take(&mut part.kvs)).collect();
        let mut streamed = RangeResponse { kvs: pairs, ..streamed.pop().unwrap() };
        streamed.header.as_mut().unwrap().member_id = 3;
        assert_eq!(found, streamed);
    }
}

#[tokio::test]
async fn a_lock_passes_to_the_next_client() {
    let (_cluster, clients) = start(|_| {}).await;
    let clients: [Client; 3] = clients.try_into().ok().unwrap();
    let lock = |client: &Client, lease| {
        let client = client.clone();
        tokio::spawn(async move {
            let request = LockRequest { name: "lock".into(), lease };
            client.call::<_, LockResponse>("/v3lockpb.Lock/Lock", request).await
        })
    };
    let unlock = async |key| {
        let request = UnlockRequest { key };
        let _: HeaderResponse = clients[0].call("/v3lockpb.Lock/Unlock", request).await.unwrap();
    };
    let queue_has = async |count| {
        let queue = RangeRequest { count_only: true, ..range_request("lock/", "lock0") };
        while clients[0].read(queue.clone()).await.unwrap().count != count {}
    };
    let first = lock(&clients[0], 0).await.unwrap().unwrap();
    let leaves = lock(&clients[1], 0);
    queue_has(2).await;
    let second = lock(&clients[2], 0);
    queue_has(3).await;
    leaves.abort();
    queue_has(2).await;
    assert!(!second.is_finished());
    unlock(first.key).await;
    let second = second.await.unwrap().unwrap();

    clients[0].grant(7, 60).await.unwrap();
    let expires = lock(&clients[1], 7);
    queue_has(2).await;
    let revoke = LeaseRevokeRequest { id: 7 };
    let _: LeaseRevokeResponse = clients[0].call("Lease/LeaseRevoke", revoke).await.unwrap();
    unlock(second.key).await;
    let error = expires.await.unwrap().unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unknown, "mutex: session is expired"));
}

#[tokio::test]
async fn an_election_has_one_leader_after_the_other() {
    let (_cluster, clients) = start(|_| {}).await;
    const LEADER: &str = "/v3electionpb.Election/Leader";
    let name = Bytes::from("election");
    let election = LeaderRequest { name: name.clone() };
    let leader = clients[0].call::<_, LeaderResponse>(LEADER, election.clone());
    assert_eq!(leader.await.unwrap_err().message(), "election: no leader");
    let mut leaders: Streaming<LeaderResponse> =
        clients[2].open_with_one("/v3electionpb.Election/Observe", election.clone()).await;
    let mut next_leader = async || decode_pair(&leaders.message().await.unwrap().unwrap().kv).value;
    let campaign = |client: &Client, value: &'static str| {
        let (client, name) = (client.clone(), name.clone());
        tokio::spawn(async move {
            let request = CampaignRequest { name, lease: 0, value: value.into() };
            let won: CampaignResponse =
                client.call("/v3electionpb.Election/Campaign", request).await.unwrap();
            won.leader
        })
    };
    let first = campaign(&clients[0], "a").await.unwrap();
    assert_eq!(next_leader().await, "a");
    let second = campaign(&clients[1], "b");
    let proclaim = async |leader, value: &'static str| {
        let request = ProclaimRequest { leader, value: value.into() };
        clients[1].call::<_, HeaderResponse>("/v3electionpb.Election/Proclaim", request).await
    };
    for value in ["a2", "a3"] {
        proclaim(first.clone(), value).await.unwrap();
        assert_eq!(next_leader().await, value);
    }
    let found = clients[1].call::<_, LeaderResponse>(LEADER, election).await.unwrap();
    assert_eq!(decode_pair(&found.kv).value, "a3");
    assert!(!second.is_finished());

    let resign = ResignRequest { leader: first.clone() };
    let _: HeaderResponse = clients[2].call("/v3electionpb.Election/Resign", resign).await.unwrap();
    assert!(second.await.unwrap().is_some());
    assert_eq!(next_leader().await, "b");
    let error = proclaim(first, "a4").await.unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unknown, "election: not leader"));
    let error = proclaim(None, "").await.unwrap_err();
    assert_eq!(error.message(), "\"leader\" field must be provided");
}

#[tokio::test]
async fn health_is_that_of_the_whole_server() {
    let (_cluster, clients) = start(|_| {}).await;
    for (service, status) in [("", ServingStatus::Serving), ("a", ServingStatus::ServiceUnknown)] {
        let request = HealthCheckRequest { service: service.into() };
        let mut watch: Streaming<HealthCheckResponse> =
            clients[0].open_with_one("/grpc.health.v1.Health/Watch", request.clone()).await;
        assert_eq!(watch.message().await.unwrap().unwrap().status(), status);
        let check =
            clients[0].call::<_, HealthCheckResponse>("/grpc.health.v1.Health/Check", request);
        assert_eq!(check.await.is_ok(), service.is_empty());
    }
}

#[tokio::test]
async fn limits_follow_the_settings() {
    let configure = |config: &mut NodeConfig| {
        config.request_bytes_max = 10 << 20;
        config.election_ticks = 15;
    };
    let (_cluster, clients) = start(configure).await;
    let put = |bytes| clients[0].set("a", vec![7; bytes]);
    put(9 << 20).await.unwrap();
    assert_eq!(clients[1].get("a").await.unwrap().value.len(), 9 << 20);
    assert_eq!(put(10 << 20).await.unwrap_err().message(), "etcdserver: request is too large");
    assert_eq!(put(11 << 20).await.unwrap_err().code(), Code::ResourceExhausted);
    let create = watch_request(vec![7; 11 << 20], 0);
    let watch = clients[0].call::<_, WatchResponse>("Watch/Watch", create).await;
    assert_eq!(watch.unwrap_err().code(), Code::ResourceExhausted);
    assert_eq!(clients[0].grant(0, 1).await.unwrap().ttl, 3);
}

#[tokio::test]
async fn a_learner_serves_only_its_own_state() {
    let (cluster, clients) = start(|config| config.members[2].is_learner = true).await;
    cluster[3].node().wait_for(|status| status.is_learner()).await;
    let learner = &clients[2];
    let errors = [
        learner.set("a", "1").await.unwrap_err(),
        learner.range("a", false).await.unwrap_err(),
        learner.renew(1).await.unwrap_err(),
    ];
    for error in errors {
        let text = "etcdserver: rpc not supported for learner";
        assert_eq!((error.code(), error.message()), (Code::FailedPrecondition, text));
    }
    assert_eq!(learner.range("a", true).await.unwrap().count, 0);
    let path = "Maintenance/Status";
    assert!(learner.call::<_, StatusResponse>(path, StatusRequest {}).await.unwrap().is_learner);

    let not_ready = "[+]linearizable_read ok\n[-]non_learner failed: not supported for learner\n\n";
    for (path, status, end) in [
        ("/livez", 200, "ok\n"),
        ("/livez?verbose", 200, "[+]serializable_read ok\nok\n"),
        ("/readyz", 503, not_ready),
        ("/readyz?exclude=wings&exclude=non_learner", 200, "ok\n"),
        ("/readyz/linearizable_read?verbose=1", 200, "[+]linearizable_read ok\nok\n"),
        ("/livez/linearizable_read", 404, "404 page not found\n"),
    ] {
        let (found, body) = get(&learner.url, path, "").await;
        let is_right = if status == 200 { body == end } else { body.ends_with(end) };
        assert!(found == status && is_right, "{path}: {found} {body}");
    }
}

#[tokio::test]
async fn a_leader_that_stops_has_a_successor() {
    let (cluster, old, _) = with_simulated_disks().await;
    let id = cluster.leader();
    old.stop().await.unwrap();
    assert!(cluster.status(id).leader.is_some_and(|leader| leader.0 != id));
}

#[tokio::test]
async fn a_stop_does_not_wait_for_a_disk_that_hangs() {
    let (_cluster, leader, disk) = with_simulated_disks().await;
    let _hanging = disk.hang();
    leader.stop().await.unwrap_err();
}

#[tokio::test]
async fn a_burst_of_large_puts_waits_for_its_turn() {
    let (cluster, clients) = start(|config| {
        // The leader has room for 20 MiB beside the applied entries.
        config.catch_up_bytes = 20 << 20;
        config.election_ticks = 30;
        config.request_timeout = Duration::from_secs(60);
    })
    .await;
    clients[0].set("a", "").await.unwrap();
    let follower = usize::try_from(cluster.follower()).unwrap() - 1;
    let large = put_request("a", vec![7; 1 << 20]);
    let puts = (0..80).map(|_| clients[follower].put(large.clone()));
    futures_util::future::try_join_all(puts).await.unwrap();
}
