//! The networks that openraft is compared on: tonic, JSON over HTTP, a plain and a bare socket, and calls within one process.
//!
//! They have what a cluster with one leader needs: appends, votes and forwarded writes.

use std::collections::BTreeMap;
use std::future::ready;
use std::net::TcpListener;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft::network::{
    Backoff, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote, RPCOption,
    stream_append_sequential,
};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::{SnapshotOf, VoteOf};
use openraft::{BasicNode, RaftNetworkFactory};
use raftwire_embedded::Network;
use raftwire_embedded::tuned::tuned_endpoint;
use tokio::sync::mpsc::UnboundedSender;
use tonic::transport::Channel;

use super::frame::Frame;
use super::{Command, Raft, Types, failed, json};
use crate::node::{Outcome, outgoing};
use crate::socket::Connector;
use crate::{bare, grpc, plain};

/// The nodes of this process.
static LOCAL: Mutex<BTreeMap<u64, Raft>> = Mutex::new(BTreeMap::new());

/// Offers a node to the others: on `listener`, and within this process.
pub(super) fn serve(id: u64, network: Network, raft: Raft, listener: TcpListener) -> Outcome<()> {
    LOCAL.lock().unwrap_or_else(PoisonError::into_inner).insert(id, raft.clone());
    if let Network::Json = network {
        return json::serve(raft, listener);
    }
    let answer = move |frames| stream::once(answer(raft.clone(), frames)).flatten().boxed();
    match bare::reader(network) {
        Some(read) => bare::serve(listener, read, answer),
        None => grpc::serve(listener, answer),
    }
}

/// Answers a call, whose first frame tells what it is.
async fn answer(raft: Raft, mut frames: BoxStream<'static, Frame>) -> BoxStream<'static, Frame> {
    let first = frames.next().await;
    if let Some(request) = first.as_ref().filter(|frame| frame.is_vote_request()) {
        let response = raft.vote(request.vote_request()).await.ok();
        return stream::iter(response.as_ref().map(Frame::of_ballot)).boxed();
    }
    if first.as_ref().is_some_and(Frame::has_writes) {
        let write = move |frame: Frame| {
            let raft = raft.clone();
            async move {
                let results = raft
                    .client_write_many(frame.writes().collect::<Vec<_>>(), Default::default())
                    .await
                    .ok()?;
                let log_ids: Vec<_> = results.map(|it| Some(it.ok()?.ok()?.log_id)).collect().await;
                log_ids
                    .iter()
                    .all(Option::is_some)
                    .then(|| Frame::of_written(log_ids.into_iter().flatten()))
            }
        };
        return stream::iter(first).chain(frames).filter_map(write).boxed();
    }
    let results = raft.stream_append(stream::iter(first).chain(frames).map(Frame::append));
    results.filter_map(|result| ready(result.ok().map(Frame::of_result))).boxed()
}

/// A call on which a follower forwards one batch of commands at a time.
pub(super) struct ToLeader(UnboundedSender<Frame>, BoxStream<'static, Frame>);

impl ToLeader {
    pub(super) async fn connect(network: Network, url: &str) -> Outcome<Self> {
        let (sender, frames) = outgoing();
        let answers = if network == Network::Tonic {
            grpc::call(tuned_endpoint(url)?.connect_with_connector_lazy(Connector), frames).await
        } else {
            bare::call(url, plain::read, frames).await
        };
        Ok(Self(sender, answers?))
    }

    pub(super) async fn write(&mut self, commands: Vec<Command>) -> Outcome<()> {
        self.0.send(Frame::of_writes(commands))?;
        Ok(self.1.next().await.map(drop).ok_or("the leader has not answered")?)
    }
}

pub(super) struct Factory(pub(super) Network);

pub(super) enum Client {
    Tonic(Channel),
    Json(Box<json::Client>),
    /// Each call has a connection of its own to this URL. Under load, all appends are one call.
    BareSocket(String),
    PlainSocket(String),
    Local(Raft),
    Missing,
}

impl RaftNetworkFactory<Types> for Factory {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> Client {
        let client = match self.0 {
            Network::Tonic => tuned_endpoint(&node.addr)
                .ok()
                .map(|it| Client::Tonic(it.connect_with_connector_lazy(Connector))),
            Network::Json => Some(Client::Json(json::Client::new(node.addr.clone()).into())),
            Network::BareSocket => Some(Client::BareSocket(node.addr.clone())),
            Network::PlainSocket => Some(Client::PlainSocket(node.addr.clone())),
            Network::Raftwire | Network::Pipelined | Network::Postcard | Network::None => LOCAL
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .get(&target)
                .cloned()
                .map(Client::Local),
        };
        client.unwrap_or(Client::Missing)
    }
}

type Results<'s> = BoxStream<'s, Result<AppendResult<Types>, RPCError<Types>>>;

impl NetStreamAppend<Types> for Client {
    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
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
                Self::Json(client) => stream_append_sequential(&mut **client, input, option).await,
                Self::BareSocket(url) => {
                    // A later append without entries only has a new commit index.
                    let needed = input.enumerate().filter_map(|(at, request)| {
                        ready((at == 0 || !request.entries.is_empty()).then_some(request))
                    });
                    let answers = bare::call(url, bare::read, needed.map(Frame::of_append)).await;
                    Ok(answers.map_err(failed)?.map(|frame| Ok(frame.result())).boxed())
                }
                Self::PlainSocket(url) => {
                    let answers = bare::call(url, plain::read, input.map(Frame::of_append)).await;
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
        let frames = stream::iter([Frame::of_vote_request(&request)]);
        let answers = match self {
            Self::Tonic(channel) => grpc::call(channel.clone(), frames).await,
            Self::Json(client) => {
                let answer = client.post(json::VOTE, Frame::of_vote_request(&request)).await;
                return Ok(answer.map_err(failed)?.ballot());
            }
            Self::BareSocket(url) | Self::PlainSocket(url) => {
                bare::call(url, plain::read, frames).await
            }
            Self::Local(raft) => return raft.vote(request).await.map_err(failed),
            Self::Missing => return Err(failed("no such node")),
        };
        Ok(answers.map_err(failed)?.next().await.ok_or_else(|| failed("no answer"))?.ballot())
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
