//! The networks that openraft is compared on: streams of tonic, unary calls, a plain and a bare socket, and calls within one process.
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
    Backoff, NetAppend, NetBackoff, NetSnapshot, NetStreamAppend, NetTransferLeader, NetVote,
    RPCOption, stream_append_sequential,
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
use super::{Command, Raft, Types, failed};
use crate::node::{Outcome, outgoing};
use crate::socket::Connector;
use crate::{bare, grpc, plain, unary};

/// The nodes of this process.
static LOCAL: Mutex<BTreeMap<u64, Raft>> = Mutex::new(BTreeMap::new());

/// Offers a node to the others: on `listener`, and within this process.
pub(super) fn serve(id: u64, network: Network, raft: Raft, listener: TcpListener) -> Outcome<()> {
    LOCAL.lock().unwrap_or_else(PoisonError::into_inner).insert(id, raft.clone());
    if network.is_unary() {
        let answer = move |request| answer_unary(raft.clone(), network, request);
        return unary::serve(network, listener, answer);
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
        let write = move |frame| answer_writes(raft.clone(), frame);
        return stream::iter(first).chain(frames).filter_map(write).boxed();
    }
    let results = raft.stream_append(stream::iter(first).chain(frames).map(Frame::append));
    results.filter_map(|result| ready(result.ok().map(Frame::of_result))).boxed()
}

async fn answer_writes(raft: Raft, frame: Frame) -> Option<Frame> {
    let writes: Vec<_> = frame.writes().collect();
    let results = raft.client_write_many(writes, Default::default()).await.ok()?;
    let log_ids: Vec<_> = results.map(|it| Some(it.ok()?.ok()?.log_id)).collect().await;
    log_ids.iter().all(Option::is_some).then(|| Frame::of_written(log_ids.into_iter().flatten()))
}

async fn answer_unary(raft: Raft, network: Network, request: Bytes) -> Outcome<Bytes> {
    let frame = Frame::read(network, request)?;
    let answer = if frame.is_vote_request() {
        Frame::of_ballot(&raft.vote(frame.vote_request()).await?)
    } else if frame.has_writes() {
        answer_writes(raft, frame).await.ok_or("raft has not committed a batch")?
    } else {
        Frame::of_result(raft.append_entries(frame.append()).await?)
    };
    answer.write(network)
}

impl unary::Client {
    async fn ask(&self, request: Frame) -> Outcome<Frame> {
        Frame::read(self.network(), self.call(request.write(self.network())?).await?)
    }
}

impl NetAppend<Types> for unary::Client {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        Ok(self.ask(Frame::of_append(request)).await.map_err(failed)?.result())
    }
}

/// The connection on which a follower forwards commands to the leader, one batch at a time.
pub(super) enum ToLeader {
    Stream(UnboundedSender<Frame>, BoxStream<'static, Frame>),
    Unary(unary::Client),
}

impl ToLeader {
    pub(super) async fn connect(network: Network, url: &str) -> Outcome<Self> {
        if network.is_unary() {
            return Ok(Self::Unary(unary::Client::new(network, url)?));
        }
        let (sender, frames) = outgoing();
        let answers = if network == Network::Tonic {
            grpc::call(tuned_endpoint(url)?.connect_with_connector_lazy(Connector), frames).await
        } else {
            bare::call(url, plain::read, frames).await
        };
        Ok(Self::Stream(sender, answers?))
    }

    pub(super) async fn write(&mut self, commands: Vec<Command>) -> Outcome<()> {
        match self {
            Self::Stream(sender, answers) => {
                sender.send(Frame::of_writes(commands))?;
                Ok(answers.next().await.map(drop).ok_or("the leader has not answered")?)
            }
            Self::Unary(client) => Box::pin(client.ask(Frame::of_writes(commands))).await.map(drop),
        }
    }
}

pub(super) struct Factory(pub(super) Network);

pub(super) enum Client {
    Tonic(Channel),
    Unary(unary::Client),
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
            Network::Json | Network::UnaryTonic => {
                unary::Client::new(self.0, &node.addr).ok().map(Client::Unary)
            }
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
                Self::Unary(client) => stream_append_sequential(client, input, option).await,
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
            Self::Unary(client) => {
                let answer = client.ask(Frame::of_vote_request(&request)).await;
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
