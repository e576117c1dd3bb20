//! Receives requests from other nodes, passes them to the local `Raft`, and sends back the responses.

use super::follower::Follower;
use super::snapshots::{ANY_LENGTH, Received, Snapshots};
use super::types::RaftTypes;
use super::wire::{self, V09};
use crate::group::limits::RequestKind;
use crate::group::local_node::LocalNode;
use crate::host::calls::Caller;
use crate::wire::votes::VoteAnswer;
use crate::wire::{ANSWER, STOPPED, failure, not_valid};
use openraft_09::Raft;
use openraft_09::raft::{VoteRequest, VoteResponse};
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{Event, MessageHandler, SnapshotReader};
use raftwire::{GroupId, MemberId};
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;

/// Handles the messages that arrive for one group.
pub(crate) struct Server<C: RaftTypes, S> {
    local: Arc<LocalNode<V09<C>>>,
    raft: Raft<C>,
    follower: Follower<C>,
    received: Arc<Received>,
    snapshots: PhantomData<S>,
}

impl<C: RaftTypes, S> Server<C, S> {
    pub(crate) fn new(local: Arc<LocalNode<V09<C>>>, raft: Raft<C>) -> Self {
        let follower = Follower::new(local.clone(), raft.clone());
        Self { local, raft, follower, received: Arc::default(), snapshots: PhantomData }
    }

    fn vote(&self, caller: Caller, request: VoteRequest<C::NodeId>) {
        let (local, raft) = (self.local.clone(), self.raft.clone());
        self.local.spawn(RequestKind::Vote, caller, async move {
            let answer = |VoteResponse { vote, last_log_id: last, vote_granted: is_granted }| {
                local.codec.vote_answer(VoteAnswer { vote, last, is_granted })
            };
            let response = raft.vote(request).await;
            local.answer(caller, response.map_or_else(|_| failure(STOPPED), answer));
        });
    }
}

impl<C: RaftTypes, S: Snapshots<C>> MessageHandler<Message> for Server<C, S> {
    fn message(&self, peer: MemberId, message: Message) {
        let (local, caller) = (&self.local, Caller { peer, number: message.to });
        match message.message_type {
            ANSWER => local.calls.answer(peer, message),
            // `save_snapshot` has already installed the snapshot.
            MessageType::SNAP => {}
            MessageType::APP | MessageType::HEARTBEAT => self.follower.receive(caller, message),
            MessageType::VOTE => match local.read_vote_request(peer, &message) {
                Ok((vote, last)) => self.vote(caller, VoteRequest::new(vote, last)),
                Err(error) => local.answer(caller, failure(not_valid(error))),
            },
            _ => local.answer(caller, failure(not_valid("openraft 0.9 does not know its type"))),
        }
    }

    fn save_snapshot(
        &self,
        peer: MemberId,
        request: &Message,
        reader: &mut SnapshotReader,
    ) -> io::Result<()> {
        let Self { local, raft, received, .. } = self;
        let (vote, meta) = local.read_snapshot(peer, request)?;
        let head = (vote.clone(), wire::snapshot_meta(meta), request);
        let (taken, own) = (S::receive(raft, &local.host, head, received, reader)?, local.clone());
        local.install(Caller { peer, number: request.to }, reader, async move {
            let taken = taken.await?;
            let ballot =
                VoteAnswer { is_granted: taken.is_some(), vote: taken.unwrap_or(vote), last: None };
            Ok(Message { commit: ANY_LENGTH, ..own.codec.vote_answer(ballot) })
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
