//! The follower's side of appends and heartbeats.

use super::types::RaftTypes;
use super::wire::V09;
use crate::group::limits::RequestKind;
use crate::group::local_node::LocalNode;
use crate::host::calls::Caller;
use crate::wire::append::{Outcome, Received};
use crate::wire::{STOPPED, failure};
use futures_util::FutureExt;
use openraft_09::Raft;
use openraft_09::raft::{AppendEntriesRequest, AppendEntriesResponse};
use raftwire::buf::Charge;
use raftwire::raftpb::{Message, MessageType};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// A request for the follower's task, with a permit and a charge. They limit the length and the bytes of the queue.
type Queued<C> = (Caller, Received<V09<C>>, OwnedSemaphorePermit, Option<Charge>);

/// Passes requests to a task. The task ends when this sender is dropped.
pub(crate) struct Follower<C: RaftTypes> {
    shared: Arc<Shared<C>>,
    queue: mpsc::UnboundedSender<Queued<C>>,
}

struct Shared<C: RaftTypes> {
    local: Arc<LocalNode<V09<C>>>,
    raft: Raft<C>,
    /// How many requests the task has not answered.
    unanswered: AtomicUsize,
}

impl<C: RaftTypes> Follower<C> {
    pub(crate) fn new(local: Arc<LocalNode<V09<C>>>, raft: Raft<C>) -> Self {
        let shared = Arc::new(Shared { local, raft, unanswered: AtomicUsize::new(0) });
        let (queue, queued) = mpsc::unbounded_channel();
        shared.local.host.runtime.spawn(shared.clone().answer_in_order(queued));
        Self { shared, queue }
    }

    /// Takes an append or a heartbeat. Appends reach raft in their order, and heartbeats do not wait for them.
    pub(crate) fn receive(&self, caller: Caller, mut message: Message) {
        let Shared { local, unanswered, .. } = &*self.shared;
        let is_heartbeat = message.message_type == MessageType::HEARTBEAT;
        let kind = if is_heartbeat { RequestKind::Heartbeat } else { RequestKind::Append };
        let charge = message.entries.take_charge();
        match local.read_append(caller.peer, message) {
            Ok(append) if is_heartbeat && unanswered.load(Relaxed) > 0 => {
                let shared = self.shared.clone();
                local.spawn(kind, caller, async move { shared.answer(caller, append).await });
            }
            Ok(append) => {
                let Some(permit) = local.take_permit(kind, caller) else { return };
                unanswered.fetch_add(1, Relaxed);
                if self.queue.send((caller, append, permit, charge)).is_err() {
                    local.answer(caller, failure("the node's runtime has stopped"));
                }
            }
            Err(refusal) => local.answer(caller, *refusal),
        }
    }
}

impl<C: RaftTypes> Shared<C> {
    async fn answer_in_order(self: Arc<Self>, mut queued: mpsc::UnboundedReceiver<Queued<C>>) {
        while let Some((caller, append, _permit, _charge)) = queued.recv().await {
            // A panic in the code of a user's type must not end the task for all later appends.
            if AssertUnwindSafe(self.answer(caller, append)).catch_unwind().await.is_err() {
                self.local.answer(caller, failure("the node panicked"));
            }
            self.unanswered.fetch_sub(1, Relaxed);
        }
    }

    async fn answer(&self, caller: Caller, append: Received<V09<C>>) {
        let (Self { local, raft, .. }, Received { vote, prev, entries, commit }) = (self, append);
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
            (Ok(other), _) => return local.answer(caller, failure(other)),
            (Err(_), _) => return local.answer(caller, failure(STOPPED)),
        };
        local.answer_append(caller, 1, &outcome);
    }
}
