//! What is special to openraft 0.9: the types, the state machine and the calls on tonic.

#[path = "node.rs"]
pub(crate) mod node;

use crate::service::grpc::Routes;
use crate::service::state::lock;
use crate::service::{BoxError, Command, Filler};
use adapter::{GroupId, Host, Network, Serde};
use bytes::Bytes;
use node::{Plain, SlowLog, Store};
use openraft::error::{
    Fatal, Infallible, InstallSnapshotError, RPCError, RaftError, RemoteError, ReplicationClosed,
    StreamingError, Unreachable,
};
use openraft::network::RPCOption;
use openraft::network::snapshot_transport::{Chunked, SnapshotTransport};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    AnyError, AsyncRuntime, BasicNode, Entry, EntryPayload, LogId, LogState, RaftLogReader,
    RaftNetwork, RaftNetworkFactory, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StorageError,
    StoredMembership, TokioRuntime, Vote,
};
use openraft_09 as openraft;
use raftwire_openraft_09 as adapter;
use rand_08::{SeedableRng, rngs::StdRng};
use std::fmt::Debug;
use std::io::Cursor;
use std::ops::RangeBounds;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::{task, time};

openraft::declare_raft_types!(Types: D = Command, R = Filler, AsyncRuntime = Seeded);

type Raft = openraft::Raft<Types>;
type Log = adapter::MemoryLog<Types>;
type Meta = SnapshotMeta<u64, BasicNode>;
type Chunk = InstallSnapshotRequest<Types>;
type Stored<T> = Result<T, StorageError<u64>>;
type Answer<T, E = Infallible> = Result<T, RPCError<u64, BasicNode, RaftError<u64, E>>>;

fn empty_log() -> Log {
    Log::new()
}

fn network(host: &Host, group: GroupId, _: Duration) -> Network<Types> {
    host.network_with(group, Serde)
}

/// `ForwardToLeader` may also mean that a new leader has the entry.
const fn is_in_no_log<E>(_: &E) -> bool {
    false
}

fn leader_and_term(raft: &Raft) -> (Option<u64>, u64) {
    let metrics = raft.metrics();
    let metrics = metrics.borrow();
    (metrics.current_leader, metrics.current_term)
}

impl RaftLogReader<Types> for SlowLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Stored<Vec<Entry<Types>>> {
        self.0.try_get_log_entries(range).await
    }
}

impl RaftLogStorage<Types> for SlowLog {
    type LogReader = Log;

