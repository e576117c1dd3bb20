//! Both ways to send a snapshot.

use super::node::{Tested, start};
use crate::Types;
use crate::shared::cluster::{MINUTE, WAIT, bind, host, settings, until};
use crate::shared::simulated::{MS, without_threads};
use openraft::error::{Fatal, RPCError, RaftError, StreamingError};
use openraft::network::{RPCOption, RaftNetwork};
use openraft::raft::{InstallSnapshotRequest, VoteRequest};
use openraft::{BasicNode, RaftNetworkFactory, Snapshot, SnapshotMeta, Vote};
use raftwire_openraft_09::{GroupId, Host, Network, Serde, Snapshots, member_of};
use raftwire_testkit::links::Links;
use std::assert_matches;
use std::io::{self, Cursor, Read};

/// Sends a snapshot, which the node ignores as outdated. Returns the node's vote.
#[allow(clippy::result_large_err, reason = "it is the error of openraft")]
async fn send(
    client: &mut impl RaftNetwork<Types>,
    leader: u64,
    data: Vec<u8>,
) -> Result<Vote<u64>, StreamingError<Types, Fatal<u64>>> {
    let snapshot = Snapshot { meta: SnapshotMeta::default(), snapshot: Cursor::new(data).into() };
    let (vote, option) = (Vote::new_committed(1, leader), RPCOption::new(MINUTE));
    Ok(client.full_snapshot(vote, snapshot, std::future::pending(), option).await?.vote)
}

/// Adds a learner after the log is purged. Returns how many transfers its snapshot of 2.5 MiB took.
async fn transfers<C, S>(network: fn(&Host) -> Network<C, S>) -> u64
where
    C: Tested<NodeId = u64, Node = BasicNode>,
    S: Snapshots<C> + Clone,
{
    let hosts = [0, 1].map(host);
    let (leader, learner) =
        (start(0, &network(&hosts[0])).await, start(1, &network(&hosts[1])).await);
    leader.found([(0, BasicNode::new(hosts[0].url()))]).await;
    let index = leader.put("large", &"v".repeat(5 << 19)).await;
    leader.raft.trigger().snapshot().await.unwrap();
    let wait = leader.raft.wait(WAIT);
    wait.metrics(|it| it.purged.is_some_and(|it| it.index == index), "the purge").await.unwrap();

    leader.raft.add_learner(1, BasicNode::new(hosts[1].url()), false).await.unwrap();
    let index = leader.put("small", "1").await;
    assert!(learner.pairs_at(index).await == leader.pairs_at(index).await);
    // The learner applies the entry from the leader's log, which the leader sends only after the snapshot.
    let is_matched = |it: &openraft::RaftMetrics<_, _>| {
        it.replication.as_ref().and_then(|it| it[&1]).is_some_and(|it| it.index == index)
    };
    wait.metrics(is_matched, "the answer").await.unwrap();
    hosts[0].transport().peer(member_of(&1)).unwrap().snapshots_sent.succeeded
}

#[tokio::test]
async fn the_chunks_of_a_snapshot_share_a_transfer() {
    assert!(transfers::<Types, _>(|host| host.network_with(GroupId(0), Serde)).await < 3);
}

#[tokio::test]
async fn a_snapshot_arrives_as_one_stream() {
    let network = |host: &Host| host.network_with(GroupId(0), Serde).with_full_snapshots();
    assert!(transfers::<Types, _>(network).await >= 1);
}

#[tokio::test(start_paused = true)]
async fn a_full_snapshot_needs_no_threads() {
    let links = Links::new(20, MS);
    let hosts = [1, 2].map(|id| without_threads(&links, id));
    let [mut sender, receiver] = hosts
        .each_ref()
        .map(|host| host.network_with::<Types, _>(GroupId(0), Serde).with_full_snapshots());
    let _node = start(2, &receiver).await;
    let mut client = sender.new_client(2, &BasicNode::new(Links::address(2))).await;
    assert_eq!(send(&mut client, 1, vec![7; 1 << 20]).await.unwrap(), Vote::new_committed(1, 1));
}

#[cfg(feature = "generic-snapshot-data")]
#[tokio::test]
async fn a_snapshot_may_be_of_any_type() {
    use raftwire_openraft_09::SnapshotData;

    struct Dump(Cursor<Vec<u8>>);

    impl From<Cursor<Vec<u8>>> for Dump {
        fn from(bytes: Cursor<Vec<u8>>) -> Self {
            Self(bytes)
        }
    }

    impl From<Dump> for Cursor<Vec<u8>> {
        fn from(dump: Dump) -> Self {
            dump.0
        }
    }

    impl SnapshotData for Dump {
        fn into_body(self) -> io::Result<raftwire::transport::SnapshotBody> {
            self.0.into_body()
        }

        fn receive(reader: &mut dyn Read) -> io::Result<Self> {
            Cursor::receive(reader).map(Self)
        }
    }

    openraft::declare_raft_types!(
        Generic: D = crate::store::Command, R = Option<String>, SnapshotData = Dump
    );
    let network = |host: &Host| host.network_with(GroupId(0), Serde).with_full_snapshots();
    assert!(transfers::<Generic, _>(network).await >= 1);
}

