//! openraft's requests and answers as raft messages. `docs/wire.md` has the table.
//!
//! The field `to` of a message is the number of its call, and the transport carries it even in a compact frame. A
//! reader returns `None` for a message that no correct node writes.

pub(crate) mod append;
mod details;
#[cfg(test)]
mod tests;

use crate::types::{LogId, TypeConfig, Vote};
use details::{Details, Members, decode, encode};
use openraft::StoredMembership;
use openraft::raft::{
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotMetaOf;
use raftwire::raftpb::{Message, MessageType};

/// The type of all answers.
pub(crate) const ANSWER: MessageType = MessageType::APP_RESP;

fn message(message_type: MessageType, details: &Details) -> Message {
    Message { message_type, context: encode(details), ..Message::default() }
}

fn details(vote: Vote, log_id: Option<LogId>) -> Details {
    Details { vote: Some(vote.into()), log_id: log_id.map(Into::into), ..Details::default() }
}

fn read_details(message: &Message) -> Option<Details> {
    decode(message.context.as_ref())
}

/// Returns the answer to a request that raft has not handled.
pub(crate) fn failure(error: impl ToString) -> Message {
    message(ANSWER, &Details { error: Some(error.to_string()), ..Details::default() })
}

/// Returns the text of a [`failure`], without control characters.
pub(crate) fn read_failure(answer: &Message) -> Option<String> {
    answer.context.as_ref()?;
    Some(read_details(answer)?.error?.chars().filter(|char| !char.is_control()).collect())
}

/// `message_type` tells a vote from a pre-vote.
pub(crate) fn vote_request<C: TypeConfig>(
    message_type: MessageType,
    request: &VoteRequest<C>,
) -> Message {
    let message = message(message_type, &details(request.vote, request.last_log_id));
    Message { index: request.leadership_transfer.into(), ..message }
}

pub(crate) fn read_vote_request<C: TypeConfig>(message: &Message) -> Option<VoteRequest<C>> {
    let details = read_details(message)?;
    let mut request = VoteRequest::new(details.vote?.into(), details.log_id.map(Into::into));
    request.leadership_transfer = message.index != 0;
    Some(request)
}

pub(crate) fn vote_answer<C: TypeConfig>(response: &VoteResponse<C>) -> Message {
    let answer = message(ANSWER, &details(response.vote, response.last_log_id));
    Message { reject: !response.vote_granted, ..answer }
}

pub(crate) fn read_vote_answer<C: TypeConfig>(answer: &Message) -> Option<VoteResponse<C>> {
    let details = read_details(answer)?;
    let vote = Vote::from(details.vote?);
    Some(VoteResponse::new(vote, details.log_id.map(Into::into), !answer.reject))
}

pub(crate) fn transfer_request<C: TypeConfig>(request: &TransferLeaderRequest<C>) -> Message {
    let details = details(*request.from_leader(), request.last_log_id().copied());
    Message { index: *request.to_node_id(), ..message(MessageType::TRANSFER_LEADER, &details) }
}

pub(crate) fn read_transfer_request<C: TypeConfig>(
    message: &Message,
) -> Option<TransferLeaderRequest<C>> {
    let Details { vote, log_id, .. } = read_details(message)?;
    Some(TransferLeaderRequest::new(vote?.into(), message.index, log_id.map(Into::into)))
}

pub(crate) fn transfer_answer<C: TypeConfig>(response: &TransferLeaderResponse<C>) -> Message {
    let mut details = Details::default();
    match *response {
        Ok(()) => {}
        Err(TransferLeaderError::VoteChanged { expected, actual }) => {
            (details.vote, details.other_vote) = (Some(expected.into()), Some(actual.into()));
        }
        Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
            (details.log_id, details.other_log_id) =
                (expected.map(Into::into), actual.map(Into::into));
        }
    }
    Message { reject: response.is_err(), ..message(ANSWER, &details) }
}

pub(crate) fn read_transfer_answer<C: TypeConfig>(
    answer: &Message,
) -> Option<TransferLeaderResponse<C>> {
    let Details { vote, other_vote, log_id, other_log_id, .. } = read_details(answer)?;
    Some(match (answer.reject, vote.zip(other_vote)) {
        (false, _) => Ok(()),
        (true, Some((expected, actual))) => Err(TransferLeaderError::VoteChanged {
            expected: expected.into(),
            actual: actual.into(),
        }),
        (true, None) => Err(TransferLeaderError::LogNotFlushed {
            expected: log_id.map(Into::into),
            actual: other_log_id.map(Into::into),
        }),
    })
}

pub(crate) fn snapshot_request<C: TypeConfig>(vote: Vote, meta: &SnapshotMetaOf<C>) -> Message {
    let details = Details {
        other_log_id: meta.last_membership.log_id().map(Into::into),
        members: Some(Members::of(meta.last_membership.membership())),
        ..details(vote, meta.last_log_id)
    };
    Message { snapshot: Some(Box::default()), ..message(MessageType::SNAP, &details) }
}

pub(crate) fn read_snapshot_request<C: TypeConfig>(
    message: &Message,
) -> Option<(Vote, SnapshotMetaOf<C>)> {
    let Details { vote, log_id, other_log_id, members, .. } = read_details(message)?;
    let membership = members?.into_membership()?;
    let last_membership = StoredMembership::new(other_log_id.map(Into::into), membership);
    let meta = openraft::SnapshotMeta { last_log_id: log_id.map(Into::into), last_membership };
    Some((vote?.into(), meta))
}

pub(crate) fn snapshot_answer(vote: Vote) -> Message {
    message(ANSWER, &details(vote, None))
}

pub(crate) fn read_snapshot_answer(answer: &Message) -> Option<Vote> {
    Some(read_details(answer)?.vote?.into())
}
