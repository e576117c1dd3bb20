//! The follower's side of appends and heartbeats.

use crate::types::RaftTypes;
use crate::wire::Nine;
use futures_util::FutureExt;
use openraft::Raft;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse};
use raftwire::buf::Charge;
use raftwire::raftpb::{Message, MessageType};
use raftwire_openraft_core::internal::{Caller, Link, Outcome, Place, Received, STOPPED, failure};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::sync::{OwnedSemaphorePermit, mpsc};

/// A request for the follower's task, with a permit and a charge. They limit the length and the bytes of the queue.
type Queued<C> = (Caller, Received<Nine<C>>, OwnedSemaphorePermit, Option<Charge>);

/// Passes requests to a task. The task ends when this sender is dropped.
pub(crate) struct Follower<C: RaftTypes> {
    shared: Arc<Shared<C>>,
    queue: mpsc::UnboundedSender<Queued<C>>,
}

struct Shared<C: RaftTypes> {
    link: Arc<Link<Nine<C>>>,
    raft: Raft<C>,
    /// How many requests the task has not answered.
    unanswered: AtomicUsize,
}

impl<C: RaftTypes> Follower<C> {
    pub(crate) fn new(link: Arc<Link<Nine<C>>>, raft: Raft<C>) -> Self {
        let shared = Arc::new(Shared { link, raft, unanswered: AtomicUsize::new(0) });
        let (queue, queued) = mpsc::unbounded_channel();
        shared.link.host.runtime.spawn(shared.clone().answer_in_order(queued));
        Self { shared, queue }
    }

    /// Takes an append or a heartbeat. Appends reach raft in their order, and heartbeats do not wait for them.
    pub(crate) fn receive(&self, caller: Caller, mut message: Message) {
        let Shared { link, unanswered, .. } = &*self.shared;
        let is_heartbeat = message.message_type == MessageType::HEARTBEAT;
        let place = if is_heartbeat { Place::Heartbeat } else { Place::Append };
        let charge = message.entries.take_charge();
        match link.read_append(caller.peer, message) {
            Ok(append) if is_heartbeat && unanswered.load(Relaxed) > 0 => {
                let shared = self.shared.clone();
                link.spawn(place, caller, async move { shared.answer(caller, append).await });
            }
            Ok(append) => {
                let Some(place) = link.take_place(place, caller) else { return };
                unanswered.fetch_add(1, Relaxed);
                if self.queue.send((caller, append, place, charge)).is_err() {
                    link.answer(caller, failure("the node's runtime has stopped"));
                }
            }
            Err(refusal) => link.answer(caller, *refusal),
        }
    }
}

impl<C: RaftTypes> Shared<C> {
    async fn answer_in_order(self: Arc<Self>, mut queued: mpsc::UnboundedReceiver<Queued<C>>) {
        while let Some((caller, append, _place, _charge)) = queued.recv().await {
            // A panic in the code of a user's type must not end the task for all later appends.
            if AssertUnwindSafe(self.answer(caller, append)).catch_unwind().await.is_err() {
                self.link.answer(caller, failure("the node panicked"));
            }
            self.unanswered.fetch_sub(1, Relaxed);
        }
    }

    async fn answer(&self, caller: Caller, append: Received<Nine<C>>) {
        let (Self { link, raft, .. }, Received { vote, prev, entries, commit }) = (self, append);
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
            (Err(_), _) => return link.answer(caller, failure(STOPPED)),
        };
        link.answer_append(caller, 1, &outcome);
    }
}
