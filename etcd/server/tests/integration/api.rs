//! etcd's API on three members in one process, over real sockets.

use crate::support::{CLUSTER, Cluster, Local};
use bytes::Bytes;
use prost::Message;
use raftwire_consensus::NodeConfig;
use raftwire_etcd::api::Api;
use raftwire_etcd::messages::{
    CampaignRequest, CampaignResponse, CompactionRequest, CompactionResponse, HashKvRequest,
    HashKvResponse, HeaderResponse, HealthCheckRequest, HealthCheckResponse, LeaderRequest,
    LeaderResponse, LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest,
    LeaseKeepAliveResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseTimeToLiveRequest,
    LeaseTimeToLiveResponse, LockRequest, LockResponse, MemberAddRequest, MemberAddResponse,
    MemberIdRequest, MemberListRequest, MembersResponse, ProclaimRequest, RangeStreamResponse,
    ResignRequest, ServingStatus, StatusRequest, StatusResponse, UnlockRequest, WatchOperation,
    WatchRequest,
};
use raftwire_memberkit::client::Client;
use raftwire_mvcc::KeyValue;
use raftwire_mvcc::messages::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, Event, PutRequest, PutResponse, RangeRequest,
    RangeResponse, Request, RequestOp, TxnRequest, TxnResponse, WatchCreateRequest, WatchResponse,
};
use raftwire_testkit::FaultDisk;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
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
async fn serve(cluster: &Cluster<Local>) -> (Vec<Arc<Api>>, Vec<Client>) {
    let (mut apis, mut clients) = (Vec::new(), Vec::new());
    for member in &cluster.members {
        let api = Arc::new(Api::new(member.server()));
        clients.push(member.serve(api.clone()).await);
        apis.push(api);
    }
    (apis, clients)
}

async fn start(configure: fn(&mut NodeConfig)) -> (Cluster<Local>, Vec<Client>) {
    let cluster = founders(configure).start_all();
    let (_, clients) = serve(&cluster).await;
    (cluster, clients)
}

fn put(key: &'static str, value: &'static str) -> PutRequest {
    PutRequest { key: key.into(), value: value.into(), ..Default::default() }
}

#[tokio::test]
async fn all_members_answer_alike() {
    let (_cluster, clients) = start(|_| {}).await;
    for (client, value) in clients.iter().zip(["1", "2", "3"]) {
        let header = client.put(put("a", value)).await.unwrap().header.unwrap();
        assert_eq!(header.cluster_id, CLUSTER.0);
        for other in &clients {
            let pair = other.get("a").await.unwrap();
            assert_eq!((&*pair.value, pair.mod_revision), (value.as_bytes(), header.revision));
        }
    }
    let swap = TxnRequest {
        // The version of a missing key is 0.
        compare: vec![Compare { key: "b".into(), ..Default::default() }],
        success: vec![RequestOp { request: Some(Request::Put(put("b", "new"))) }],
        failure: Vec::new(),
    };
    for (client, is_first) in clients.iter().zip([true, false, false]) {
        let response: TxnResponse =
            client.call("/etcdserverpb.KV/Txn", swap.clone()).await.unwrap();
        assert_eq!(response.succeeded, is_first);
    }
    let delete = DeleteRangeRequest { key: "a".into(), range_end: "b".into(), prev_kv: true };
    let deleted: DeleteRangeResponse =
        clients[1].call("/etcdserverpb.KV/DeleteRange", delete).await.unwrap();
    assert_eq!((deleted.deleted, deleted.prev_kvs.len()), (1, 1));

    let members: MembersResponse = clients[2]
        .call("/etcdserverpb.Cluster/MemberList", MemberListRequest { linearizable: true })
        .await
        .unwrap();
    assert_eq!(members.members.iter().map(|member| member.id).collect::<Vec<_>>(), [1, 2, 3]);
    let mut hashes = Vec::new();
    for client in &clients {
        client.get("b").await.unwrap();
        let request = HashKvRequest::default();
        let hash: HashKvResponse =
            client.call("/etcdserverpb.Maintenance/HashKV", request).await.unwrap();
        hashes.push((hash.hash, hash.hash_revision));
    }
    assert!(hashes.iter().all(|hash| *hash == hashes[0]), "{hashes:?}");
}

/// Sends a GET request with a body, and returns the response.
async fn get(url: &str, path: &str, body: &str) -> String {
    let mut socket = TcpStream::connect(url.strip_prefix("http://").unwrap()).await.unwrap();
    let length = body.len();
    let head = format!("GET {path} HTTP/1.1\r\nHost: a\r\nContent-Length: {length}\r\n");
    let request = format!("{head}Connection: close\r\n\r\n{body}");
    socket.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test]