    async fn get_log_state(&mut self) -> Stored<LogState<Types>> {
        self.0.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Log {
        self.0.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Stored<()> {
        self.1.sync().await;
        self.0.save_vote(vote).await
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<u64>>> {
        self.0.read_vote().await
    }

    /// This release waits for the callback before it does anything else.
    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Stored<()>
    where
        I: IntoIterator<Item = Entry<Types>, IntoIter: Send> + Send,
    {
        self.1.sync().await;
        self.0.append(entries, callback).await
    }

    async fn truncate(&mut self, first: LogId<u64>) -> Stored<()> {
        self.1.sync().await;
        self.0.truncate(first).await
    }

    async fn purge(&mut self, last: LogId<u64>) -> Stored<()> {
        self.0.purge(last).await
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Stored<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        let meta = lock(&self.applied).clone();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<I: IntoIterator<Item = Entry<Types>>>(
        &mut self,
        entries: I,
    ) -> Stored<Vec<Filler>> {
        let (mut state, mut applied) = (self.state.lock(), lock(&self.applied));
        let apply = |Entry { log_id, payload }: Entry<Types>| {
            applied.last_log_id = Some(log_id);
            state.terms.insert(log_id.leader_id.term);
            match payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => return state.apply(command),
                EntryPayload::Membership(members) => {
                    state.voters = members.voter_ids().collect();
                    state.learners = members.learner_ids().collect();
                    state.is_joint = members.get_joint_config().len() > 1;
                    applied.last_membership = StoredMembership::new(Some(log_id), members);
                }
            }
            Filler(0)
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, meta: &Meta, data: Box<Cursor<Vec<u8>>>) -> Stored<()> {
        self.install(meta, data.get_ref()).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<Types>>> {
        Ok(self.last_snapshot().map(|(meta, data)| Snapshot {
            meta: Meta { snapshot_id: format!("{:?}", meta.last_log_id), ..meta },
            snapshot: Box::new(Cursor::new(data)),
        }))
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    async fn build_snapshot(&mut self) -> Stored<Snapshot<Types>> {
        self.take_snapshot();
        Ok(self.get_current_snapshot().await?.expect("a snapshot"))
    }
}

#[allow(deprecated, reason = "only with openraft's feature `generic-snapshot-data`")]
fn add_routes(routes: &Routes, at: (u64, u64), raft: &Raft) {
    routes.add(at, "append", raft, |raft, it| async move { Ok(raft.append_entries(it).await?) });
    routes.add(at, "vote", raft, |raft, it| async move { Ok(raft.vote(it).await?) });
    routes.add(at, "chunk", raft, |raft, (mut chunk, data): (Chunk, Bytes)| async move {
        chunk.data = data.into();
        Ok(raft.install_snapshot(chunk).await)
    });
}

impl RaftNetworkFactory<Types> for Plain {
    type Network = Self;

    async fn new_client(&mut self, target: u64, _: &BasicNode) -> Self {
        Self { to: (target, self.to.1), ..self.clone() }
    }
}

impl RaftNetwork<Types> for Plain {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Answer<AppendEntriesResponse<u64>> {
        Ok(self.channels.call(self.to, "append", &request).await.map_err(unreachable)?)
    }

    async fn vote(&mut self, request: VoteRequest<u64>, _: RPCOption) -> Answer<VoteResponse<u64>> {
        Ok(self.channels.call(self.to, "vote", &request).await.map_err(unreachable)?)
    }

    async fn install_snapshot(
        &mut self,
        mut chunk: Chunk,
        _: RPCOption,
    ) -> Answer<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        // serde would encode a `Vec<u8>` byte by byte.
        let data = Bytes::from(std::mem::take(&mut chunk.data));
        let answer = self.channels.call(self.to, "chunk", &(chunk, data)).await;
        let answer: Result<_, _> = answer.map_err(unreachable)?;
        answer.map_err(|error| RPCError::RemoteError(RemoteError::new(self.to.0, error)))
    }

    /// This is openraft's default, which its feature `generic-snapshot-data` removes.
    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<Types>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<Types, Fatal<u64>>> {
        Chunked::send_snapshot(self, vote, snapshot, cancel, option).await
    }
}

fn unreachable(error: BoxError) -> Unreachable {
    Unreachable::new(&AnyError::error(error))
}

/// tokio, with election timeouts from the seed. rand 0.8 asks the kernel directly.
#[derive(Debug, Default, PartialEq, Eq)]
struct Seeded;

impl AsyncRuntime for Seeded {
    type JoinError = task::JoinError;
    type JoinHandle<T: Send + 'static> = task::JoinHandle<T>;
    type Sleep = time::Sleep;
    type Instant = time::Instant;
    type TimeoutError = time::error::Elapsed;
    type Timeout<R, T: Future<Output = R> + Send> = time::Timeout<T>;
    type ThreadLocalRng = StdRng;
    type OneshotSender<T: Send> = <TokioRuntime as AsyncRuntime>::OneshotSender<T>;
    type OneshotReceiver<T: Send> = oneshot::Receiver<T>;
    type OneshotReceiverError = oneshot::error::RecvError;

    fn spawn<T: Future<Output: Send> + Send + 'static>(future: T) -> Self::JoinHandle<T::Output> {
        tokio::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        time::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        time::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + Send>(time: Duration, future: F) -> Self::Timeout<R, F> {
        time::timeout(time, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(
        deadline: Self::Instant,
        future: F,
    ) -> Self::Timeout<R, F> {
        time::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        error.is_panic()
    }

    fn thread_rng() -> StdRng {
        StdRng::seed_from_u64(fastrand::u64(..))
    }

    fn oneshot<T: Send>() -> (Self::OneshotSender<T>, Self::OneshotReceiver<T>) {
        TokioRuntime::oneshot()
    }
}
