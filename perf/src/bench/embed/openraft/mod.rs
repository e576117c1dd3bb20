//! A node of openraft with its log in memory, and a state machine that keeps nothing.

mod frame;
pub(super) mod json;
mod others;

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use futures_util::{Stream, TryStreamExt};
use openraft::errors::{RPCError, Unreachable};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{
    BasicNode, Config, EntryPayload, RaftMetrics, RaftSnapshotBuilder, Snapshot, SnapshotPolicy,
    StoredMembership,
};
use raftwire::raftpb::Message;
use raftwire::transport::{PeerStats, Transport};
use raftwire_openraft::{GroupId, Host, MemoryLog, Payload, member_id};

use super::node::{
    ELECTION_MS, HEARTBEAT_MS, LEADER, Load, Network, Node, Outcome, host_settings, kept_entries,
    streams_open,
};

openraft::declare_raft_types!(pub(super) Types: D = Payload, R = ());

type Raft = openraft::Raft<Types, Machine>;

pub(super) struct Openraft(u64, Raft, Option<Transport<Message>>);

pub(super) async fn start(
    id: u64,
    network: Network,
    value_bytes: u32,
    listener: TcpListener,
) -> Outcome<Openraft> {
    let kept = kept_entries(value_bytes);
    let config = Arc::new(Config {
        heartbeat_interval: HEARTBEAT_MS,
        election_timeout_min: ELECTION_MS.start,
        election_timeout_max: ELECTION_MS.end,
        max_in_snapshot_log_to_keep: kept,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(kept / 4),
        ..Config::default()
    });
    let (log, machine) = (MemoryLog::new(), Machine::default());
    if let Network::Raftwire = network {
        let host = Host::start(host_settings(member_id(id), &listener)?, listener)?;
        let network = host.network(GroupId(0));
        let raft = Raft::new(id, config, network.clone(), log, machine).await?;
        network.serve(&raft);
        return Ok(Openraft(id, raft, Some(host.transport().clone())));
    }
    let raft = Raft::new(id, config, others::Factory(network), log, machine).await?;
    others::serve(id, network, raft.clone(), listener)?;
    Ok(Openraft(id, raft, None))
}

fn failed(error: impl ToString) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

impl Node for Openraft {
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async move {
            if let Self(LEADER, raft, _) = self {
                let nodes = (1..).zip(urls.into_iter().map(BasicNode::new));
                raft.initialize(nodes.collect::<BTreeMap<_, _>>()).await?;
                raft.wait(Some(super::ANSWER_TIME_MAX))
                    .applied_index_at_least(Some(1), "the election")
                    .await?;
                streams_open(self).await;
            }
            Ok(())
        })
    }

    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>> {
        Box::pin(async move {
            let (value, end) = (load.value(), Instant::now() + load.time);
            let propose = |_| tokio::spawn(propose(self.1.clone(), value.clone(), end));
            let counts = try_join_all((0..load.window).map(propose)).await?;
            let all_have_it = |metrics: &RaftMetrics<Types>| {
                let mut matched = metrics.replication.iter().flat_map(|all| all.values());
                matched.all(|id| id.map(|id| id.index) == metrics.last_log_index)
            };
            self.1.wait(Some(super::ANSWER_TIME_MAX)).metrics(all_have_it, "the followers").await?;
            counts.into_iter().sum()
        })
    }

    fn peers(&self) -> Vec<PeerStats> {
        self.2.iter().flat_map(Transport::stats).collect()
    }
}

/// Writes one value after the other, and returns how many.
async fn propose(raft: Raft, value: Bytes, end: Instant) -> Outcome<u64> {
    let mut count = 0;
    while count == 0 || Instant::now() < end {
        raft.client_write(Payload(value.clone())).await?;
        count += 1;
    }
    Ok(count)
}

/// The last entry and the last membership that were applied.
#[derive(Clone, Default)]
pub(super) struct Machine(SnapshotMetaOf<Types>);

impl Machine {
    fn snapshot(&self) -> SnapshotOf<Types, Bytes> {
        Snapshot { meta: self.0.clone(), snapshot: Bytes::new() }
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        Ok((self.0.last_log_id, self.0.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            self.0.last_log_id = Some(entry.log_id);
            if let EntryPayload::Membership(members) = entry.payload {
                self.0.last_membership = StoredMembership::new(Some(entry.log_id), members);
            }
            responder.into_iter().for_each(|responder| responder.send(()));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<Types>, _: Bytes) -> io::Result<()> {
        self.0 = meta.clone();
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, Bytes>>> {
        Ok(self.0.last_log_id.map(|_| self.snapshot()))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, Bytes>> {
        Ok(self.snapshot())
    }
}
