//! Passes the requests of clients to the log.
//!
//! A request waits for a leader, as in etcd. A follower may give a lost request to the next leader:
//!
//! | the request was lost | the next leader gets it | reason |
//! |---|---|---|
//! | in a handover | always | a sick leader hands over where etcd would keep the request |
//! | with a leader that has just fallen silent | if it fits into a small budget | a paused leader of etcd passes it on when it wakes up. But a burst may have caused the election |
//! | in any other way | never | this member may have been cut off, and not have heard its client leave. A repeat could undo a newer write |

use super::applier::Applier;
use super::budget::{Allowance, Permit};
use super::handle::Member;
use crate::error::Error;
use crate::mutex::lock;
use crate::state::{Outcome, Proposal, Reply, User};
use bytes::BytesMut;
use raftwire_consensus::{Loss, Node, ProposeError, ProposeOptions, Status};
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

/// The size from which a request waits in line.
const LARGE_BYTES: usize = 16 << 10;

/// How long to wait before a request is proposed again that was dropped twice.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// What happens to a request that is lost with its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnLoss {
    /// The next leader may get the request.
    Repeat,
    /// The request fails, as in etcd.
    Fail,
}

/// The budget that a lost request must fit into before it is repeated, and the size of that request.
#[derive(Clone, Copy)]
pub(super) struct Repeat<'a> {
    pub(super) budget: &'a Allowance,
    pub(super) bytes: usize,
}

impl<'a> Repeat<'a> {
    fn of(on_loss: OnLoss, budget: &'a Allowance, bytes: usize) -> Option<Self> {
        (on_loss == OnLoss::Repeat).then_some(Self { budget, bytes })
    }

    /// Returns the permit for the next attempt, or `None` if the request must fail.
    async fn admit(self, loss: Loss) -> Option<Permit> {
        let Self { budget, bytes } = self;
        match loss {
            Loss::Failure => None,
            Loss::Recent if bytes > budget.size as usize => None,
            Loss::Recent => budget.try_take(bytes),
            // Only a large request has a task of its own, in which it may wait for a permit.
            Loss::Handover if bytes < LARGE_BYTES => budget.try_take(0),
            Loss::Handover => budget.take(bytes).await,
        }
    }
}

/// Executes a request through the log.
///
/// Returns the index of its entry, and what the entry has done.
pub(crate) fn propose(
    member: &Member,
    user: Option<&User>,
    request: impl Into<Proposal>,
) -> impl Future<Output = Result<(u64, Reply), Error>> {
    propose_with(member, user, request.into(), OnLoss::Repeat)
}

/// Executes a request through the log, as [`propose`] does. `on_loss` says whether a second leader may get it.
pub(crate) async fn propose_with(
    member: &Member,
    user: Option<&User>,
    proposal: Proposal,
    on_loss: OnLoss,
) -> Result<(u64, Reply), Error> {
    let node = &member.node;
    let term = node.with_status(|status| status.term);
    let applied = match proposal.encoded_len() {
        bytes @ ..LARGE_BYTES => {
            let repeat = Repeat::of(on_loss, &member.budgets.repeated_bytes, bytes);
            let try_once = || attempt(node, user, proposal.clone(), on_loss);
            with_leader(node, deadline_in(member.timeout), repeat, try_once).await
        }
        bytes => submit_large(member, user.cloned(), proposal, bytes, on_loss).await,
    };
    let (index, outcome) =
        applied.map_err(|error| node.with_status(|now| explain(error, term, now)))?;
    Ok((index, outcome?))
}

/// Passes a request to the node, and waits until it is applied.
///
/// Its entry may name a user. With a `term`, it enters the log in that term or never.
/// Returns the index of the entry, and its result.
pub(crate) async fn submit(
    node: &Node<Applier>,
    user: Option<&User>,
    proposal: Proposal,
    term: Option<u64>,
) -> Result<(u64, Outcome), ProposeError> {
    // An operator must be able to change alarms and users while the log is overloaded.
    let (bytes, is_urgent) = (proposal.encoded_len(), matches!(proposal, Proposal::Control(_)));
    // `encode` takes the request, so that its memory is free during the wait.
    let encode = move |id, out: &mut BytesMut| proposal.encode_entry(id, user, out);
    let (index, outcome) =
        node.propose_with(ProposeOptions { is_urgent, term }, bytes, encode).await?;
    node.answered(index);
    Ok((index, outcome))
}

