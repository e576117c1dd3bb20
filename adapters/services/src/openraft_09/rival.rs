//! The rival network: one call for each request, and snapshots in chunks.

use crate::BoxError;
use crate::grpc::{self, Format, RAFT, Routes, SNAPSHOT};
use bytes::Bytes;
use futures_util::future::try_join_all;
use openraft_09::error::{
    Fatal, Infallible, InstallSnapshotError, RPCError, RaftError, RemoteError, ReplicationClosed,
    StreamingError, Unreachable,
};
use openraft_09::impls::OneshotResponder;
use openraft_09::network::RPCOption;
use openraft_09::network::snapshot_transport::{Chunked, SnapshotTransport};
use openraft_09::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft_09::{
    AnyError, BasicNode, LogId, Raft, RaftNetwork, RaftNetworkFactory, RaftTypeConfig, Snapshot,
    Vote,
};
use serde::{Deserialize, Serialize};
use std::io::Cursor;

/// The defaults of `declare_raft_types!`, with any commands.
pub trait Types:
    RaftTypeConfig<
        NodeId = u64,
        Node = BasicNode,
        SnapshotData = Cursor<Vec<u8>>,
        Responder = OneshotResponder<Self>,
    >
{
}

impl<C> Types for C where
    C: RaftTypeConfig<
            NodeId = u64,
            Node = BasicNode,
            SnapshotData = Cursor<Vec<u8>>,
            Responder = OneshotResponder<C>,
        >
{
}

#[derive(Serialize, Deserialize)]
#[serde(bound = "")]
pub enum Request<C: Types> {
    Append(AppendEntriesRequest<C>),
    Vote(VoteRequest<u64>),
    /// The data is apart, because serde would encode a `Vec<u8>` byte by byte.
    Chunk(Box<InstallSnapshotRequest<C>>, Bytes),
    /// The commands that a follower forwards.
    Writes(Vec<C::D>),
}

#[derive(Serialize, Deserialize)]
pub enum Answer {
    Append(AppendEntriesResponse<u64>),
    Vote(VoteResponse<u64>),
    Chunk(Box<Result<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>>>),
    Written(Vec<LogId<u64>>),
}

/// Carries requests to one node.
pub trait Link<C: Types>: Send + Sync + 'static {
    fn ask(&mut self, request: Request<C>)
    -> impl Future<Output = Result<Answer, BoxError>> + Send;
}

impl<C: Types, F: Format> Link<C> for grpc::Client<F> {
    async fn ask(&mut self, request: Request<C>) -> Result<Answer, BoxError> {
        let method = if matches!(request, Request::Chunk(..)) { SNAPSHOT } else { RAFT };
        self.call(method, &request).await
    }
}

pub fn add_routes<C: Types, F: Format>(routes: Routes<F>, raft: &Raft<C>) -> Routes<F> {
    let handler = async |raft, request| answer(&raft, request).await;
    routes.with(RAFT, raft, handler).with(SNAPSHOT, raft, handler)
}

/// The boxes keep the future of an append small.
pub async fn answer<C: Types>(raft: &Raft<C>, request: Request<C>) -> Result<Answer, BoxError> {
    Ok(match request {
        Request::Append(request) => Answer::Append(raft.append_entries(request).await?),
        Request::Vote(request) => Answer::Vote(raft.vote(request).await?),
        #[allow(deprecated, reason = "only with openraft's feature `generic-snapshot-data`")]
        Request::Chunk(mut chunk, data) => {
            chunk.data = data.into();
            Answer::Chunk(Box::new(Box::pin(raft.install_snapshot(*chunk)).await))
        }
        Request::Writes(commands) => {
            let written = try_join_all(commands.into_iter().map(|it| raft.client_write(it)));
            Answer::Written(written.await?.iter().map(|it| it.log_id).collect())
        }
    })
}

/// Returns the network. `link` takes the id and the address of a node.
pub const fn rival<F: FnMut(u64, &str) -> L, L>(link: F) -> Rival<F> {
    Rival(link)
}

#[derive(Clone)]
pub struct Rival<F>(F);

impl<C: Types, F, L: Link<C>> RaftNetworkFactory<C> for Rival<F>
where
    F: FnMut(u64, &str) -> L + Send + Sync + 'static,
{
    type Network = Client<L>;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Client<L> {
        Client { target, link: self.0(target, &node.addr) }
    }
}

pub struct Client<L> {
    target: u64,
    link: L,
}

type Answered<T, E = Infallible> = Result<T, RPCError<u64, BasicNode, RaftError<u64, E>>>;

impl<C: Types, L: Link<C>> RaftNetwork<C> for Client<L> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        _: RPCOption,
    ) -> Answered<AppendEntriesResponse<u64>> {
        match self.link.ask(Request::Append(request)).await {
            Ok(Answer::Append(answer)) => Ok(answer),
            other => Err(unreachable(other).into()),
        }
    }

    async fn vote(&mut self, it: VoteRequest<u64>, _: RPCOption) -> Answered<VoteResponse<u64>> {
        match self.link.ask(Request::Vote(it)).await {
            Ok(Answer::Vote(answer)) => Ok(answer),
            other => Err(unreachable(other).into()),
        }
    }

    async fn install_snapshot(
        &mut self,
        mut chunk: InstallSnapshotRequest<C>,
        _: RPCOption,
    ) -> Answered<InstallSnapshotResponse<u64>, InstallSnapshotError> {
        let data = Bytes::from(std::mem::take(&mut chunk.data));
        match self.link.ask(Request::Chunk(Box::new(chunk), data)).await {
            Ok(Answer::Chunk(answer)) => {
                answer.map_err(|error| RemoteError::new(self.target, error).into())
            }
            other => Err(unreachable(other).into()),
        }
    }

    /// This is openraft's default, which its feature `generic-snapshot-data` removes.
    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<C>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<C, Fatal<u64>>> {
        Chunked::send_snapshot(self, vote, snapshot, cancel, option).await
    }
}

fn unreachable(answer: Result<Answer, BoxError>) -> Unreachable {
    let error = answer.err().unwrap_or_else(|| "the answer is for another request".into());
    Unreachable::new(&AnyError::error(error))
}
