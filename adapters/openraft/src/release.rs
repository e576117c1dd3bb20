//! Converts between the types of the alpha and those of the shared core.

use crate::bounds::{LeaderIdParts, RaftTypes};
use crate::wire::Ten;
use futures_util::stream::BoxStream;
use openraft::errors::Fatal;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, VoteRequest, WriteResult};
pub(crate) use openraft::raft::{
    AppendEntriesResponse as AppendResponse, StreamAppendResult as AppendResult,
};
use openraft::storage::RaftStateMachine;
use openraft::type_config::alias::{LogIdOf, StoredMembershipOf};
use openraft::vote::{RaftLeaderId, RaftTerm, RaftVote};
use openraft::{Entry, EntryPayload, LogId, Membership, Raft};
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire_openraft_core::BoxError;
use raftwire_openraft_core::internal::{Ballot, Codec, Content, Leader, Outcome, Release};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

type Members<C> = <Ten<C> as Release>::Membership;

impl<C: RaftTypes> Release for Ten<C> {
    type Vote = C::Vote;
    type LogId = LogIdOf<C>;

    raftwire_openraft_core::define_entries!();

    fn split_vote(vote: &C::Vote) -> (Leader<'_, C::NodeId>, bool) {
        let (term, node) = (vote.leader_id().term().as_u64(), vote.leader_id().node_id());
        (Leader { term, node: Some(Cow::Borrowed(node)) }, vote.is_committed())
    }

    fn vote(term: u64, node: Option<C::NodeId>, is_committed: bool) -> Option<C::Vote> {
        Some(C::Vote::from_leader_id(C::LeaderId::new(term.try_into().ok()?, node?), is_committed))
    }

    fn split_log_id(log_id: &LogIdOf<C>) -> (Leader<'_, C::NodeId>, u64) {
        let (term, node) = C::LeaderId::split(&log_id.leader_id);
        (Leader { term: term.as_u64(), node: node.map(Cow::Borrowed) }, log_id.index)
    }

    fn log_id(term: u64, node: Option<C::NodeId>, index: u64) -> Option<LogIdOf<C>> {
        Some(LogId::new(C::LeaderId::join(term.try_into().ok()?, node)?, index))
    }

    fn membership(
        voters: Vec<BTreeSet<C::NodeId>>,
        nodes: BTreeMap<C::NodeId, C::Node>,
    ) -> Option<Self::Membership> {
        Membership::new(voters, nodes).ok()
    }
}

pub(crate) fn members<C: RaftTypes>(stored: &StoredMembershipOf<C>) -> Members<C> {
    stored.membership().clone()
}

pub(crate) fn membership<C: RaftTypes>(members: Members<C>) -> Members<C> {
    members
}

pub(crate) fn outcome<C: RaftTypes>(result: AppendResult<C>) -> Outcome<Ten<C>> {
    match result {
        Ok(last) => Outcome::Accepted(last),
        Err(StreamAppendError::Conflict(log_id)) => Outcome::Conflict(log_id),
        Err(StreamAppendError::HigherVote(vote)) => Outcome::HigherVote(vote),
    }
}

pub(crate) fn append_result<C: RaftTypes>(outcome: Outcome<Ten<C>>) -> AppendResult<C> {
    match outcome {
        Outcome::Accepted(last) => Ok(last),
        Outcome::Conflict(log_id) | Outcome::Hinted(log_id, _) => {
            Err(StreamAppendError::Conflict(log_id))
        }
        Outcome::HigherVote(vote) => Err(StreamAppendError::HigherVote(vote)),
    }
}

pub(crate) async fn append_entries<C: RaftTypes, S: RaftStateMachine<C>>(
    raft: &Raft<C, S>,
    request: AppendEntriesRequest<C>,
) -> Result<AppendResult<C>, BoxError> {
    let (prev, last) = (request.prev_log_id.clone(), crate::wire::last_log_id(&request));
    Ok(raft.append_entries(request).await?.into_stream_result(prev, last))
}

pub(crate) fn vote_request<C: RaftTypes>(
    codec: &Codec<Ten<C>>,
    message_type: MessageType,
    request: VoteRequest<C>,
) -> Result<Message, BoxError> {
    let VoteRequest { vote, last_log_id: last, leadership_transfer: flag } = request;
    codec.vote_request(message_type, Ballot { vote, last, flag })
}

pub(crate) fn read_vote_request<C: RaftTypes>(
    codec: &Codec<Ten<C>>,
    peer: MemberId,
    message: &Message,
) -> Result<VoteRequest<C>, BoxError> {
    let Ballot { vote, last, flag } = codec.read_vote_request(peer, message)?;
    Ok(VoteRequest { vote, last_log_id: last, leadership_transfer: flag })
}

pub(crate) async fn write_many<C: RaftTypes, S: RaftStateMachine<C>>(
    raft: &Raft<C, S>,
    commands: Vec<C::D>,
) -> Result<BoxStream<'static, Result<WriteResult<C>, Fatal<C>>>, Fatal<C>> {
    raft.client_write_many(commands).await
}
