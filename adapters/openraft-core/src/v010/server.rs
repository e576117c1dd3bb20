//! Receives requests from other nodes, passes them to the local `Raft`, and sends back the responses.

use super::bounds::RaftTypes;
use super::follower::Follower;
use super::release::V010;
use super::snapshots::Snapshots;
use super::wire;
use crate::format::BoxError;
use crate::group::limits::RequestKind;
use crate::group::local_node::LocalNode;
use crate::host::calls::Caller;
use crate::wire::votes::VoteAnswer;
use crate::wire::{ANSWER, STOPPED, failure, not_valid};
use openraft_010::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft_010::storage::RaftStateMachine;
use openraft_010::{Raft, Snapshot};
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{Event, MessageHandler, SnapshotReader};
use raftwire::{GroupId, MemberId};
use std::io;
use std::sync::Arc;

/// Handles the messages that arrive for one group.
pub(crate) struct Server<C: RaftTypes, S: RaftStateMachine<C>> {
    local: Arc<LocalNode<V010<C>>>,
    raft: Raft<C, S>,
    follower: Arc<Follower<C, S>>,
    snapshots: Arc<Snapshots<S::SnapshotData>>,
}

impl<C: RaftTypes, S: RaftStateMachine<C>> Server<C, S> {
    pub(crate) fn new(
        local: Arc<LocalNode<V010<C>>>,
        raft: Raft<C, S>,
        snapshots: Arc<Snapshots<S::SnapshotData>>,
    ) -> Self {
        Self { follower: Follower::new(local.clone(), raft.clone()), local, raft, snapshots }
    }
}

/// Returns the answer to a request for a vote, a pre-vote or a transfer.
async fn answer<C: RaftTypes, S: RaftStateMachine<C>>(
    raft: &Raft<C, S>,
    local @ LocalNode { codec, .. }: &LocalNode<V010<C>>,
    peer: MemberId,
    message: Message,
) -> Result<Message, BoxError> {
    match message.message_type {
        MessageType::VOTE | MessageType::PRE_VOTE => {
            let (vote, last_log_id) = local.read_vote_request(peer, &message).map_err(not_valid)?;
            let leadership_transfer_from = codec.read_transfer_vote(&message).map_err(not_valid)?;
            let request = VoteRequest { vote, last_log_id, leadership_transfer_from };
            let response = match message.message_type {
                MessageType::VOTE => raft.vote(request).await.map_err(|_| STOPPED)?,
                _ => raft.pre_vote(request).await.map_err(|_| STOPPED)?,
            };
            let VoteResponse { vote, last_log_id: last, vote_granted: is_granted, .. } = response;
            Ok(codec.vote_answer(VoteAnswer { vote, last, is_granted }))
        }
        MessageType::TRANSFER_LEADER => {
            let (from, to) = codec.read_transfer_request(&message).map_err(not_valid)?;
            let request = TransferLeaderRequest::new(from.vote, to, from.last);
            let response = raft.handle_transfer_leader(request).await.map_err(|_| STOPPED)?;
            Ok(codec.transfer_answer(wire::refusal(response).as_ref()))
        }
        _ => Err(not_valid("its type is unknown").into()),
    }
}

impl<C: RaftTypes, S: RaftStateMachine<C, SnapshotData: Send>> MessageHandler<Message>
    for Server<C, S>
{
    fn message(&self, peer: MemberId, message: Message) {
        let caller = Caller { peer, number: message.to };
        match message.message_type {
            ANSWER => self.local.calls.answer(peer, message),
            // `save_snapshot` has already installed the snapshot.
            MessageType::SNAP => {}
            MessageType::APP | MessageType::HEARTBEAT => self.follower.receive(caller, message),
            _ => {
                let (local, raft) = (self.local.clone(), self.raft.clone());
                self.local.spawn(RequestKind::Vote, caller, async move {
                    let answer = answer(&raft, &local, peer, message).await;
                    local.answer(caller, answer.unwrap_or_else(failure));
                });
            }
        }
    }

    fn save_snapshot(
        &self,
        peer: MemberId,
        request: &Message,
        reader: &mut SnapshotReader,
    ) -> io::Result<()> {
        let (local, raft) = (self.local.clone(), self.raft.clone());
        let (vote, meta) = local.read_snapshot(peer, request)?;
        let _runtime = self.local.host.runtime.enter();
        let snapshot = (self.snapshots.receive)(reader)?;
        // Read the body to its end. Only a complete body proves that the leader has not failed or canceled the snapshot.
        io::copy(reader, &mut io::sink())?;
        let snapshot = Snapshot { meta: wire::snapshot_meta(meta), snapshot };
        self.local.install(Caller { peer, number: request.to }, reader, async move {
            let installed = raft.install_full_snapshot(vote, snapshot).await;
            let vote = installed.map_err(|_| io::Error::other(STOPPED))?.vote;
            Ok(local.codec.vote_answer(VoteAnswer { vote, last: None, is_granted: true }))
        });
        Ok(())
    }

    fn lifts_ban(&self, peer: MemberId, _: GroupId, message: &Message) -> bool {
        self.local.is_of_later_leader(peer, message)
    }

    fn event(&self, event: &Event<'_>) {
        self.local.event(event);
    }
}
