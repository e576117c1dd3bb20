//! The calls that one node makes to another.

use crate::appends::Appends;
use crate::calls::Call;
use crate::host::Link;
use crate::types::{SnapshotData, TypeConfig, Vote, member_id};
use crate::wire;
use futures_util::{Stream, StreamExt, stream};
use openraft::RPCTypes;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotOf;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{SendError, SentSnapshot};
use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;
use tokio::time::timeout;

/// The node sends its answer before it confirms the transfer of a snapshot. After this long, that answer is lost.
const SNAPSHOT_ANSWER: Duration = Duration::from_secs(5);

/// Sends the requests of one group to one node. openraft creates it through a [`Network`](crate::Network).
pub struct Client<C, D> {
    target: Target<C>,
    /// The type of the messages that carry appends. Heartbeats take another stream than entries.
    append_type: MessageType,
    data: PhantomData<fn() -> D>,
}

/// The node that a client calls.
pub(crate) struct Target<C> {
    link: Link,
    node: u64,
    /// Why the node cannot be called at all.
    fault: Option<String>,
    types: PhantomData<fn() -> C>,
}

impl<C: TypeConfig> Target<C> {
    pub(crate) fn open(&self) -> Call {
        self.link.calls.open(member_id(self.node), false)
    }

    pub(crate) fn send(&self, call: &Call, mut request: Message) -> Result<(), RPCError<C>> {
        self.check()?;
        let Link { host, group, .. } = &self.link;
        request.to = MemberId(call.number);
        host.transport.send_in(*group, member_id(self.node), &request).map_err(
            |error| match error {
                SendError::QueueFull => broken(error),
                _ => self.lost(&error.to_string()),
            },
        )
    }

    fn lost(&self, what: &str) -> RPCError<C> {
        unreachable(self.link.host.fallback.explain(member_id(self.node), what))
    }

    /// Returns what `read` finds in an answer. There is no answer if a request was lost.
    pub(crate) fn read_answer<T>(
        &self,
        answer: Option<Message>,
        read: fn(&Message) -> Option<T>,
    ) -> Result<T, RPCError<C>> {
        let answer = answer.ok_or_else(|| self.lost("messages to the node were lost"))?;
        match wire::read_failure(&answer) {
            Some(failure) => Err(unreachable(failure)),
            None => read(&answer).ok_or_else(|| broken("the answer is not valid")),
        }
    }

    fn check(&self) -> Result<(), RPCError<C>> {
        self.fault.as_ref().map_or(Ok(()), |fault| Err(unreachable(fault)))
    }

    pub(crate) fn timed_out(&self, action: RPCTypes, timeout: Duration) -> RPCError<C> {
        // `member_id` is its own inverse.
        let id = member_id(self.link.host.id.0).0;
        RPCError::Timeout(Timeout { action, id, target: self.node, timeout })
    }

    /// Sends a request that has one answer, and returns what `read` finds in it.
    async fn call<T>(
        &self,
        action: RPCTypes,
        request: Message,
        option: &RPCOption,
        read: fn(&Message) -> Option<T>,
    ) -> Result<T, RPCError<C>> {
        let (mut call, within) = (self.open(), option.soft_ttl());
        self.send(&call, request)?;
        let answer = timeout(within, call.answers.recv()).await;
        self.read_answer(answer.map_err(|_| self.timed_out(action, within))?, read)
    }

    /// Sends a snapshot, and returns the vote that the node had after it has installed or refused it.
    async fn send_snapshot<D: SnapshotData>(
        &self,
        vote: Vote,
        snapshot: SnapshotOf<C, D>,
    ) -> Result<Vote, RPCError<C>> {
        self.check()?;
        let (Link { host, group, calls }, peer) = (&self.link, member_id(self.node));
        let mut call = calls.open(peer, true);
        let mut request = wire::snapshot_request::<C>(vote, &snapshot.meta);
        request.to = MemberId(call.number);
        let body = snapshot.snapshot.into_body().map_err(unreachable)?;
        let sent = host.transport.send_snapshot_in(*group, peer, &request, body);
        let sent = CancelOnDrop(sent.map_err(unreachable)?);
        sent.0.outcome().await.map_err(unreachable)?;
        let answer = timeout(SNAPSHOT_ANSWER, call.answers.recv()).await;
        self.read_answer(answer.ok().flatten(), wire::read_snapshot_answer)
    }
}

struct CancelOnDrop(SentSnapshot);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// Returns an error after which openraft waits before it tries again.
fn unreachable<C: TypeConfig>(reason: impl ToString) -> RPCError<C> {
    RPCError::Unreachable(Unreachable::from_string(reason))
}

/// Returns an error after which openraft may try again at once.
pub(crate) fn broken<C: TypeConfig>(reason: impl ToString) -> RPCError<C> {
    RPCError::Network(NetworkError::from_string(reason))
}

impl<C, D> Client<C, D> {
    pub(crate) const fn new(link: Link, node: u64, fault: Option<String>) -> Self {
        let target = Target { link, node, fault, types: PhantomData };
        Self { target, append_type: MessageType::APP, data: PhantomData }
    }

    pub(crate) fn for_heartbeats(self) -> Self {
        Self { append_type: MessageType::HEARTBEAT, ..self }
    }
}

impl<C: TypeConfig, D: SnapshotData> RaftNetworkV2<C> for Client<C, D> {
    type SnapshotData = D;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<C>, RPCError<C>> {
        // A large request is divided, and the last result counts.
        let results = self.stream_append(stream::iter([request]), option).await?;
        let last = results.fold(Err(broken("no answer")), async |_, result| result).await;
        last.map(AppendEntriesResponse::from)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<StreamAppendResult<C>, RPCError<C>>>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let appends = Appends::new(&self.target, self.append_type, input, option.soft_ttl());
            Ok(appends.into_stream())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let request = wire::vote_request(MessageType::VOTE, &request);
        self.target.call(RPCTypes::Vote, request, &option, wire::read_vote_answer).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let request = wire::vote_request(MessageType::PRE_VOTE, &request);
        self.target.call(RPCTypes::Vote, request, &option, wire::read_vote_answer).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        let (request, read) = (wire::transfer_request(&request), wire::read_transfer_answer);
        self.target.call(RPCTypes::TransferLeader, request, &option, read).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<C, D>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let (target, within) = (&self.target, option.soft_ttl());
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            sent = timeout(within, target.send_snapshot(vote, snapshot)) => {
                let vote = sent.map_err(|_| target.timed_out(RPCTypes::InstallSnapshot, within))??;
                Ok(SnapshotResponse::new(vote))
            }
        }
    }
}

impl<C, D> fmt::Debug for Client<C, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Target { link, node, .. } = &self.target;
        f.debug_struct("Client")
            .field("group", &link.group)
            .field("node", node)
            .finish_non_exhaustive()
    }
}