async fn a_compaction_keeps_the_hash_of_its_revision() {
    let (_cluster, clients) = start(|_| {}).await;
    for value in ["1", "2", "3"] {
        clients[0].put(put("a", value)).await.unwrap();
    }
    let hash = async |client: &Client, revision| {
        let request = HashKvRequest { revision };
        client.call::<_, HashKvResponse>("/etcdserverpb.Maintenance/HashKV", request).await
    };
    let before = hash(&clients[0], 3).await.unwrap();
    let compaction = CompactionRequest { revision: 3, physical: true };
    let _: CompactionResponse =
        clients[0].call("/etcdserverpb.KV/Compact", compaction).await.unwrap();
    for client in &clients {
        // After a read, the member has applied the compaction.
        client.get("a").await.unwrap();
        let after = hash(client, 3).await.unwrap();
        assert_eq!((after.hash, after.compact_revision), (before.hash, -1));
        let error = hash(client, 2).await.unwrap_err();
        assert_eq!(error.message(), "etcdserver: mvcc: required revision has been compacted");
    }
    let members: MembersResponse = clients[0]
        .call("/etcdserverpb.Cluster/MemberList", MemberListRequest::default())
        .await
        .unwrap();
    let url = &members.members[1].peer_urls[0];
    let expected = format!("\"hash\":{}", before.hash);
    for (revision, status, text) in [
        (3, "200", &expected[..]),
        (2, "400", "mvcc: required revision has been compacted"),
        (9, "400", "mvcc: required revision is a future revision"),
    ] {
        let body = format!("{{\"revision\":{revision}}}");
        let response = get(url, "/members/hashkv", &body).await;
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
        assert!(response.contains(text), "{response}");
    }
}

#[tokio::test]
async fn a_member_with_other_revisions_stops_answering() {
    for odd_one_has_more in [true, false] {
        let (cluster, clients) = start(|_| {}).await;
        clients[0].put(put("a", "1")).await.unwrap();
        // The pair is not in the log, so only some members have it. No later write shows the difference.
        for (position, member) in cluster.members.iter().enumerate() {
            let server = member.server();
            let store = server.read().await.unwrap().store();
            if (position == 0) == odd_one_has_more {
                store.put(&put("b", "1")).unwrap();
            }
        }
        raftwire_testkit::until(|| cluster[1].server().node.machine().store().damage()).await;
        assert_eq!(clients[0].range("a", true).await.unwrap_err().code(), Code::Unavailable);
        assert_eq!(clients[1].range("a", true).await.unwrap().count, 1);
    }
}

/// Returns a cluster, the API of its leader, and the disk of the leader.
async fn with_simulated_disks() -> (Cluster<Local>, Arc<Api>, FaultDisk) {
    let mut cluster = founders(|config| config.request_timeout = Duration::from_secs(7));
    let disks = [(); 3].map(|()| FaultDisk::new(1));
    for (member, disk) in cluster.members.iter_mut().zip(&disks) {
        disk.put(&member.config.dir.join("put"), b"");
        member.disk = Arc::new(disk.clone());
    }
    let cluster = cluster.start_all();
    let (apis, clients) = serve(&cluster).await;
    cluster[1].server().node.wait_for(|status| status.leader.is_some()).await;
    clients[0].put(put("a", "1")).await.unwrap();
    let leader = usize::try_from(cluster.leader()).unwrap() - 1;
    (cluster, apis[leader].clone(), disks[leader].clone())
}

