//! Appends, heartbeats, and their answers.
//!
//! openraft counts entries from 0, and raft messages from 1. So an index in a message is one higher, and 0 means none.
//!
//! In steady state all log ids of an append are those of its leader. Then the message has no context, and takes the
//! compact frame.

use super::details::{Details, Members, decode, encode};
use super::{ANSWER, details, read_details};
use crate::types::{LeaderId, LogId, TypeConfig, Vote};
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use openraft::{EntryPayload, LogIdOptionExt};
use raftwire::MemberId;
use raftwire::raftpb::{Entry, EntryType, Message, MessageType, RaftMessage};

fn log_id(term: u64, node_id: u64, index: u64) -> Option<LogId> {
    Some(LogId::new(LeaderId { term, node_id }, index.checked_sub(1)?))
}

/// Returns the log id that a follower has once it has accepted `request`.
pub(crate) fn last_log_id<C: TypeConfig>(request: &AppendEntriesRequest<C>) -> Option<LogId> {
    request.entries.last().map(|entry| entry.log_id).or(request.prev_log_id)
}

/// `message_type` tells an append from a heartbeat.
pub(crate) fn request<C: TypeConfig>(
    message_type: MessageType,
    request: &AppendEntriesRequest<C>,
) -> Message {
    let AppendEntriesRequest { vote, prev_log_id: prev, entries, leader_commit: commit } = request;
    let leader = vote.leader_id;
    let entry_ids = entries.iter().map(|entry| &entry.log_id);
    let is_plain = vote.committed
        && prev.iter().chain(commit).chain(entry_ids.clone()).all(|id| id.leader_id == leader);
    let context = (!is_plain).then(|| Details {
        other_log_id: commit.map(Into::into),
        entry_nodes: entry_ids.map(|id| id.leader_id.node_id).collect(),
        ..details(*vote, *prev)
    });
    // A dropped message returns its list to this pool.
    let mut list =
        if entries.is_empty() { Vec::new() } else { Message::vec_pool().take(entries.len()) };
    list.extend(entries.iter().map(|entry| {
        let (entry_type, data) = match &entry.payload {
            EntryPayload::Blank => (EntryType::NORMAL, None),
            EntryPayload::Normal(data) => (EntryType::NORMAL, Some(data.as_ref().clone())),
            EntryPayload::Membership(it) => (EntryType::CONF_CHANGE_V2, encode(&Members::of(it))),
        };
        Entry { entry_type, term: entry.log_id.leader_id.term, index: entry.log_id.index + 1, data }
    }));
    Message {
        message_type,
        from: MemberId(leader.node_id),
        term: leader.term,
        log_term: prev.map_or(0, |id| id.leader_id.term),
        index: prev.next_index(),
        entries: list.into(),
        commit: commit.next_index(),
        context: context.as_ref().and_then(encode),
        ..Message::default()
    }
}

pub(crate) fn read_request<C: TypeConfig>(mut message: Message) -> Option<AppendEntriesRequest<C>> {
    let (term, node) = (message.term, message.from.0);
    let (mut vote, mut nodes) = (Vote::new_committed(term, node), Vec::new());
    let mut prev_log_id = log_id(term, node, message.index);
    let mut leader_commit = log_id(term, node, message.commit);
    if message.context.is_some() {
        let details = read_details(&message)?;
        (vote, nodes) = (details.vote?.into(), details.entry_nodes);
        prev_log_id = details.log_id.map(Into::into);
        leader_commit = details.other_log_id.map(Into::into);
    }
    let mut entries = Vec::with_capacity(message.entries.len());
    let mut last = prev_log_id;
    for (position, entry) in message.entries.drain(..).enumerate() {
        let log_id = log_id(entry.term, nodes.get(position).copied().unwrap_or(node), entry.index)?;
        // openraft trusts that entries follow one another, and panics otherwise.
        let expected = last.map_or(Some(0), |last| last.index.checked_add(1))?;
        if log_id.index != expected || last.replace(log_id) > Some(log_id) {
            return None;
        }
        let payload = match (entry.entry_type, entry.data) {
            (EntryType::NORMAL, None) => EntryPayload::Blank,
            (EntryType::NORMAL, Some(data)) => EntryPayload::Normal(data.into()),
            (EntryType::CONF_CHANGE_V2, data) => {
                EntryPayload::Membership(decode::<Members>(data.as_ref())?.into_membership()?)
            }
            _ => return None,
        };
        entries.push(openraft::Entry { log_id, payload });
    }
    let is_valid = vote.committed
        && last.is_none_or(|last| last.leader_id <= vote.leader_id && last.index < u64::MAX);
    is_valid.then_some(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

/// Returns the answer to the next `count` requests of a call. `result` is that of the last one.
pub(crate) fn answer<C: TypeConfig>(count: u64, result: &StreamAppendResult<C>) -> Message {
    let answer = Message { message_type: ANSWER, commit: count, ..Message::default() };
    let details = match result {
        Ok(None) => return answer,
        Ok(Some(LogId { leader_id, index })) => {
            let (from, log_term) = (MemberId(leader_id.node_id), leader_id.term);
            return Message { from, log_term, index: index.saturating_add(1), ..answer };
        }
        Err(StreamAppendError::HigherVote(vote)) => details(*vote, None),
        Err(StreamAppendError::Conflict(log_id)) => {
            Details { log_id: Some((*log_id).into()), ..Details::default() }
        }
    };
    Message { reject: true, context: encode(&details), ..answer }
}

pub(crate) fn read_answer<C: TypeConfig>(answer: &Message) -> Option<(u64, StreamAppendResult<C>)> {
    if !answer.reject {
        return Some((answer.commit, Ok(log_id(answer.log_term, answer.from.0, answer.index))));
    }
    let Details { vote, log_id, .. } = read_details(answer)?;
    let error = match vote {
        Some(vote) => StreamAppendError::HigherVote(vote.into()),
        None => StreamAppendError::Conflict(log_id?.into()),
    };
    Some((answer.commit, Err(error)))
}
