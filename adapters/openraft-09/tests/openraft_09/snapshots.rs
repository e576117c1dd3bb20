//! Both ways to send a snapshot.

use crate::Types;
use crate::node::{Tested, start};
use crate::shared::cluster::{MINUTE, WAIT, host, until};
use openraft::error::{RPCError, RaftError, StreamingError};
use openraft::network::{RPCOption, RaftNetwork};
use openraft::raft::InstallSnapshotRequest;
use openraft::{BasicNode, RaftNetworkFactory, Snapshot, SnapshotMeta, Vote};
use raftwire_openraft_09::{GroupId, Host, Network, Serde, Snapshots, member_of};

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
async fn a_snapshot_arrives_in_chunks() {
    assert!(transfers::<Types, _>(|host| host.network_with(GroupId(0), Serde)).await >= 3);
}

#[tokio::test]
async fn a_snapshot_arrives_as_one_stream() {
    let network = |host: &Host| host.network_with(GroupId(0), Serde).with_full_snapshots();
    assert!(transfers::<Types, _>(network).await >= 1);
}

#[cfg(feature = "generic-snapshot-data")]
#[tokio::test]
async fn a_snapshot_may_be_of_any_type() {
    use raftwire_openraft_09::SnapshotData;
    use std::io::{self, Cursor, Read};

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
                assert!(matches!(it.source, RaftError::APIError(_)));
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
    let vote = Vote::new_committed(1, 0);
    until(async || {
        let snapshot = Snapshot { meta: SnapshotMeta::default(), snapshot: Box::default() };
        let (cancel, option) = (std::future::pending(), RPCOption::new(MINUTE));
        match client.full_snapshot(vote, snapshot, cancel, option).await {
            Err(StreamingError::Network(it)) if it.to_string().contains("with_full") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    node.raft.wait(WAIT).vote(vote, "a heartbeat").await.unwrap();
}