#[tokio::test]
#[allow(deprecated, reason = "only with openraft's feature `generic-snapshot-data`")]
async fn a_chunk_must_follow_the_one_before() {
    let hosts = [0, 1].map(host);
    let network = |id: usize| hosts[id].network_with::<Types, _>(GroupId(0), Serde);
    let _node = start(1, &network(1)).await;
    let mut client = network(0).new_client(1, &BasicNode::new(hosts[1].url())).await;
    let mut send = async |offset| {
        let (vote, meta) = (Vote::new_committed(1, 0), SnapshotMeta::default());
        let chunk = InstallSnapshotRequest { vote, meta, offset, data: vec![7; 10], done: false };
        client.install_snapshot(chunk, RPCOption::new(MINUTE)).await
    };
    for (offset, fits) in [(10, false), (0, true), (10, true), (10, true), (1 << 60, false)] {
        match send(offset).await {
            Err(RPCError::RemoteError(it)) if !fits => {
                assert_matches!(it.source, RaftError::APIError(_));
            }
            sent => assert!(fits && sent.is_ok(), "{offset}: {sent:?}"),
        }
    }

    let _node = start(1, &network(1).with_full_snapshots()).await;
    let error = send(0).await.unwrap_err().to_string();
    assert!(error.contains("node 1") && error.contains("with_full_snapshots"), "{error}");
}

/// openraft sends no heartbeat during a snapshot, and none for half a second after `Unreachable`.
#[tokio::test]
async fn a_node_that_refuses_a_snapshot_still_hears_its_leader() {
    let hosts = [0, 1].map(host);
    let network = |id: usize| hosts[id].network_with::<Types, _>(GroupId(0), Serde);
    let node = start(1, &network(1).with_full_snapshots()).await;
    let mut client = network(0).new_client(1, &BasicNode::new(hosts[1].url())).await;
    until(async || match send(&mut client, 0, Vec::new()).await {
        Err(StreamingError::Network(it)) if it.to_string().contains("with_full") => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    node.raft.wait(WAIT).vote(Vote::new_committed(1, 0), "a heartbeat").await.unwrap();
}

/// Sends a snapshot from node 0 to a new node 1.
async fn send_mebibytes([from, to]: &[Host; 2], count: usize) -> Result<Vote<u64>, String> {
    let _node = start::<Types, _>(1, &to.network_with(GroupId(0), Serde)).await;
    let mut network = from.network_with::<Types, _>(GroupId(0), Serde);
    let mut client = network.new_client(1, &BasicNode::new(to.url())).await;
    send(&mut client, 0, vec![0; count << 20]).await.map_err(|error| error.to_string())
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_ends_its_snapshot_at_once() {
    let links = Links::new(20, MS);
    let hosts = [1, 2].map(|id| without_threads(&links, id));
    let [mut sender, receiver] =
        hosts.each_ref().map(|host| host.network_with::<Types, _>(GroupId(0), Serde));
    let (node, later) = (start(2, &receiver).await, Vote::new(2, 3));
    node.raft.vote(VoteRequest::new(later, None)).await.unwrap();
    node.raft.wait(WAIT).vote(later, "the vote").await.unwrap();
    let mut client = sender.new_client(2, &BasicNode::new(Links::address(2))).await;
    let began = tokio::time::Instant::now();
    assert_eq!(send(&mut client, 1, vec![7; 16 << 20]).await.unwrap(), later);
    assert!(began.elapsed() < 50 * MS, "{:?}", began.elapsed());
}

#[tokio::test]
async fn a_large_snapshot_is_one_transfer() {
    let hosts = [0, 1].map(host);
    send_mebibytes(&hosts, 129).await.unwrap();
    assert_eq!(hosts[0].transport().peer(member_of(&1)).unwrap().snapshots_sent.succeeded, 1);
}

#[tokio::test]
async fn a_snapshot_above_the_limit_is_refused() {
    let limited = settings(1).transport(|it| it.snapshot_limits.database_bytes_max = 65 << 20);
    let hosts = [host(0), bind(limited)];
    let error = send_mebibytes(&hosts, 66).await.unwrap_err();
    assert!(error.contains("node 1") && error.contains("database_bytes_max"), "{error}");
}
