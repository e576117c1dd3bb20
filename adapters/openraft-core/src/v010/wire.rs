//! Converts between openraft's types and the parts that the messages carry.

#[cfg(test)]
mod tests;

use super::bounds::RaftTypes;
use super::own::Members;
use super::release::V010;
use crate::client::target::RpcFailure;
use crate::wire::append::{Append, Outcome, Received};
use crate::wire::snapshot::SnapshotHead;
use crate::wire::votes::TransferRefusal;
use openraft_010::entry::RaftEntry;
use openraft_010::errors::{NetworkError, RPCError, Timeout, Unreachable};
use openraft_010::raft::{
    AppendEntriesRequest, AppendError, AppendResult, ConflictHint, TransferLeaderError,
    TransferLeaderResponse,
};
use openraft_010::type_config::alias::{LogIdOf, SnapshotMetaOf};
use openraft_010::{RPCTypes, StoredMembership};

/// Returns the log id that a follower has once it has accepted `request`.
pub(crate) fn last_log_id<C: RaftTypes>(request: &AppendEntriesRequest<C>) -> Option<LogIdOf<C>> {
    request.entries.last().map(RaftEntry::log_id).or_else(|| request.prev_log_id.clone())
}

pub(crate) fn append<C: RaftTypes>(request: &AppendEntriesRequest<C>) -> Append<'_, V010<C>> {
    let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit } = request;
    Append { vote, prev: prev_log_id.as_ref(), entries, commit: leader_commit.as_ref() }
}

pub(crate) fn append_request<C: RaftTypes>(append: Received<V010<C>>) -> AppendEntriesRequest<C> {
    let Received { vote, prev, entries, commit } = append;
    AppendEntriesRequest { vote, prev_log_id: prev, entries, leader_commit: commit }
}

pub(crate) fn outcome<C: RaftTypes>(result: AppendResult<C>) -> Outcome<V010<C>> {
    match result {
        Ok(last) => Outcome::Accepted(last),
        Err(AppendError::Conflict { log_id, hint: None }) => Outcome::Conflict(log_id),
        Err(AppendError::Conflict { log_id, hint: Some(hint) }) => {
            Outcome::Hinted(log_id, hint.log_ids)
        }
        Err(AppendError::HigherVote(vote)) => Outcome::HigherVote(vote),
    }
}

pub(crate) fn append_result<C: RaftTypes>(outcome: Outcome<V010<C>>) -> AppendResult<C> {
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
) -> Option<TransferRefusal<V010<C>>> {
    Some(match response.err()? {
        TransferLeaderError::VoteChanged { expected, actual } => {
            TransferRefusal::Vote(expected, actual)
        }
        TransferLeaderError::LogNotFlushed { expected, actual } => {
            TransferRefusal::Log(expected, actual)
        }
    })
}

pub(crate) fn transfer_response<C: RaftTypes>(
    refusal: Option<TransferRefusal<V010<C>>>,
) -> TransferLeaderResponse<C> {
    Err(match refusal {
        None => return Ok(()),
        Some(TransferRefusal::Vote(expected, actual)) => {
            TransferLeaderError::VoteChanged { expected, actual }
        }
        Some(TransferRefusal::Log(expected, actual)) => {
            TransferLeaderError::LogNotFlushed { expected, actual }
        }
    })
}

pub(crate) fn meta<C: RaftTypes>(meta: SnapshotMetaOf<C>) -> SnapshotHead<V010<C>> {
    SnapshotHead {
        last: meta.last_log_id,
        membership_id: meta.last_membership.log_id().clone(),
        membership: Members::new(meta.last_membership.membership().clone()),
        id: String::new(),
    }
}

pub(crate) fn snapshot_meta<C: RaftTypes>(meta: SnapshotHead<V010<C>>) -> SnapshotMetaOf<C> {
    let last_membership = StoredMembership::new(meta.membership_id, meta.membership.membership);
    openraft_010::SnapshotMeta { last_log_id: meta.last, last_membership }
}

pub(crate) fn rpc_error<C: RaftTypes>(
    action: RPCTypes,
    fault: RpcFailure<C::NodeId>,
) -> RPCError<C> {
    match fault {
        RpcFailure::Unreachable(text) | RpcFailure::Refused(text) | RpcFailure::Busy(text) => {
            RPCError::Unreachable(Unreachable::from_string(text))
        }
        RpcFailure::Broken(text) => RPCError::Network(NetworkError::from_string(text)),
        RpcFailure::Timeout { id, target, timeout } => {
            RPCError::Timeout(Timeout { action, id, target, timeout })
        }
    }
}
