//! Whether this member leads, and how it hands the leadership over.

use super::handle::Member;
use crate::error::Error;
use raftwire::MemberId;
use raftwire_consensus::{Role, Status};
use std::cmp::Reverse;
use tokio::time::timeout;

/// Returns the term in which this member leads. An answer to a client also needs
/// [`confirm_term`].
///
/// The role alone is not enough. A member whose disk hangs does not notice that it was replaced.
/// So a member that has missed three ticks asks a quorum, which may take a whole request timeout.
pub(crate) async fn led_term(member: &Member) -> Result<u64, Error> {
    let term = member.server.node.with_status(led).ok_or(Error::NotLeader)?;
    if member.server.node.since_tick() > member.server.node.config().tick.saturating_mul(3) {
        confirm_term(member, term).await?;
    }
    Ok(term)
}

/// Asks a quorum whether this member still leads in `term`, and waits for all committed entries.
pub(crate) async fn confirm_term(member: &Member, term: u64) -> Result<(), Error> {
    member.read().await?;
    let is_same = member.server.node.with_status(led) == Some(term);
    is_same.then_some(()).ok_or(Error::NotLeader)
}

/// Returns the term in which the member believes that it leads.
pub(crate) fn led(status: &Status) -> Option<u64> {
    (status.role == Role::Leader).then_some(status.term)
}

/// Returns whether the member believes that it leads. That is enough for work that goes through the log.
pub(crate) fn leads(member: &Member) -> bool {
    member.server.node.with_status(led).is_some()
}

/// Returns whether the member knows a leader. It does not while its disk hangs.
pub(crate) fn has_leader(member: &Member) -> bool {
    member.server.node.with_status(|status| status.leader.is_some()) && !hangs(member)
}

/// Returns whether the member knows a leader, or one is being elected. No other member would then serve a client sooner.
pub(crate) fn expects_leader(member: &Member) -> bool {
    member.server.node.expects_leader() && !hangs(member)
}

/// Returns whether a disk hangs.
///
/// If only the disk of the database hangs, raft goes on. But watches get no events once the member stops applying.
fn hangs(member: &Member) -> bool {
    let node = &member.server.node;
    node.since_tick() >= node.config().election_timeout()
        || node.machine().stalled_for() > member.timeout
}

/// Lets another member lead, if this one does.
pub(crate) async fn hand_over(member: &Member) {
    let (node, status) = (&member.server.node, member.status());
    let others = status.voters.iter().map(|id| MemberId(*id));
    let mut others: Vec<_> = others.filter_map(|id| Some((node.connected_for(id)?, id))).collect();
    match member.damage.get() {
        // The member that has been connected for the longest time is the most reliable one.
        None => others.sort_by_key(|other| Reverse(*other)),
        // Two damaged members must not choose each other for ever.
        Some(_) => others = fastrand::choice(others).into_iter().collect(),
    }
    if status.role == Role::Leader && !others.is_empty() {
        hand_over_to(member, others.into_iter().map(|(_, id)| id).collect()).await;
    }
}

/// Hands over to the first of `candidates` that is up to date.
pub(crate) async fn hand_over_to(member: &Member, candidates: Vec<MemberId>) {
    let node = &member.server.node;
    node.hand_over(candidates);
    let replaced = node.wait_for(|status| status.leader.is_some_and(|id| id != member.id));
    // After this time, raft gives up too.
    let _ = timeout(node.config().election_timeout(), replaced).await;
}
