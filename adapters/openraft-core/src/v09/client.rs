//! The calls that one node makes to another.

use super::appends::Appends;
use super::notices::Notices;
use super::pause;
use super::snapshots::{self, Chunks, Snapshots};
use super::types::RaftTypes;
use super::wire::{self, MetaOf, RpcError, V09};
use crate::client::target::Target;
use crate::wire::votes::VoteAnswer;
use openraft_09::error::{
    Fatal, InstallSnapshotError, RaftError, RemoteError, ReplicationClosed, SnapshotMismatch,
    StreamingError,
};
use openraft_09::network::{Backoff, RPCOption, RaftNetwork};
use openraft_09::raft::{
    AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse,
    SnapshotResponse, VoteRequest, VoteResponse,
};
use openraft_09::{RPCTypes, Snapshot, SnapshotSegmentId, Vote};
use raftwire::raftpb::MessageType;
use std::marker::PhantomData;
use std::time::Duration;

/// Sends the requests of one group to one node. openraft creates it through a [`Network`](super::Network).
#[derive(Debug)]
pub struct Client<C: RaftTypes, S = Chunks> {
    pub(crate) target: Target<V09<C>>,
    pub(crate) appends: Appends<C>,
    /// Taken from the time limit of an append, because openraft does not pass its settings to the network.
    heartbeat_interval: Option<Duration>,
    snapshots: PhantomData<S>,
}

impl<C: RaftTypes, S> Client<C, S> {
    pub(crate) fn new(target: Target<V09<C>>, notices: Notices<C>) -> Self {
        Self {
            target,
            appends: Appends::new(notices),
            heartbeat_interval: None,
            snapshots: PhantomData,
        }
    }
}

impl<C: RaftTypes, S: Snapshots<C>> RaftNetwork<C> for Client<C, S> {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<C::NodeId>, RpcError<C, RaftError<C::NodeId>>> {
        self.heartbeat_interval = Some(option.hard_ttl());
        let response = self.appends.append(&self.target, request, option.hard_ttl()).await;
        response.map_err(|fault| wire::error(RPCTypes::AppendEntries, fault))
    }

    async fn vote(
        &mut self,
        VoteRequest { vote, last_log_id: last }: VoteRequest<C::NodeId>,
        option: RPCOption,
    ) -> Result<VoteResponse<C::NodeId>, RpcError<C, RaftError<C::NodeId>>> {
        let request =
            self.target.local.codec.vote_request(MessageType::VOTE, &vote, last.as_ref(), None);
        match self.target.ask_for_vote(Some(vote), request, option.soft_ttl()).await {
            Ok(VoteAnswer { vote, last, is_granted }) => {
                Ok(VoteResponse { vote, last_log_id: last, vote_granted: is_granted })
            }
            Err(fault) => Err(wire::error(RPCTypes::Vote, fault)),
        }
    }

    async fn install_snapshot(
        &mut self,
        chunk: InstallSnapshotRequest<C>,
        option: RPCOption,
    ) -> Result<
        InstallSnapshotResponse<C::NodeId>,
        RpcError<C, RaftError<C::NodeId, InstallSnapshotError>>,
    > {
        let (MetaOf::<C> { snapshot_id: id, .. }, offset) = (chunk.meta.clone(), chunk.offset);
        match snapshots::send_chunk(&self.target, chunk, &option).await {
            Ok(Some(vote)) => Ok(InstallSnapshotResponse { vote }),
            Ok(None) => {
                let at = |offset| SnapshotSegmentId { id: id.clone(), offset };
                let mismatch = SnapshotMismatch { expect: at(0), got: at(offset) };
                let error = RaftError::APIError(mismatch.into());
                Err(RemoteError::new(self.target.node.clone(), error).into())
            }
            Err(fault) => Err(wire::error(RPCTypes::InstallSnapshot, fault)),
        }
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<C::NodeId>,
        snapshot: Snapshot<C>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<C::NodeId>, StreamingError<C, Fatal<C::NodeId>>> {
        let send = S::send(&self.target, vote.clone(), snapshot, option);
        tokio::select! {
            biased;
            closed = cancel => Err(closed.into()),
            vote = pause::with_heartbeats(&self.target, &vote, send) => {
                vote.map(SnapshotResponse::new).map_err(|it| wire::error(RPCTypes::InstallSnapshot, it))
            }
        }
    }

    fn backoff(&self) -> Backoff {
        self.appends.pause.backoff(self.heartbeat_interval)
    }
}