/// Grants a lease, puts a key with it, and renews it through `renewer`. Returns the lease.
///
/// On a busy machine, a short lease may expire in between. Then the function tries again with a new lease.
async fn put_with_lease(client: &Client, renewer: &Client, ttl: i64, key: &'static str) -> i64 {
    for _ in 0..10 {
        let grant = LeaseGrantRequest { ttl, id: 0 };
        let LeaseGrantResponse { id, .. } =
            client.call("/etcdserverpb.Lease/LeaseGrant", grant).await.unwrap();
        if let Err(status) = client.put(PutRequest { lease: id, ..put(key, "1") }).await {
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
    let error = clients[0].put(PutRequest::default()).await.unwrap_err();
    assert_eq!(
        (error.code(), error.message()),
        (Code::InvalidArgument, "etcdserver: key is not provided")
    );
    let lease = PutRequest { lease: 5, ..put("a", "") };
    let error = clients[0].put(lease).await.unwrap_err();
    assert_eq!(
        (error.code(), error.message()),
        (Code::NotFound, "etcdserver: requested lease not found")
    );
    let value = Bytes::from(vec![0; 3 << 19]);
    let error = clients[0].put(PutRequest { value, ..put("a", "") }).await.unwrap_err();
    assert_eq!(
        (error.code(), error.message()),
        (Code::InvalidArgument, "etcdserver: request is too large")
    );
    for (sort_order, min_mod_revision) in [(2, 0), (0, 1)] {
        let range =
            RangeRequest { key: "a".into(), sort_order, min_mod_revision, ..Default::default() };
        let parts =
            clients[0].call::<_, RangeStreamResponse>("/etcdserverpb.KV/RangeStream", range);
        assert_eq!(parts.await.unwrap_err().code(), Code::Unimplemented);
    }
    let path = "/etcdserverpb.Cluster/MemberRemove";
    let removed = clients[0].call::<_, MembersResponse>(path, MemberIdRequest { id: 0 }).await;
    assert_eq!(removed.unwrap_err().code(), Code::NotFound);
    // These members have not told their names, so they count as not started.
    let add = MemberAddRequest { peer_urls: vec!["http://127.0.0.1:9".into()], is_learner: false };
    let added = clients[0].call::<_, MemberAddResponse>("/etcdserverpb.Cluster/MemberAdd", add);
    let error = added.await.unwrap_err();
    let text = "etcdserver: re-configuration failed due to not enough started members";
    assert_eq!((error.code(), error.message()), (Code::Unknown, text));
    let error = clients[0].call::<_, PutResponse>("/etcdserverpb.KV/Fly", put("a", "")).await;
    assert_eq!(error.unwrap_err().code(), Code::Unimplemented);
}

#[tokio::test]
async fn a_lease_lives_while_any_member_renews_it() {
    let (_cluster, clients) = start(|_| {}).await;
    let grant = LeaseGrantRequest { ttl: 600, id: 0 };
    let LeaseGrantResponse { id, ttl, .. } =
        clients[0].call("/etcdserverpb.Lease/LeaseGrant", grant).await.unwrap();
    assert_eq!(ttl, 600);
    clients[1].put(PutRequest { lease: id, ..put("a", "1") }).await.unwrap();
    for client in &clients {
        let request = vec![LeaseKeepAliveRequest { id }];
        let mut renewed: Streaming<LeaseKeepAliveResponse> =
            client.open("/etcdserverpb.Lease/LeaseKeepAlive", request).await;
        let renewed = renewed.message().await.unwrap().unwrap();
        assert_eq!((renewed.id, renewed.ttl), (id, 600));
        let request = LeaseTimeToLiveRequest { id, keys: true };
        let lease: LeaseTimeToLiveResponse =
            client.call("/etcdserverpb.Lease/LeaseTimeToLive", request).await.unwrap();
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
        let (key, value) = (key.clone().into(), vec![0; 100_000].into());
        clients[0].put(PutRequest { key, value, ..Default::default() }).await.unwrap();
    }
    let parts = async |limit, key: &'static str| {
        let range =
            RangeRequest { key: key.into(), range_end: "l".into(), limit, ..Default::default() };
        let mut parts: Streaming<RangeStreamResponse> =
            clients[1].open_with_one("/etcdserverpb.KV/RangeStream", range).await;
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
    let found = pairs.map(|pair| KeyValue::decode(pair.clone()).unwrap().key);
    assert!(found.eq(keys.iter().cloned()));

    let received = parts(12, "k").await;
    assert_eq!(received.iter().map(|part| part.kvs.len()).sum::<usize>(), 12);
    let last = received.last().unwrap();
    assert!(last.more && last.count == 50);
    let empty = parts(0, "kk").await;
    assert_eq!((empty.len(), empty[0].count), (1, 0));

    // A call returns the same pairs, also if they are read in parts.
    for limit in [0, 12, 30] {
        let range =
            RangeRequest { key: "k".into(), range_end: "l".into(), limit, ..Default::default() };
        let found: RangeResponse = clients[2].call("/etcdserverpb.KV/Range", range).await.unwrap();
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
        let (key, range_end) = ("lock/".into(), "lock0".into());
        let queue = RangeRequest { key, range_end, count_only: true, ..Default::default() };
        loop {
            let found: RangeResponse =
                clients[0].call("/etcdserverpb.KV/Range", queue.clone()).await.unwrap();
            if found.count == count {
                break;
            }
        }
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

    let grant = LeaseGrantRequest { ttl: 60, id: 7 };
    let _: LeaseGrantResponse =
        clients[0].call("/etcdserverpb.Lease/LeaseGrant", grant).await.unwrap();
    let expires = lock(&clients[1], 7);
    queue_has(2).await;
    let revoke = LeaseRevokeRequest { id: 7 };
    let _: LeaseRevokeResponse =
        clients[0].call("/etcdserverpb.Lease/LeaseRevoke", revoke).await.unwrap();
    unlock(second.key).await;
    let error = expires.await.unwrap().unwrap_err();
    assert_eq!((error.code(), error.message()), (Code::Unknown, "mutex: session is expired"));
}

#[tokio::test]
async fn an_election_has_one_leader_after_the_other() {
    let (_cluster, clients) = start(|_| {}).await;
    let name = Bytes::from("election");
    let election = LeaderRequest { name: name.clone() };
    let leader = clients[0].call::<_, LeaderResponse>(LEADER, election.clone());
    assert_eq!(leader.await.unwrap_err().message(), "election: no leader");
    let mut leaders: Streaming<LeaderResponse> =
        clients[2].open_with_one("/v3electionpb.Election/Observe", election.clone()).await;
    let mut next_leader = async || value(&leaders.message().await.unwrap().unwrap());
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
    assert_eq!(value(&found), "a3");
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

const LEADER: &str = "/v3electionpb.Election/Leader";

/// Returns what a leader proclaimed.
fn value(leader: &LeaderResponse) -> Bytes {
    KeyValue::decode(leader.kv.clone()).unwrap().value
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
    let put = |bytes| clients[0].put(PutRequest { value: vec![7; bytes].into(), ..put("a", "") });
    put(9 << 20).await.unwrap();
    assert_eq!(clients[1].get("a").await.unwrap().value.len(), 9 << 20);
    assert_eq!(put(10 << 20).await.unwrap_err().message(), "etcdserver: request is too large");
    assert_eq!(put(11 << 20).await.unwrap_err().code(), Code::ResourceExhausted);
    let create = WatchCreateRequest { key: vec![7; 11 << 20].into(), ..Default::default() };
    let create = WatchRequest { operation: Some(WatchOperation::Create(create)) };
    let watch = clients[0].call::<_, WatchResponse>("/etcdserverpb.Watch/Watch", create).await;
    assert_eq!(watch.unwrap_err().code(), Code::ResourceExhausted);
    let grant = LeaseGrantRequest { ttl: 1, id: 0 };
    let lease: LeaseGrantResponse =
        clients[0].call("/etcdserverpb.Lease/LeaseGrant", grant).await.unwrap();
    assert_eq!(lease.ttl, 3);
}

#[tokio::test]
async fn a_learner_serves_only_its_own_state() {
    let (cluster, clients) = start(|config| config.members[2].is_learner = true).await;
    cluster[3].server().node.wait_for(|status| status.is_learner()).await;
    let learner = &clients[2];
    let errors = [
        learner.put(put("a", "1")).await.unwrap_err(),
        learner.range("a", false).await.unwrap_err(),
        learner.renew(1).await.unwrap_err(),
    ];
    for error in errors {
        let text = "etcdserver: rpc not supported for learner";
        assert_eq!((error.code(), error.message()), (Code::FailedPrecondition, text));
    }
    assert_eq!(learner.range("a", true).await.unwrap().count, 0);
    let path = "/etcdserverpb.Maintenance/Status";
    assert!(learner.call::<_, StatusResponse>(path, StatusRequest {}).await.unwrap().is_learner);

    for (path, status, end) in [
        ("/livez", 200, "\r\nok\n"),
        ("/livez?verbose", 200, "\r\n[+]serializable_read ok\nok\n"),
        (
            "/readyz",
            503,
            "[+]linearizable_read ok\n[-]non_learner failed: not supported for learner\n\n",
        ),
        ("/readyz?exclude=wings&exclude=non_learner", 200, "\r\nok\n"),
        ("/readyz/linearizable_read?verbose=1", 200, "\r\n[+]linearizable_read ok\nok\n"),
        ("/livez/linearizable_read", 404, "404 page not found\n"),
    ] {
        let response = get(&learner.url, path, "").await;
        let has_status = response.starts_with(&format!("HTTP/1.1 {status}"));
        assert!(has_status && response.ends_with(end), "{path}: {response}");
    }
}

#[tokio::test]
async fn a_leader_that_stops_has_a_successor() {
    let (_cluster, old, _) = with_simulated_disks().await;
    old.stop().await.unwrap();
    assert!(old.server.node.status().leader.is_some_and(|leader| leader != old.id));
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
    clients[0].put(put("a", "")).await.unwrap();
    let follower = usize::try_from(cluster.follower()).unwrap() - 1;
    let large = PutRequest { value: vec![7; 1 << 20].into(), ..put("a", "") };
    let puts = (0..80).map(|_| clients[follower].put(large.clone()));
    futures_util::future::try_join_all(puts).await.unwrap();
}
