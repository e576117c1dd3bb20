//! The notices of a commit that wait for the next append. [`Pace`] explains them.
//!
//! openraft makes no call while another one is open. So a notice can wait only if its call returns a success at once.
//! A task sends it if no append follows.
//!
//! openraft takes that success as an answer of the node, for its metric `millis_since_quorum_ack`. So a notice waits
//! only right after a real answer. A linearizable read makes a new client, which has had none.

use crate::appends::without_entries;
use crate::types::RaftTypes;
use crate::wire::Nine;
use openraft::raft::AppendEntriesRequest;
use openraft::{LogId, Vote};
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire_openraft_core::internal::{Link, NOTICE_DELAY, Pace, Target};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// A notice waits only if a call that began within this time has succeeded. It is less with a short `heartbeat_interval`.
const ANSWER_AGE_MAX: Duration = Duration::from_millis(2);

/// The notices to one node.
#[derive(Debug, Default)]
pub(crate) struct Notices<C: RaftTypes> {
    pace: Pace,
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
    /// Takes `request` if it is a notice that may wait. Otherwise the caller must send it.
    pub(crate) fn take(
        &mut self,
        target: &Target<Nine<C>>,
        request: &AppendEntriesRequest<C>,
        now: Instant,
        within: Duration,
    ) -> bool {
        if !request.entries.is_empty() {
            self.pace.append(now);
        } else if self.delay(target, request, now, within).is_some() {
            return true;
        }
        // The request has the commit index of the notice, or a later one.
        self.accepted = None;
        self.waiting.iter().for_each(|waiting| lock(waiting).notice = None);
        false
    }

    /// Records that the node has accepted all of `request`.
    pub(crate) fn accepted(&mut self, request: AppendEntriesRequest<C>, began: Instant) {
        let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit: commit } = request;
        let last = entries.last().map(|entry| entry.log_id.clone()).or(prev_log_id);
        self.accepted = Some(Accepted { began, vote, last, commit });
    }

    fn delay(
        &mut self,
        target: &Target<Nine<C>>,
        request: &AppendEntriesRequest<C>,
        now: Instant,
        within: Duration,
    ) -> Option<()> {
        let accepted = self.accepted.as_mut().filter(|it| request.leader_commit > it.commit)?;
        let due = self.pace.notice(now)?;
        if (&request.vote, &request.prev_log_id) != (&accepted.vote, &accepted.last)
            || now - accepted.began > ANSWER_AGE_MAX.min(within / 16)
        {
            return None;
        }
        let link = &target.link;
        let notice = link.codec.append(MessageType::HEARTBEAT, without_entries(request)).ok()?;
        accepted.commit.clone_from(&request.leader_commit);
        let shared = self.waiting.get_or_insert_default();
        let mut waiting = lock(shared);
        (waiting.notice, waiting.is_busy) = (Some((notice.message, due)), true);
        if !std::mem::replace(&mut waiting.has_task, true) {
            link.host.runtime.spawn(send_late(link.clone(), target.member, shared.clone()));
        }
        Some(())
    }
}

/// Sends each notice that no append has replaced in time. Ends once no more notices come.
async fn send_late<C: RaftTypes>(
    link: Arc<Link<Nine<C>>>,
    peer: MemberId,
    waiting: Arc<Mutex<Waiting>>,
) {
    loop {
        let next = {
            let (mut waiting, now) = (lock(&waiting), Instant::now());
            if let Some((notice, _)) = waiting.notice.take_if(|(_, due)| *due <= now) {
                link.tell(peer, notice);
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

fn lock(waiting: &Mutex<Waiting>) -> MutexGuard<'_, Waiting> {
    waiting.lock().unwrap_or_else(PoisonError::into_inner)
}
