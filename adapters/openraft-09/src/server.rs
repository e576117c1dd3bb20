//! Receives requests from other nodes, passes them to the local `Raft`, and sends back the responses.

use crate::follower::Follower;
use crate::snapshots::{ANY_LENGTH, Received, Snapshots};
use crate::types::RaftTypes;
use crate::wire::{self, Nine};
use openraft::Raft;
use openraft::raft::{VoteRequest, VoteResponse};
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{Event, MessageHandler, SnapshotReader};
use raftwire::{GroupId, MemberId};
use raftwire_openraft_core::internal::{
    ANSWER, Ballot, Caller, Link, Place, STOPPED, failure, not_valid,
};
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;

/// Handles the messages that arrive for one group.
pub(crate) struct Server<C: RaftTypes, S> {
    link: Arc<Link<Nine<C>>>,
    raft: Raft<C>,
    follower: Follower<C>,
    received: Arc<Received>,
    snapshots: PhantomData<S>,
}

impl<C: RaftTypes, S> Server<C, S> {
    pub(crate) fn new(link: Arc<Link<Nine<C>>>, raft: Raft<C>) -> Self {
        let follower = Follower::new(link.clone(), raft.clone());
        Self { link, raft, follower, received: Arc::default(), snapshots: PhantomData }
    }

    fn vote(&self, caller: Caller, request: VoteRequest<C::NodeId>) {
        let (link, raft) = (self.link.clone(), self.raft.clone());
        self.link.spawn(Place::Vote, caller, async move {
            let answer = |VoteResponse { vote, last_log_id: last, vote_granted: flag }| {
                link.codec.vote_answer(Ballot { vote, last, flag })
            };
            let response = raft.vote(request).await;
            link.answer(caller, response.map_or_else(|_| failure(STOPPED), answer));
        });
    }
}

impl<C: RaftTypes, S: Snapshots<C>> MessageHandler<Message> for Server<C, S> {
    fn message(&self, peer: MemberId, message: Message) {
        let (link, caller) = (&self.link, Caller { peer, number: message.to });
        match message.message_type {
            ANSWER => link.calls.answer(peer, message),
            // `save_snapshot` has already installed the snapshot.
            MessageType::SNAP => {}
            MessageType::APP | MessageType::HEARTBEAT => self.follower.receive(caller, message),
            MessageType::VOTE => match link.read_vote_request(peer, &message) {
                Ok((vote, last)) => self.vote(caller, VoteRequest::new(vote, last)),
                Err(error) => link.answer(caller, failure(not_valid(error))),
            },
            _ => link.answer(caller, failure(not_valid("openraft 0.9 does not know its type"))),
        }
    }

    fn save_snapshot(
        &self,
        peer: MemberId,
        request: &Message,
        reader: &mut SnapshotReader,
    ) -> io::Result<()> {
        let Self { link, raft, received, .. } = self;
        let (vote, meta) = link.read_snapshot(peer, request)?;
        let head = (vote.clone(), wire::snapshot_meta(meta), request);
        let (taken, own) = (S::receive(raft, &link.host, head, received, reader)?, link.clone());
        link.install(Caller { peer, number: request.to }, reader, async move {
            let taken = taken.await?;
            let ballot = Ballot { flag: taken.is_some(), vote: taken.unwrap_or(vote), last: None };
            Ok(Message { commit: ANY_LENGTH, ..own.codec.vote_answer(ballot) })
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
