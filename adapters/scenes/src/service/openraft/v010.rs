//! What is special to openraft 0.10: the types, the state machine and the calls on tonic.

#[path = "node.rs"]
pub(crate) mod node;

use crate::service::SENT_SNAPSHOTS;
use crate::service::grpc::Routes;
use crate::service::state::lock;
use crate::service::{BoxError, Command, Filler};
use adapter::{GroupId, Host, Network, Serde, SnapshotData, transport::SnapshotBody};
use bytes::Bytes;
use futures_util::{Stream, TryStreamExt};
use node::{Plain, SlowLog, Store};
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{
    ClientWriteError, RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable,
};
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft::storage::{
    EntryResponder, IOFlushed, RaftLogStorage, RaftLogStorageExt, RaftStateMachine,
};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{
    AnyError, BasicNode, EntryPayload, LogState, RaftNetworkFactory, RaftSnapshotBuilder, Snapshot,
    StoredMembership,
};
use openraft_010 as openraft;
use raftwire_openraft_010 as adapter;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, duplex};
use tokio::time::sleep;

openraft::declare_raft_types!(Types: D = Command, R = Filler);

type Raft = openraft::Raft<Types, Store>;
type Log = adapter::MemoryLog<Types, false>;
type Meta = SnapshotMetaOf<Types>;
type Answer<T> = Result<T, RPCError<Types>>;

fn empty_log() -> Log {
    Log::typed()
}

fn network(host: &Host, group: GroupId, read_time: Duration) -> Network<Types, Bytes> {
    let send = move |data: Bytes| async move {
        let (len, (mut writer, reader)) = (data.len() as u64, duplex(64 << 10));
        tokio::spawn(async move {
            sleep(read_time).await;
            writer.write_all(&data).await.inspect(|()| SENT_SNAPSHOTS.set(SENT_SNAPSHOTS.get() + 1))
        });
        Ok(SnapshotBody::from_async(reader, Some(len)))
    };
    let network: Network<Types, Bytes> = host.network_with(group, Serde);
    network.with_snapshots(send, Bytes::receive)
}

const fn is_in_no_log(error: &RaftError<Types, ClientWriteError<Types>>) -> bool {
    matches!(error, RaftError::APIError(ClientWriteError::ForwardToLeader(_)))
}

fn leader_and_term(raft: &Raft) -> (Option<u64>, u64) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    (metrics.current_leader, metrics.current_term)
}

impl RaftLogStorage<Types> for SlowLog {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        self.0.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Log {
        self.0.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.1.sync().await;
        self.0.save_vote(vote).await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>, IntoIter: Send> + Send,
    {
        self.0.blocking_append(entries).await?;
        self.1.after_sync(move || callback.io_completed(Ok(())));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.1.sync().await;
        self.0.truncate_after(last).await
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        self.0.purge(last).await
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let meta = lock(&self.applied).clone();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let (mut state, mut applied) = (self.state.lock(), lock(&self.applied));
            applied.last_log_id = Some(entry.log_id);
            state.terms.insert(entry.log_id.leader_id.term);
            let mut answer = Filler(0);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => answer = state.apply(command),
                EntryPayload::Membership(members) => {
                    state.voters = members.voter_ids().collect();
                    state.learners = members.non_write_voter_ids().collect();
                    state.is_joint = members.get_joint_config().len() > 1;
                    applied.last_membership = StoredMembership::new(Some(entry.log_id), members);
                }
            }
            responder.into_iter().for_each(|it| it.send(answer));
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &Meta, data: Bytes) -> io::Result<()> {
        self.install(meta, &data).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, Bytes>>> {
        Ok(self.last_snapshot().map(|(meta, data)| Snapshot { meta, snapshot: data.into() }))
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, Bytes>> {
        self.take_snapshot();
        Ok(self.get_current_snapshot().await?.expect("a snapshot"))
    }
}

fn add_routes(routes: &Routes, at: (u64, u64), raft: &Raft) {
    routes.add(at, "append", raft, |raft, it| async move {
        Ok::<StreamAppendResult<Types>, _>(raft.append_entries(it).await?.map_err(Into::into))
    });
    routes.add(at, "vote", raft, |raft, it| async move { Ok(raft.vote(it).await?) });
    routes.add(at, "pre-vote", raft, |raft, it| async move { Ok(raft.pre_vote(it).await?) });
    routes.add(at, "snapshot", raft, |raft, (vote, meta, snapshot)| async move {
        Ok(raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await?)
    });
}

impl RaftNetworkFactory<Types> for Plain {
    type Network = Self;

    async fn new_client(&mut self, target: u64, _: &BasicNode) -> Self {
        Self { to: (target, self.to.1), ..self.clone() }
    }
}

impl RaftNetworkV2<Types> for Plain {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answer<AppendResult<Types>> {
        let answer = self.channels.call(self.to, "append", &request).await;
        let answer: StreamAppendResult<Types> = answer.map_err(unreachable)?;
        Ok(answer.map_err(Into::into))
    }

    async fn vote(&mut self, it: VoteRequest<Types>, _: RPCOption) -> Answer<VoteResponse<Types>> {
        Ok(self.channels.call(self.to, "vote", &it).await.map_err(unreachable)?)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Answer<VoteResponse<Types>> {
        Ok(self.channels.call(self.to, "pre-vote", &request).await.map_err(unreachable)?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<Types>,
        Snapshot { meta, snapshot }: SnapshotOf<Types, Bytes>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let answer = async {
            sleep(self.read_time).await;
            self.channels.call(self.to, "snapshot", &(vote, meta, snapshot)).await
        };
        tokio::select! {
            answer = answer => Ok(answer.map_err(unreachable)?),
            closed = cancel => Err(closed.into()),
        }
    }
}

fn unreachable(error: BoxError) -> Unreachable<Types> {
    Unreachable::new(&AnyError::error(error))
}
