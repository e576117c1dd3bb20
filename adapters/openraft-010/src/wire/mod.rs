//! Converts between openraft's types and the parts that the messages carry.

#[cfg(test)]
mod tests;

use crate::RaftTypes;
use crate::own::Members;
use openraft::entry::RaftEntry;
use openraft::errors::{NetworkError, RPCError, Timeout, Unreachable};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, TransferLeaderError,
    TransferLeaderResponse,
};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf};
use openraft::{RPCTypes, StoredMembership};
use raftwire_openraft_core::internal::{Append, Fault, Meta, Outcome, Received, Refusal};
use std::marker::PhantomData;

/// A marker that connects the type configuration `C` to the shared core of the adapters.
#[derive(Debug)]
pub(crate) struct Ten<C>(PhantomData<C>);

/// Returns the log id that a follower has once it has accepted `request`.
pub(crate) fn last_log_id<C: RaftTypes>(request: &AppendEntriesRequest<C>) -> Option<LogIdOf<C>> {
    request.entries.last().map(RaftEntry::log_id).or_else(|| request.prev_log_id.clone())
}

pub(crate) fn append<C: RaftTypes>(request: &AppendEntriesRequest<C>) -> Append<'_, Ten<C>> {
    let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit } = request;
    Append { vote, prev: prev_log_id.as_ref(), entries, commit: leader_commit.as_ref() }
}

pub(crate) fn append_request<C: RaftTypes>(append: Received<Ten<C>>) -> AppendEntriesRequest<C> {
    let Received { vote, prev, entries, commit } = append;
    AppendEntriesRequest { vote, prev_log_id: prev, entries, leader_commit: commit }
}

pub(crate) fn outcome<C: RaftTypes>(result: AppendResult<C>) -> Outcome<Ten<C>> {
    match result {
        Ok(last) => Outcome::Accepted(last),
        Err(AppendError::Conflict { log_id, hint: None }) => Outcome::Conflict(log_id),
        Err(AppendError::Conflict { log_id, hint: Some(hint) }) => {
            Outcome::Hinted(log_id, hint.log_ids)
        }
        Err(AppendError::HigherVote(vote)) => Outcome::HigherVote(vote),
    }
}

pub(crate) fn append_result<C: RaftTypes>(outcome: Outcome<Ten<C>>) -> AppendResult<C> {
    match outcome {
        Outcome::Accepted(last) => Ok(last),
        Outcome::Conflict(log_id) => Err(AppendError::Conflict { log_id, hint: None }),
        Outcome::Hinted(log_id, samples) => {
            Err(AppendError::Conflict { log_id, hint: Some(ConflictHint::new(samples)) })
        }
        Outcome::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
    }
}

pub(crate) fn refusal<C: RaftTypes>(
    response: TransferLeaderResponse<C>,
) -> Option<Refusal<Ten<C>>> {
    Some(match response.err()? {
        TransferLeaderError::VoteChanged { expected, actual } => Refusal::Vote(expected, actual),
        TransferLeaderError::LogNotFlushed { expected, actual } => Refusal::Log(expected, actual),
    })
}

pub(crate) fn transfer_response<C: RaftTypes>(
    refusal: Option<Refusal<Ten<C>>>,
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

pub(crate) fn meta<C: RaftTypes>(meta: SnapshotMetaOf<C>) -> Meta<Ten<C>> {
    Meta {
        last: meta.last_log_id,
        membership_id: meta.last_membership.log_id().clone(),
        membership: Members::new(meta.last_membership.membership().clone()),
        id: String::new(),
    }
}

pub(crate) fn snapshot_meta<C: RaftTypes>(meta: Meta<Ten<C>>) -> SnapshotMetaOf<C> {
    let last_membership = StoredMembership::new(meta.membership_id, meta.membership.membership);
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
