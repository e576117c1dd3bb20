//! The calls that one node makes to another.

use super::appends::Appends;
use super::bounds::RaftTypes;
use super::release::V010;
use super::snapshots::Snapshots;
use super::wire::{self, rpc_error};
use crate::client::target::Target;
use crate::wire::Codec;
use crate::wire::votes::VoteAnswer;
use futures_util::{Stream, StreamExt, stream};
use openraft_010::RPCTypes;
use openraft_010::base::{BoxFuture, BoxStream};
use openraft_010::errors::{RPCError, ReplicationClosed, StreamingError};
use openraft_010::network::{RPCOption, RaftNetworkV2};
use openraft_010::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft_010::type_config::alias::SnapshotOf;
use raftwire::raftpb::MessageType;
use raftwire::transport::SnapshotBody;
use std::fmt;
use std::sync::Arc;

/// Sends the requests of one group to one node. openraft creates it through a [`Network`](super::Network).
pub struct Client<C, D> {
    target: Box<dyn AnyTarget<C>>,
    /// The type of the messages that carry appends. Heartbeats and entries use different streams.
    append_type: MessageType,
    /// Whether the last result of an append was an error.
    has_failed: bool,
    snapshots: Arc<Snapshots<D>>,
}

/// Hides the type of the target, so that the public struct `Client` needs no trait bounds.
trait AnyTarget<C>: Send + Sync + fmt::Debug {
    fn get(&self) -> &Target<V010<C>>
    where
        C: RaftTypes;
}

impl<C: RaftTypes> AnyTarget<C> for Target<V010<C>> {
    fn get(&self) -> &Self {
        self
    }
}

impl<C: RaftTypes, D> Client<C, D> {
    pub(crate) fn new(
        target: Target<V010<C>>,
        append_type: MessageType,
        snapshots: Arc<Snapshots<D>>,
    ) -> Self {
        Self { target: Box::new(target), append_type, has_failed: false, snapshots }
    }

    async fn ask_for_vote(
        &self,
        message_type: MessageType,
        VoteRequest { vote, last_log_id: last, leadership_transfer_from: from }: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let target = self.target.get();
        let codec = &target.local.codec;
        let request = codec.vote_request(message_type, &vote, last.as_ref(), from.as_ref());
        let vote = (message_type == MessageType::VOTE).then_some(vote);
        let answer = target.ask_for_vote(vote, request, option.soft_ttl()).await;
        let VoteAnswer { vote, last, is_granted } =
            answer.map_err(|it| rpc_error(RPCTypes::Vote, it))?;
        Ok(VoteResponse::new(vote, last, is_granted))
    }
}

impl<C: RaftTypes, D: Send + 'static> RaftNetworkV2<C> for Client<C, D> {
    type SnapshotData = D;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        // A large request is sent in parts. Return the result of the last part.
        let none = rpc_error(RPCTypes::AppendEntries, self.target.get().broken("no answer"));
        let results = self.stream_append(stream::iter([request]), option).await?;
        results.fold(Err(none), async |_, result| result).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult<C>, RPCError<C>>>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let Self { target, append_type, has_failed, .. } = self;
            Ok(Appends::new(target.get(), *append_type, has_failed, input, &option).into_stream())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        self.ask_for_vote(MessageType::VOTE, request, option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<C>,
        option: RPCOption,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        self.ask_for_vote(MessageType::PRE_VOTE, request, option).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        let (target, to) = (self.target.get(), request.to_node_id());
        let request =
            target.local.codec.transfer_request(request.from_leader(), request.last_log_id(), to);
        let refusal = target.call(request, option.soft_ttl(), Codec::read_transfer_answer).await;
        refusal.map(wire::transfer_response).map_err(|it| rpc_error(RPCTypes::TransferLeader, it))
    }

    async fn full_snapshot(
        &mut self,
        vote: C::Vote,
        snapshot: SnapshotOf<C, D>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let target = self.target.get();
        let send = async {
            let request = target.local.codec.snapshot_request(&vote, wire::meta(snapshot.meta));
            let request = request.map_err(|error| target.unreachable(error))?;
            let (snapshots, data) = (self.snapshots.clone(), snapshot.snapshot);
            let body = SnapshotBody::later(async move { (snapshots.send)(data).await });
            target.send_snapshot(request, body, option.soft_ttl(), |_| false).await
        };
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            answer = send => {
                let answer = answer.map_err(|fault| rpc_error(RPCTypes::InstallSnapshot, fault))?;
                Ok(SnapshotResponse::new(answer.vote))
            }
        }
    }
}

impl<C, D> fmt::Debug for Client<C, D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.target.fmt(f)
    }
}