/// Submits a request once.
///
/// With [`OnLoss::Fail`], a request that still waits in this member when its leader is replaced times out too.
async fn attempt(
    node: &Node<Applier>,
    user: Option<&User>,
    proposal: Proposal,
    on_loss: OnLoss,
) -> Result<(u64, Outcome), ProposeError> {
    let term = (on_loss == OnLoss::Fail).then(|| node.with_status(|status| status.term));
    let is_over = |term| node.with_status(|now| has_new_leader(now, term));
    match submit(node, user, proposal, term).await {
        Err(ProposeError::Dropped) if term.is_some_and(is_over) => Err(ProposeError::Timeout),
        applied => applied,
    }
}

/// Executes a write that this member has decided on in `term`. The write enters the log in that term, or never.
///
/// In a later term, the reason for the write may have passed. Returns [`Error::NotLeader`] if no leader of `term` has
/// taken the write.
pub(crate) async fn decide(
    member: &Member,
    term: u64,
    user: Option<&User>,
    request: impl Into<Proposal>,
) -> Result<(), Error> {
    match member.in_time(submit(&member.node, user, request.into(), Some(term))).await? {
        Err(ProposeError::Dropped | ProposeError::Lost(_)) => Err(Error::NotLeader),
        applied => Ok(applied?.1.map(drop)?),
    }
}

/// Returns the error for a request that began in `term`. As in etcd, a timeout gets another error if the leader has changed.
pub(super) fn explain(error: ProposeError, term: u64, now: &Status) -> Error {
    match error {
        ProposeError::Timeout if has_new_leader(now, term) => Error::LeaderFailed,
        ProposeError::Dropped => Error::NeverProposed,
        error => error.into(),
    }
}

/// Returns whether the member knows the leader of a later term than `term`.
const fn has_new_leader(now: &Status, term: u64) -> bool {
    now.term != term && now.leader.is_some()
}

/// Submits a request as soon as the budget for large ones has room.
async fn submit_large(
    member: &Member,
    user: Option<User>,
    proposal: Proposal,
    bytes: usize,
    on_loss: OnLoss,
) -> Result<(u64, Outcome), ProposeError> {
    // Refuse an oversized request at once. Without a leader, it would otherwise wait until its deadline.
    let limit = member.node.config().request_bytes_max;
    if bytes > limit {
        return Err(ProposeError::TooLarge { bytes, limit });
    }
    let (node, room) = (member.node.clone(), member.budgets.large_bytes.clone());
    let (repeats, timeout) = (member.budgets.repeated_bytes.clone(), member.timeout);
    // A new task waits for the budget, for the same reason as in `Permits::run`.
    let mut task = JoinSet::new();
    task.spawn(async move {
        let applied_index = || node.with_status(|status| status.applied);
        let has_leader = || node.with_status(|status| status.leader.is_some());
        let waited = wait_in_line(room.take(bytes), timeout, applied_index).await;
        let (permit, deadline) =
            waited.map_err(|error| if has_leader() { error } else { ProposeError::Dropped })?;
        let term = node.with_status(|status| status.term);
        let permit = Mutex::new(permit);
        // A request may be lost with its link or its leader. Free its budget then, so that other requests need not wait for its timeout.
        let release = || *lock(&permit) = None;
        let try_once = || async {
            // Without a leader, do not submit the request. Little time may be left after the wait for the permit.
            // If raft refused the request only after the deadline, the client would get a timeout and not retry.
            if !has_leader() {
                return Err(ProposeError::Dropped);
            }
            let broken_link = node.broken_link();
            let mut applied = pin!(attempt(&node, user.as_ref(), proposal.clone(), on_loss));
            tokio::select! {
                biased;
                applied = &mut applied => return applied,
                () = broken_link => release(),
            }
            applied.await
        };
        let repeat = Repeat::of(on_loss, &repeats, bytes);
        let mut applied = pin!(with_leader(&node, deadline, repeat, try_once));
        tokio::select! {
            applied = &mut applied => return applied,
            () = node.wait_for(|status| status.term != term) => release(),
        }
        applied.await
    });
    task.join_next().await.and_then(Result::ok).unwrap_or(Err(ProposeError::Stopped))
}

