//! The leader's side of appends and heartbeats.

use crate::types::RaftTypes;
use crate::wire::Nine;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use raftwire::raftpb::MessageType;
use raftwire_openraft_core::internal::{Append, Codec, Encoded, Fault, Outcome, Target};
use std::time::Duration;

/// Sends as many entries as fit into one message. openraft sends the rest after a partial success.
pub(crate) async fn append<C: RaftTypes>(
    target: &Target<Nine<C>>,
    request: AppendEntriesRequest<C>,
    within: Duration,
) -> Result<AppendEntriesResponse<C::NodeId>, Fault<C::NodeId>> {
    let AppendEntriesRequest { vote, prev_log_id: prev, entries, leader_commit: commit } = request;
    // Heartbeats take another stream than entries.
    let message_type = if entries.is_empty() { MessageType::HEARTBEAT } else { MessageType::APP };
    let append =
        Append { vote: &vote, prev: prev.as_ref(), entries: &entries, commit: commit.as_ref() };
    let encoded = target.link.codec.append(message_type, append);
    let Encoded { message, count, .. } = encoded.map_err(|error| target.unreachable(error))?;
    let last = entries.iter().take(count).next_back().map(|entry| &entry.log_id);
    let (last, is_all) = (last.or(prev.as_ref()).cloned(), count == entries.len());
    drop(entries);
    // openraft panics at an answer that does not fit its request.
    match target.call(Ok(message), within, Codec::read_append_answer).await?.1 {
        Outcome::Accepted(acked) if acked == last && is_all => Ok(AppendEntriesResponse::Success),
        Outcome::Accepted(acked) if acked == last => {
            Ok(AppendEntriesResponse::PartialSuccess(last))
        }
        Outcome::Conflict(log_id) if Some(&log_id) == prev.as_ref() => {
            Ok(AppendEntriesResponse::Conflict)
        }
        Outcome::HigherVote(other) if other.leader_id > vote.leader_id => {
            Ok(AppendEntriesResponse::HigherVote(other))
        }
        _ => Err(target.broken("the answer does not fit the request")),
    }
}
