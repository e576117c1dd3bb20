//! Converts between openraft's types and the parts that the messages carry.

#[cfg(test)]
mod tests;

use crate::types::{LeaderIdParts, RaftTypes};
use openraft::errors::{NetworkError, RPCError, Timeout, Unreachable};
use openraft::raft::{
    AppendEntriesRequest, StreamAppendError, StreamAppendResult, TransferLeaderError,
    TransferLeaderResponse,
};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf};
use openraft::vote::{RaftLeaderId, RaftTerm, RaftVote};
use openraft::{Entry, EntryPayload, LogId, Membership, RPCTypes, StoredMembership};
use raftwire_openraft_core::internal::{
    Append, Content, Fault, Leader, Meta, Outcome, Received, Refusal, Release,
};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;

/// The types `C` in this release.
#[derive(Debug)]
pub(crate) struct Alpha<C>(PhantomData<C>);

impl<C: RaftTypes> Release for Alpha<C> {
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

/// Returns the log id that a follower has once it has accepted `request`.
pub(crate) fn last_log_id<C: RaftTypes>(request: &AppendEntriesRequest<C>) -> Option<LogIdOf<C>> {
    request.entries.last().map(|entry| &entry.log_id).or(request.prev_log_id.as_ref()).cloned()
}

pub(crate) fn append<C: RaftTypes>(request: &AppendEntriesRequest<C>) -> Append<'_, Alpha<C>> {
    let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit } = request;
    Append { vote, prev: prev_log_id.as_ref(), entries, commit: leader_commit.as_ref() }
}

pub(crate) fn append_request<C: RaftTypes>(append: Received<Alpha<C>>) -> AppendEntriesRequest<C> {
    let Received { vote, prev, entries, commit } = append;
    AppendEntriesRequest { vote, prev_log_id: prev, entries, leader_commit: commit }
}

pub(crate) fn outcome<C: RaftTypes>(result: StreamAppendResult<C>) -> Outcome<Alpha<C>> {
    match result {
        Ok(last) => Outcome::Accepted(last),
        Err(StreamAppendError::Conflict(log_id)) => Outcome::Conflict(log_id),
        Err(StreamAppendError::HigherVote(vote)) => Outcome::HigherVote(vote),
    }
}

pub(crate) fn append_result<C: RaftTypes>(outcome: Outcome<Alpha<C>>) -> StreamAppendResult<C> {
    match outcome {
        Outcome::Accepted(last) => Ok(last),
        Outcome::Conflict(log_id) => Err(StreamAppendError::Conflict(log_id)),
        Outcome::HigherVote(vote) => Err(StreamAppendError::HigherVote(vote)),
    }
}

pub(crate) fn refusal<C: RaftTypes>(
    response: TransferLeaderResponse<C>,
) -> Option<Refusal<Alpha<C>>> {
    Some(match response.err()? {
        TransferLeaderError::VoteChanged { expected, actual } => Refusal::Vote(expected, actual),
        TransferLeaderError::LogNotFlushed { expected, actual } => Refusal::Log(expected, actual),
    })
}

pub(crate) fn transfer_response<C: RaftTypes>(
    refusal: Option<Refusal<Alpha<C>>>,
) -> TransferLeaderResponse<C> {
    Err(match refusal {
        None => return Ok(()),
        Some(Refusal::Vote(expected, actual)) => {
            TransferLeaderError::VoteChanged { expected, actual }
        }
        Some(Refusal::Log(expected, actual)) => {
            TransferLeaderError::LogNotFlushed { expected, actual }
        }
    })
}

pub(crate) fn meta<C: RaftTypes>(meta: SnapshotMetaOf<C>) -> Meta<Alpha<C>> {
    Meta {
        last: meta.last_log_id,
        membership_id: meta.last_membership.log_id().clone(),
        membership: meta.last_membership.membership().clone(),
        id: String::new(),
    }
}

pub(crate) fn snapshot_meta<C: RaftTypes>(meta: Meta<Alpha<C>>) -> SnapshotMetaOf<C> {
    let last_membership = StoredMembership::new(meta.membership_id, meta.membership);
    openraft::SnapshotMeta { last_log_id: meta.last, last_membership }
}

pub(crate) fn rpc_error<C: RaftTypes>(action: RPCTypes, fault: Fault<C::NodeId>) -> RPCError<C> {
    match fault {
        Fault::Unreachable(text) | Fault::Refused(text) | Fault::Busy(text) => {
            RPCError::Unreachable(Unreachable::from_string(text))
        }
        Fault::Broken(text) => RPCError::Network(NetworkError::from_string(text)),
        Fault::Timeout { local, target, timeout } => {
            RPCError::Timeout(Timeout { action, id: local, target, timeout })
        }
    }
}
