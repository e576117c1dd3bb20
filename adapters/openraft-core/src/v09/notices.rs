//! Sends commit notices without making openraft wait for the answer.
//!
//! A commit notice is a request without entries that tells a follower the new commit index.
//!
//! openraft makes only one call to a node at a time. So a notice can [wait for the next append](NoticePacer) only if its call
//! returns success immediately. A task sends the notice if no append follows. With `Network::with_pipelined_notices`, the call
//! also returns early for a notice or heartbeat that is sent immediately. The next append then does not wait for that round trip.
//!
//! openraft counts an early success as an answer from the node, in its metric `millis_since_quorum_ack`. So the adapter returns
//! early only shortly after a real answer. An early success commits nothing, because it repeats the log id of that answer.
//! It confirms no read, because a linearizable read creates a new client, which has not received an answer yet.

use super::types::RaftTypes;
use super::wire::{V09, without_entries};
use crate::client::pace::{NOTICE_DELAY, NoticePacer};
use crate::client::target::Target;
use crate::group::local_node::LocalNode;
use crate::group::placement::Route;
use crate::mutex::lock;
use openraft_09::raft::AppendEntriesRequest;
use openraft_09::{LogId, Vote};
use raftwire::raftpb::{Message, MessageType};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// A notice waits only if a call that began within this time has succeeded. It is less with a short `heartbeat_interval`.
/// With pipelined notices, the limit is the whole `heartbeat_interval`. Applications shorten their leases by this time, so it must not grow.
const ANSWER_AGE_MAX: Duration = Duration::from_millis(2);

/// The notices to one node.
#[derive(Debug)]
pub(crate) struct Notices<C: RaftTypes> {
    is_pipelined: bool,
    pacer: NoticePacer,
    accepted: Option<Accepted<C>>,
    /// The state that is shared with the sending task. It is created when the first notice has to wait.
    waiting: Option<Arc<Mutex<Waiting>>>,
}

/// The last request that was sent, if the node has accepted it.
#[derive(Debug)]
struct Accepted<C: RaftTypes> {
    began: Instant,
    vote: Vote<C::NodeId>,
    last: Option<LogId<C::NodeId>>,
    /// The commit index of the request, or of a later notice.
    commit: Option<LogId<C::NodeId>>,
}

#[derive(Debug, Default)]
struct Waiting {
    notice: Option<(Message, Instant)>,
    has_task: bool,
    /// Whether a notice has come since the task last ran.
    is_busy: bool,
}

impl<C: RaftTypes> Notices<C> {
    pub(crate) fn new(is_pipelined: bool) -> Self {
        Self { is_pipelined, pacer: NoticePacer::default(), accepted: None, waiting: None }
    }

    /// Takes `request` if openraft need not wait for its answer. Otherwise the caller must send it.
    pub(crate) fn take(
        &mut self,
        target: &Target<V09<C>>,
        request: &AppendEntriesRequest<C>,
        now: Instant,
        within: Duration,
    ) -> bool {
        if !request.entries.is_empty() {
            self.pacer.append(now);
        } else if self.send(target, request, now, within).is_some() {
            return true;
        }
        self.accepted = None;
        self.discard_waiting();
        false
    }

    /// Records that the node has accepted all of `request`.
    pub(crate) fn accepted(&mut self, request: AppendEntriesRequest<C>, began: Instant) {
        let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: commit } = request;
        // A pipelined notice holds up no append, so a longer delay would gain little.
        if !entries.is_empty() && !self.is_pipelined {
            self.pacer.answered(began.elapsed());
        }
        let last = entries.last().map(|entry| entry.log_id.clone()).or(prev_log_id);
        self.accepted = Some(Accepted { began, vote, last, commit });
    }

    /// Sends a request without entries, now or soon. Returns `None` if the request needs a real answer.
    fn send(
        &mut self,
        target: &Target<V09<C>>,
        request: &AppendEntriesRequest<C>,
        now: Instant,
        within: Duration,
    ) -> Option<()> {
        let accepted = self.accepted.as_mut()?;
        let is_notice = request.leader_commit > accepted.commit;
        let due = if is_notice { self.pacer.notice(now) } else { None };
        let age_max = match due {
            _ if self.is_pipelined => within,
            Some(_) => ANSWER_AGE_MAX.min(within / 16),
            None => return None,
        };
        if (&request.vote, &request.prev_log_id) != (&accepted.vote, &accepted.last)
            || now - accepted.began > age_max
        {
            return None;
        }
        let local = &target.local;
        let notice = local.codec.append(MessageType::HEARTBEAT, without_entries(request)).ok()?;
        accepted.commit.clone_from(&request.leader_commit);
        let Some(due) = due else {
            local.send_and_forget(target.route(), notice.message);
            self.discard_waiting();
            return Some(());
        };
        let shared = self.waiting.get_or_insert_default();
        let mut waiting = lock(shared);
        (waiting.notice, waiting.is_busy) = (Some((notice.message, due)), true);
        if !std::mem::replace(&mut waiting.has_task, true) {
            local.host.runtime.spawn(send_late(local.clone(), target.route(), shared.clone()));
        }
        Some(())
    }

    /// Drops the waiting notice. Every later request carries the same or a higher commit index.
    fn discard_waiting(&self) {
        self.waiting.iter().for_each(|waiting| lock(waiting).notice = None);
    }
}

/// Sends each notice that no append has replaced in time. Ends once no more notices come.
async fn send_late<C: RaftTypes>(
    local: Arc<LocalNode<V09<C>>>,
    route: Route,
    waiting: Arc<Mutex<Waiting>>,
) {
    loop {
        let next = {
            let (mut waiting, now) = (lock(&waiting), Instant::now());
            if let Some((notice, _)) = waiting.notice.take_if(|(_, due)| *due <= now) {
                local.send_and_forget(route, notice);
            }
            let is_busy = std::mem::take(&mut waiting.is_busy);
            match &waiting.notice {
                Some((_, due)) => *due,
                None if is_busy => now + NOTICE_DELAY,
                None => {
                    waiting.has_task = false;
                    return;
                }
            }
        };
        sleep_until(next).await;
    }
}