/// Waits for the permit of a request, and returns its deadline too.
///
/// The time begins anew if the member has applied entries meanwhile. So a burst does not time out on a slow disk.
async fn wait_in_line<T>(
    permit: impl Future<Output = T>,
    timeout: Duration,
    applied_index: impl Fn() -> u64,
) -> Result<(T, Instant), ProposeError> {
    let (mut permit, mut deadline) = (pin!(permit), deadline_in(timeout));
    loop {
        let before = applied_index();
        let waited = timeout_at(deadline, &mut permit).await;
        let has_advanced = applied_index() != before;
        if has_advanced {
            deadline = deadline_in(timeout);
        }
        match waited {
            Ok(permit) => return Ok((permit, deadline)),
            Err(_) if has_advanced => {}
            Err(_) => return Err(ProposeError::Timeout),
        }
    }
}

pub(super) fn deadline_in(timeout: Duration) -> Instant {
    // Limit the timeout to 136 years, because the addition panics if it overflows.
    Instant::now() + timeout.min(Duration::from_secs(u32::MAX.into()))
}

/// Calls `propose` again as long as the request provably has no effect.
///
/// Raft drops it during an election or a handover. A lost request times out at once, unless `repeat` admits it.
/// At the deadline, the error is [`ProposeError::Dropped`] only if no attempt can still take effect.
pub(super) async fn with_leader<T, F>(
    node: &Node<Applier>,
    deadline: Instant,
    repeat: Option<Repeat<'_>>,
    propose: impl Fn() -> F,
) -> Result<T, ProposeError>
where
    F: Future<Output = Result<T, ProposeError>>,
{
    let (mut is_first, mut permit) = (true, None);
    loop {
        match timeout_at(deadline, propose()).await.map_err(|_| ProposeError::Timeout)? {
            Err(ProposeError::Dropped) => {}
            Err(ProposeError::Lost(loss)) => {
                drop(permit.take());
                let admitted =
                    timeout_at(deadline, repeat.ok_or(ProposeError::Timeout)?.admit(loss));
                permit = Some(admitted.await.ok().flatten().ok_or(ProposeError::Timeout)?);
            }
            answer => return answer,
        }
        // A loss is reported only when the next leader is ready. So the first retry needs no pause.
        let found = find_leader(node, !std::mem::take(&mut is_first));
        timeout_at(deadline, found).await.map_err(|_| ProposeError::Dropped)?;
    }
}

/// Waits until this member knows a leader to which it can send a proposal.
async fn find_leader(node: &Node<Applier>, pauses: bool) {
    if pauses {
        sleep(RETRY_PAUSE).await;
    }
    let may_be_cut_off = !node.expects_leader();
    node.wait_for(|status| status.leader.is_some()).await;
    if may_be_cut_off {
        // After a cut, the stream from the leader may work before the stream to it. Raft retries a lost read, but not a
        // lost proposal. So probe the link with a read, and propose even if that times out.
        let end = Instant::now() + node.config().election_timeout();
        let _ = timeout_at(end, node.read()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire::MemberId;

    #[test]
    fn only_a_timeout_under_a_new_leader_blames_the_old_one() {
        let status = |term, leader| Status { term, leader, ..Status::default() };
        let (timeout, leader) = (ProposeError::Timeout, Some(MemberId(1)));
        assert_eq!(explain(timeout, 4, &status(5, leader)), Error::LeaderFailed);
        assert_eq!(explain(timeout, 4, &status(4, leader)), Error::Timeout);
        assert_eq!(explain(timeout, 4, &status(5, None)), Error::Timeout);
        assert_eq!(explain(ProposeError::Stopped, 4, &status(5, leader)), Error::Stopped);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_stays_in_line_while_the_member_applies_entries() {
        // The permit comes after 30 s, and the member applies an entry each second until it stops.
        for (stop, deadline, waited) in [(100, Some(37), 30), (10, None, 21), (0, None, 7)] {
            let (begin, second) = (Instant::now(), Duration::from_secs(1));
            let applied_index = || begin.elapsed().as_secs().min(stop);
            let permit = wait_in_line(sleep(30 * second), 7 * second, applied_index).await;
            assert_eq!(permit.ok().map(|((), at)| (at - begin).as_secs()), deadline);
            assert_eq!(begin.elapsed().as_secs(), waited);
        }
    }
}
