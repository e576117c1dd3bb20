//! The networks that openraft is compared on: tonic, and calls within one process.
//!
//! They have what a cluster with one leader needs: appends and votes.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::leader_id_adv::LeaderId;
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{LogIdOf, SnapshotOf, VoteOf};
use openraft::{BasicNode, EntryPayload, Membership, RaftNetworkFactory, Vote};
use prost::Message;
use raftwire_openraft::Payload;
use tonic::codec::EncodeBuf;
use tonic::transport::Channel;

use super::{Raft, Types};
use crate::bench::embed::grpc::{self, Coded};
use crate::bench::embed::node::{Network, Outcome};
use crate::bench::stream::tonic::tuned_endpoint;

/// The nodes of this process.
static LOCAL: Mutex<BTreeMap<u64, Raft>> = Mutex::new(BTreeMap::new());

/// A request or its answer.
#[derive(Clone, PartialEq, Message)]
struct Frame {
    /// The vote. Its index is 1 if it is committed, and 0 in a request for a vote.
    #[prost(message, optional, tag = "1")]
    vote: Option<Id>,
    #[prost(message, optional, tag = "2")]
    log_id: Option<Id>,
    #[prost(message, optional, tag = "3")]
    commit: Option<Id>,
    #[prost(message, repeated, tag = "4")]
    entries: Vec<Entry>,
    #[prost(bool, tag = "5")]
    is_refused: bool,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Id {
    #[prost(uint64, tag = "1")]
    term: u64,
    #[prost(uint64, tag = "2")]
    node: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Entry {
    #[prost(message, required, tag = "1")]
    id: Id,
    #[prost(bytes = "bytes", optional, tag = "2")]
    data: Option<Bytes>,
    /// The addresses of the nodes 1, 2 and 3, if the entry is a membership.
    #[prost(string, repeated, tag = "3")]
    members: Vec<String>,
}

impl Coded for Frame {
    fn put(&self, out: &mut EncodeBuf<'_>) -> Outcome<()> {
        Ok(self.encode(out)?)
    }

    fn get(bytes: Bytes) -> Outcome<Self> {
        Ok(Self::decode(bytes)?)
    }
}

impl Id {
    const fn of(id: LogIdOf<Types>) -> Self {
        Self { term: id.leader_id.term, node: id.leader_id.node_id, index: id.index }
    }

    fn of_vote(vote: VoteOf<Types>) -> Self {
        Self {
            term: vote.leader_id.term,
            node: vote.leader_id.node_id,
            index: vote.committed.into(),
        }
    }

    fn log_id(self) -> LogIdOf<Types> {
        openraft::LogId::new(LeaderId { term: self.term, node_id: self.node }, self.index)
    }

    fn vote(self) -> VoteOf<Types> {
        Vote { leader_id: self.log_id().leader_id, committed: self.index == 1 }
    }
}

impl Frame {
    fn new(vote: Option<VoteOf<Types>>, log_id: Option<LogIdOf<Types>>, is_refused: bool) -> Self {
        Self {
            vote: vote.map(Id::of_vote),
            log_id: log_id.map(Id::of),
            is_refused,
            ..Self::default()
        }
    }

    fn of_append(request: AppendEntriesRequest<Types>) -> Self {
        let entries = request.entries.into_iter().map(|entry| {
            let (id, mut data, mut members) = (Id::of(entry.log_id), None, Vec::new());
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(Payload(bytes)) => data = Some(bytes),
                EntryPayload::Membership(all) => {
                    members.extend(all.nodes().map(|it| it.1.addr.clone()))
                }
            }
            Entry { id, data, members }
        });
        let (commit, entries) = (request.leader_commit.map(Id::of), entries.collect());
        Self { commit, entries, ..Self::new(Some(request.vote), request.prev_log_id, false) }
    }

    fn append(self) -> AppendEntriesRequest<Types> {
        let entries = self.entries.into_iter().map(|Entry { id, data, members }| {
            let payload = match data {
                Some(data) => EntryPayload::Normal(Payload(data)),
                None if members.is_empty() => EntryPayload::Blank,
                None => {
                    let nodes = (1..).zip(members.into_iter().map(BasicNode::new));
                    EntryPayload::Membership(Membership::from(nodes.collect::<BTreeMap<_, _>>()))
                }
            };
            openraft::Entry { log_id: id.log_id(), payload }
        });
        AppendEntriesRequest {
            vote: self.vote.unwrap_or_default().vote(),
            prev_log_id: self.log_id.map(Id::log_id),
            entries: entries.collect(),
            leader_commit: self.commit.map(Id::log_id),
        }
    }

    fn of_result(result: StreamAppendResult<Types>) -> Self {
        match result {
            Ok(acked) => Self::new(None, acked, false),
            Err(StreamAppendError::Conflict(id)) => Self::new(None, Some(id), true),
            Err(StreamAppendError::HigherVote(vote)) => Self::new(Some(vote), None, true),
        }
    }

    fn result(self) -> StreamAppendResult<Types> {
        match (self.is_refused, self.log_id.map(Id::log_id)) {
            (false, acked) => Ok(acked),
            (true, Some(id)) => Err(StreamAppendError::Conflict(id)),
            (true, None) => {
                Err(StreamAppendError::HigherVote(self.vote.unwrap_or_default().vote()))
            }
        }
    }
}

/// Offers a node to the others: on `listener`, and within this process.
pub(super) fn serve(id: u64, raft: &Raft, listener: TcpListener) -> Outcome<()> {
    LOCAL.lock().unwrap_or_else(PoisonError::into_inner).insert(id, raft.clone());
    let raft = raft.clone();
    grpc::serve(listener, move |frames| {
        stream::once(answer(raft.clone(), frames)).flatten().boxed()
    })
}

/// Answers a call, whose first frame tells what it is.
async fn answer(raft: Raft, mut frames: BoxStream<'static, Frame>) -> BoxStream<'static, Frame> {
    let first = frames.next().await;
    if let Some(Frame { vote: Some(vote @ Id { index: 0, .. }), log_id, .. }) = first {
        let response = raft.vote(VoteRequest::new(vote.vote(), log_id.map(Id::log_id))).await.ok();
        let frame = response.map(|it| Frame::new(Some(it.vote), it.last_log_id, !it.vote_granted));
        return stream::iter(frame).boxed();
    }
    let results = raft.stream_append(stream::iter(first).chain(frames).map(Frame::append));
    results.filter_map(|result| std::future::ready(result.ok().map(Frame::of_result))).boxed()
}

pub(super) struct Factory(pub(super) Network);

pub(super) enum Client {
    Tonic(Channel),
    Local(Raft),
    Missing,
}

impl RaftNetworkFactory<Types> for Factory {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Client {
        let client = match self.0 {
            Network::Tonic => {
                tuned_endpoint(&node.addr).ok().map(|it| Client::Tonic(it.connect_lazy()))
            }
            _ => LOCAL
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .get(&target)
                .cloned()
                .map(Client::Local),
        };
        client.unwrap_or(Client::Missing)
    }
}

fn failed(error: impl ToString) -> RPCError<Types> {
    RPCError::Unreachable(Unreachable::from_string(error))
}

type Results<'s> = BoxStream<'s, Result<StreamAppendResult<Types>, RPCError<Types>>>;

impl NetStreamAppend<Types> for Client {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _: RPCOption,
    ) -> BoxFuture<'s, Result<Results<'s>, RPCError<Types>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            match self {
                Self::Tonic(channel) => {
                    let answers = grpc::call(channel.clone(), input.map(Frame::of_append)).await;
                    Ok(answers.map_err(failed)?.map(|frame| Ok(frame.result())).boxed())
                }
                Self::Local(raft) => {
                    Ok(raft.stream_append(input).map(|it| it.map_err(failed)).boxed())
                }
                Self::Missing => Err(failed("no such node")),
            }
        })
    }
}

impl NetVote<Types> for Client {
    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let channel = match self {
            Self::Tonic(channel) => channel.clone(),
            Self::Local(raft) => return raft.vote(request).await.map_err(failed),
            Self::Missing => return Err(failed("no such node")),
        };
        let frames = stream::iter([Frame::new(Some(request.vote), request.last_log_id, false)]);
        let answer = grpc::call(channel, frames).await.map_err(failed)?.next().await;
        let Frame { vote, log_id, is_refused, .. } = answer.ok_or_else(|| failed("no answer"))?;
        Ok(VoteResponse::new(vote.unwrap_or_default().vote(), log_id.map(Id::log_id), !is_refused))
    }
}

impl NetSnapshot<Types> for Client {
    type SnapshotData = Bytes;

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, Bytes>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        Err(failed("this network sends no snapshots").into())
    }
}

impl NetTransferLeader<Types> for Client {
    async fn transfer_leader(
        &mut self,
        _: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        Err(failed("this network transfers no leadership"))
    }
}

impl NetBackoff<Types> for Client {
    fn backoff(&self) -> Option<Backoff> {
        None
    }
}
