//! The rival network: one call for each request, also for a whole snapshot.

use crate::BoxError;
use crate::grpc::{self, Format, RAFT, Routes, SNAPSHOT};
use bytes::Bytes;
use futures_util::Stream;
use openraft_010::base::{BoxFuture, BoxStream};
use openraft_010::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft_010::network::{RPCOption, RaftNetworkV2, stream_append_sequential};
use openraft_010::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, StreamAppendResult, VoteRequest,
    VoteResponse,
};
use openraft_010::storage::RaftStateMachine;
use openraft_010::type_config::alias::{SnapshotMetaOf, SnapshotOf, VoteOf};
use openraft_010::{BasicNode, Raft, RaftNetworkFactory, RaftTypeConfig, Snapshot};
use serde::{Deserialize, Serialize};
use std::marker::PhantomData;

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub enum Request<C: RaftTypeConfig> {
    Append(AppendEntriesRequest<C>),
    Vote(VoteRequest<C>),
    PreVote(VoteRequest<C>),
    Snapshot(VoteOf<C>, Box<SnapshotMetaOf<C>>, Bytes),
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub enum Answer<C: RaftTypeConfig> {
    Append(StreamAppendResult<C>),
    Vote(VoteResponse<C>),
    Snapshot(SnapshotResponse<C>),
}

/// The results of a stream of appends.
pub type Appended<C> = BoxStream<'static, Answered<AppendResult<C>, C>>;

pub type Opening<C> = BoxFuture<'static, Result<Appended<C>, BoxError>>;

type Answered<T, C> = Result<T, RPCError<C>>;

/// Carries requests to one node.
pub trait Link<C: RaftTypeConfig>: Send + Sync + 'static {
    fn ask(
        &mut self,
        request: Request<C>,
    ) -> impl Future<Output = Result<Answer<C>, BoxError>> + Send;

    /// Opens a stream for the appends. A link without streams returns them, and is then asked for one after the other.
    fn stream<S>(&mut self, appends: S) -> Result<Opening<C>, S>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
    {
        Err(appends)
    }
}

impl<C: RaftTypeConfig, F: Format> Link<C> for grpc::Client<F> {
    async fn ask(&mut self, request: Request<C>) -> Result<Answer<C>, BoxError> {
        let method = if matches!(request, Request::Snapshot(..)) { SNAPSHOT } else { RAFT };
        self.call(method, &request).await
    }
}

pub fn add_routes<C: RaftTypeConfig, M, F: Format>(
    routes: Routes<F>,
    raft: &Raft<C, M>,
) -> Routes<F>
where
    M: RaftStateMachine<C, SnapshotData: From<Bytes>>,
{
    let handler = async |raft, request| answer(&raft, request).await;
    routes.with(RAFT, raft, handler).with(SNAPSHOT, raft, handler)
}

pub async fn answer<C: RaftTypeConfig, M: RaftStateMachine<C, SnapshotData: From<Bytes>>>(
    raft: &Raft<C, M>,
    request: Request<C>,
) -> Result<Answer<C>, BoxError> {
    Ok(match request {
        Request::Append(it) => Answer::Append(raft.append_entries(it).await?.map_err(Into::into)),
        Request::Vote(it) => Answer::Vote(raft.vote(it).await?),
        Request::PreVote(it) => Answer::Vote(raft.pre_vote(it).await?),
        Request::Snapshot(vote, meta, data) => {
            let snapshot = Snapshot { meta: *meta, snapshot: data.into() };
            Answer::Snapshot(raft.install_full_snapshot(vote, snapshot).await?)
        }
    })
}

/// Returns the network. `link` takes the id and the address of a node. `D` is the data of a snapshot.
pub const fn rival<F: FnMut(u64, &str) -> L, L, D>(link: F) -> Rival<F, D> {
    Rival(link, PhantomData)
}

#[derive(Clone)]
pub struct Rival<F, D>(F, PhantomData<fn(D)>);

impl<C, F, L: Link<C>, D: Into<Bytes> + Send + 'static> RaftNetworkFactory<C> for Rival<F, D>
where
    C: RaftTypeConfig<NodeId = u64, Node = BasicNode>,
    F: FnMut(u64, &str) -> L + Send + Sync + 'static,
{
    type Network = Client<L, D>;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Client<L, D> {
        Client(self.0(target, &node.addr), PhantomData)
    }
}

pub struct Client<L, D>(L, PhantomData<fn(D)>);

impl<C: RaftTypeConfig, L: Link<C>, D: Into<Bytes> + Send + 'static> RaftNetworkV2<C>
    for Client<L, D>
{
    type SnapshotData = D;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        _: RPCOption,
    ) -> Answered<AppendResult<C>, C> {
        match self.0.ask(Request::Append(request)).await {
            Ok(Answer::Append(answer)) => Ok(answer.map_err(Into::into)),
            other => Err(unreachable(other).into()),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        appends: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Answered<BoxStream<'s, Answered<AppendResult<C>, C>>, C>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
    {
        match self.0.stream(appends) {
            Ok(opened) => Box::pin(async { Ok(opened.await.map_err(|it| unreachable(Err(it)))?) }),
            Err(appends) => stream_append_sequential(self, appends, option),
        }
    }

    async fn vote(&mut self, it: VoteRequest<C>, _: RPCOption) -> Answered<VoteResponse<C>, C> {
        ballot(self.0.ask(Request::Vote(it)).await)
    }

    async fn pre_vote(&mut self, it: VoteRequest<C>, _: RPCOption) -> Answered<VoteResponse<C>, C> {
        ballot(self.0.ask(Request::PreVote(it)).await)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<C>,
        Snapshot { meta, snapshot }: SnapshotOf<C, D>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let request = Request::Snapshot(vote, Box::new(meta), snapshot.into());
        tokio::select! {
            answer = self.0.ask(request) => match answer {
                Ok(Answer::Snapshot(answer)) => Ok(answer),
                other => Err(unreachable(other).into()),
            },
            closed = cancel => Err(closed.into()),
        }
    }
}

fn ballot<C: RaftTypeConfig>(answer: Result<Answer<C>, BoxError>) -> Answered<VoteResponse<C>, C> {
    match answer {
        Ok(Answer::Vote(answer)) => Ok(answer),
        other => Err(unreachable(other).into()),
    }
}

fn unreachable<C: RaftTypeConfig>(answer: Result<Answer<C>, BoxError>) -> Unreachable<C> {
    let error = answer.err().unwrap_or_else(|| "the answer is for another request".into());
    Unreachable::from_string(error)
}
