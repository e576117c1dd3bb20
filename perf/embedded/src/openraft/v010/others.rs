//! The networks that openraft is compared on: streams of tonic, unary calls, a plain and a bare socket, and calls within one process.
//!
//! They have what a cluster with one leader needs: appends, votes and forwarded writes.

use std::collections::BTreeMap;
use std::future::ready;
use std::net::TcpListener;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt, stream};
use openraft::errors::{RPCError, Unreachable};
use openraft::raft::AppendEntriesRequest;
use raftwire_embedded::Network;
use raftwire_embedded::tuned::tuned_endpoint;
use raftwire_services::grpc::reply_with_stream;
use raftwire_services::lock;
use raftwire_services::openraft_010::{self as rival, Answer, Link, Opening, Request};
use tokio::sync::mpsc::UnboundedSender;
use tonic::transport::Channel;

use super::frame::Frame;
use super::{Command, Raft, Types};
use crate::node::{Outcome, outgoing};
use crate::openraft::ToLeader;
use crate::socket::Connector;
use crate::{bare, grpc, unary};

/// The nodes of this process.
static LOCAL: Mutex<BTreeMap<u64, Raft>> = Mutex::new(BTreeMap::new());

/// Serves the other nodes on `listener`, and within this process. Of the rival networks, only unary calls support several groups.
pub(super) fn serve(
    id: u64,
    network: Network,
    rafts: &[Raft],
    listener: TcpListener,
) -> Outcome<()> {
    let raft = rafts.first().ok_or("there is no group")?.clone();
    lock(&LOCAL).insert(id, raft.clone());
    if network.is_unary() {
        let rafts = Arc::<[_]>::from(rafts);
        let answer = move |request| answer_unary(rafts.clone(), network, request);
        return unary::serve(network, listener, answer);
    }
    let answer = move |frames| stream::once(answer(raft.clone(), frames)).flatten().boxed();
    match bare::reader(network) {
        Some(read) => bare::serve(listener, read, answer),
        None => grpc::serve(listener, move |call| reply_with_stream::<Frame>(call, answer.clone())),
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

async fn answer_unary(rafts: Arc<[Raft]>, network: Network, request: Bytes) -> Outcome<Bytes> {
    let frame = Frame::read(network, request)?;
    let raft = rafts.get(frame.group as usize).ok_or("no such group")?;
    let answer = if frame.is_vote_request() {
        Frame::of_ballot(&raft.vote(frame.vote_request()).await?)
    } else if frame.has_writes() {
        answer_writes(raft.clone(), frame).await.ok_or("raft has not committed a batch")?
    } else {
        Frame::of_result(raft.append_entries(frame.append()).await?)
    };
    answer.write(network)
}

impl unary::Client {
    async fn ask(&self, mut request: Frame) -> Outcome<Frame> {
        request.group = self.group();
        Frame::read(self.network(), self.call(request.write(self.network())?).await?)
    }
}

pub(crate) enum Forwarding {
    Stream(UnboundedSender<Frame>, BoxStream<'static, Frame>),
    Unary(unary::Client),
}

impl ToLeader<Command> for Forwarding {
    async fn connect(network: Network, url: &str) -> Outcome<Self> {
        if network.is_unary() {
            return Ok(Self::Unary(unary::Client::new(network, url)?));
        }
        let (sender, frames) = outgoing();
        Ok(Self::Stream(sender, Streams::new(network, url)?.open(frames).await?))
    }

    async fn write(&mut self, commands: Vec<Command>) -> Outcome<()> {
        match self {
            Self::Stream(sender, answers) => {
                sender.send(Frame::of_writes(commands))?;
                Ok(answers.next().await.map(drop).ok_or("the leader has not answered")?)
            }
            Self::Unary(client) => Box::pin(client.ask(Frame::of_writes(commands))).await.map(drop),
        }
    }
}

/// Opens streams to a node. Under load, all appends are one stream.
#[derive(Clone)]
pub(super) enum Streams {
    Tonic(Channel),
    /// Each stream has a connection of its own to this URL.
    Socket(String, bare::Read<Frame>),
}

impl Streams {
    fn new(network: Network, url: &str) -> Outcome<Self> {
        Ok(match bare::reader(network) {
            Some(read) => Self::Socket(url.to_owned(), read),
            None => Self::Tonic(tuned_endpoint(url)?.connect_with_connector_lazy(Connector)),
        })
    }

    async fn open(
        self,
        frames: impl Stream<Item = Frame> + Send + 'static,
    ) -> Outcome<BoxStream<'static, Frame>> {
        match self {
            Self::Tonic(channel) => grpc::open::<Frame>(channel, frames).await,
            Self::Socket(url, read) => bare::call(&url, read, frames).await,
        }
    }
}

pub(super) enum Client {
    Streams { streams: Streams, is_bare: bool },
    Unary(unary::Client),
    Local(Raft),
    Missing,
}

impl Client {
    pub(super) fn new(network: Network, group: Option<u32>, target: u64, url: &str) -> Self {
        let is_bare = network == Network::BareSocket;
        let client = match network {
            Network::None => lock(&LOCAL).get(&target).cloned().map(Self::Local),
            _ if let Some(group) = group => {
                unary::Client::in_group(url, group).ok().map(Self::Unary)
            }
            _ if network.is_unary() => unary::Client::new(network, url).ok().map(Self::Unary),
            _ => Streams::new(network, url).ok().map(|streams| Self::Streams { streams, is_bare }),
        };
        client.unwrap_or(Self::Missing)
    }

    async fn exchange(&self, request: Frame) -> Outcome<Frame> {
        match self {
            Self::Unary(client) => client.ask(request).await,
            Self::Streams { streams, .. } => {
                let mut answers = Box::pin(streams.clone().open(stream::iter([request]))).await?;
                Ok(answers.next().await.ok_or("no answer")?)
            }
            Self::Local(_) | Self::Missing => Err("no such node".into()),
        }
    }
}

impl Link<Types> for Client {
    async fn ask(&mut self, request: Request<Types>) -> Outcome<Answer<Types>> {
        if let Self::Local(raft) = self {
            return Box::pin(rival::answer(raft, request)).await;
        }
        match request {
            Request::Append(request) => {
                let result = self.exchange(Frame::of_append(request)).await?.result();
                Ok(Answer::Append(result.map_err(Into::into)))
            }
            Request::Vote(request) => {
                Ok(Answer::Vote(self.exchange(Frame::of_vote_request(&request)).await?.ballot()))
            }
            _ => Err("this network sends only appends and votes".into()),
        }
    }

    fn stream<S>(&mut self, appends: S) -> Result<Opening<Types>, S>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        let (streams, is_bare) = match self {
            Self::Streams { streams, is_bare } => (streams.clone(), *is_bare),
            Self::Local(raft) => {
                let failed = |error| RPCError::Unreachable(Unreachable::from_string(error));
                let results = raft.stream_append(appends).map(move |it| it.map_err(failed));
                return Ok(Box::pin(ready(Ok(results.boxed()))));
            }
            Self::Unary(_) | Self::Missing => return Err(appends),
        };
        Ok(Box::pin(async move {
            let answers = if is_bare {
                // A later append without entries only has a new commit index.
                let needed = appends.enumerate().filter_map(|(at, request)| {
                    ready((at == 0 || !request.entries.is_empty()).then_some(request))
                });
                streams.open(needed.map(Frame::of_append)).await?
            } else {
                streams.open(appends.map(Frame::of_append)).await?
            };
            Ok(answers.map(|frame| Ok(frame.result())).boxed())
        }))
    }
}
