//! The follower's side of appends and heartbeats.

use crate::types::RaftTypes;
use crate::wire::Nine;
use openraft::Raft;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use raftwire::raftpb::{Message, MessageType};
use raftwire_openraft_core::internal::{Caller, Link, Outcome, Place, Received, failure};
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::oneshot;

pub(crate) struct Follower<C: RaftTypes> {
    link: Arc<Link<Nine<C>>>,
    raft: Raft<C>,
    /// Ends once raft has answered the last append that arrived.
    last: Mutex<Option<oneshot::Receiver<()>>>,
}

impl<C: RaftTypes> Follower<C> {
    pub(crate) fn new(link: Arc<Link<Nine<C>>>, raft: Raft<C>) -> Arc<Self> {
        Arc::new(Self { link, raft, last: Mutex::default() })
    }

    /// Takes an append or a heartbeat. Appends reach raft in their order, and heartbeats do not wait for them.
    pub(crate) fn receive(self: &Arc<Self>, caller: Caller, message: Message) {
        let is_heartbeat = message.message_type == MessageType::HEARTBEAT;
        match self.link.read_append(caller.peer, message) {
            Ok(append) if is_heartbeat => {
                self.link.spawn(Place::Heartbeat, caller, self.clone().answer(caller, append));
            }
            Ok(append) => {
                let ((done, last), follower) = (oneshot::channel(), self.clone());
                let before = self.last.lock().unwrap_or_else(PoisonError::into_inner).replace(last);
                self.link.spawn(Place::Append, caller, async move {
                    if let Some(before) = before {
                        let _ = before.await;
                    }
                    follower.answer(caller, append).await;
                    drop(done);
                });
            }
            Err(refusal) => self.link.answer(caller, *refusal),
        }
    }

    async fn answer(self: Arc<Self>, caller: Caller, append: Received<Nine<C>>) {
        let (Self { link, raft, .. }, Received { vote, prev, entries, commit }) = (&*self, append);
        let last = entries.last().map(|entry| &entry.log_id).or(prev.as_ref()).cloned();
        let request = AppendEntriesRequest {
            vote,
            prev_log_id: prev.clone(),
            entries,
            leader_commit: commit,
        };
        let outcome = match (raft.append_entries(request).await, prev) {
            (Ok(AppendEntriesResponse::Success), _) => Outcome::Accepted(last),
            (Ok(AppendEntriesResponse::Conflict), Some(prev)) => Outcome::Conflict(prev),
            (Ok(AppendEntriesResponse::HigherVote(vote)), _) => Outcome::HigherVote(vote),
            (Ok(other), _) => return link.answer(caller, failure(other)),
            (Err(error), _) => return link.answer(caller, failure(error)),
        };
        link.answer_append(caller, 1, &outcome);
    }
}
