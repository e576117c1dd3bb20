//! Receives requests from other nodes, passes them to the local `Raft`, and sends back the responses.

use crate::RaftTypes;
use crate::follower::Follower;
use crate::snapshots::Snapshots;
use crate::wire::{self, Ten};
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::storage::RaftStateMachine;
use openraft::{Raft, Snapshot};
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{Event, MessageHandler, SnapshotReader};
use raftwire::{GroupId, MemberId};
use raftwire_openraft_core::BoxError;
use raftwire_openraft_core::internal::{
    ANSWER, Ballot, Caller, Link, Place, STOPPED, failure, not_valid,
};
use std::io;
use std::sync::Arc;

/// Handles the messages that arrive for one group.
pub(crate) struct Server<C: RaftTypes, S: RaftStateMachine<C>> {
    link: Arc<Link<Ten<C>>>,
    raft: Raft<C, S>,
    follower: Arc<Follower<C, S>>,
    snapshots: Arc<Snapshots<S::SnapshotData>>,
}

impl<C: RaftTypes, S: RaftStateMachine<C>> Server<C, S> {
    pub(crate) fn new(
        link: Arc<Link<Ten<C>>>,
        raft: Raft<C, S>,
        snapshots: Arc<Snapshots<S::SnapshotData>>,
    ) -> Self {
        Self { follower: Follower::new(link.clone(), raft.clone()), link, raft, snapshots }
    }
}

/// Returns the answer to a request for a vote, a pre-vote or a transfer.
async fn answer<C: RaftTypes, S: RaftStateMachine<C>>(
    raft: &Raft<C, S>,
    link @ Link { codec, .. }: &Link<Ten<C>>,
    peer: MemberId,
    message: Message,
) -> Result<Message, BoxError> {
    match message.message_type {
        MessageType::VOTE | MessageType::PRE_VOTE => {
            let (vote, last_log_id) = link.read_vote_request(peer, &message).map_err(not_valid)?;
            let leadership_transfer_from = codec.read_transfer_vote(&message).map_err(not_valid)?;
            let request = VoteRequest { vote, last_log_id, leadership_transfer_from };
            let response = match message.message_type {
                MessageType::VOTE => raft.vote(request).await.map_err(|_| STOPPED)?,
                _ => raft.pre_vote(request).await.map_err(|_| STOPPED)?,
            };
            let VoteResponse { vote, last_log_id: last, vote_granted: flag, .. } = response;
            Ok(codec.vote_answer(Ballot { vote, last, flag }))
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
            ANSWER => self.link.calls.answer(peer, message),
            // `save_snapshot` has already installed the snapshot.
            MessageType::SNAP => {}
            MessageType::APP | MessageType::HEARTBEAT => self.follower.receive(caller, message),
            _ => {
                let (link, raft) = (self.link.clone(), self.raft.clone());
                self.link.spawn(Place::Vote, caller, async move {
                    let answer = answer(&raft, &link, peer, message).await;
                    link.answer(caller, answer.unwrap_or_else(failure));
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
        let (link, raft) = (self.link.clone(), self.raft.clone());
        let (vote, meta) = link.read_snapshot(peer, request)?;
        let _runtime = self.link.host.runtime.enter();
        let snapshot = (self.snapshots.receive)(reader)?;
        // Read the body to its end. Only a complete body proves that the leader has not failed or canceled the snapshot.
        io::copy(reader, &mut io::sink())?;
        let snapshot = Snapshot { meta: wire::snapshot_meta(meta), snapshot };
        self.link.install(Caller { peer, number: request.to }, reader, async move {
            let installed = raft.install_full_snapshot(vote, snapshot).await;
            let vote = installed.map_err(|_| io::Error::other(STOPPED))?.vote;
            Ok(link.codec.vote_answer(Ballot { vote, last: None, flag: true }))
        });
        Ok(())
    }

    fn lifts_ban(&self, peer: MemberId, _: GroupId, message: &Message) -> bool {
        self.link.is_of_later_leader(peer, message)
    }

    fn event(&self, event: &Event<'_>) {
        self.link.event(event);
    }
}
