//! Whether this member leads.

use super::handle::Member;
use crate::error::Error;
use raftwire_consensus::{Role, Status};

/// Returns the term in which this member leads. An answer to a client also needs
/// [`confirm_term`].
///
/// The role alone is not enough. A member whose disk hangs does not notice that it was replaced.
/// So a member that has missed three ticks waits until it trusts its quorum, which may take a whole request timeout.
/// The only voter does not wait, because nobody can replace it.
pub(crate) async fn led_term(member: &Member) -> Result<u64, Error> {
    let term = member.node.with_status(led).ok_or(Error::NotLeader)?;
    if member.misses_ticks() && !is_trusted(member, term) {
        ask_quorum(member, term).await?;
    }
    Ok(term)
}

/// Returns whether the leader of `term` may answer from its memory, because no other member can have replaced it.
pub(crate) fn is_trusted(member: &Member, term: u64) -> bool {
    let node = &member.node;
    // The only voter needs no heartbeats for that, so its log may hang.
    let is_alone = |it: &Status| it.voters == [member.id.0] && it.voters_outgoing.is_empty();
    node.is_trusted(term) || node.with_status(|it| led(it) == Some(term) && is_alone(it))
}

/// Waits until this member trusts its quorum in `term` again. It waits for no entry.
pub(crate) async fn ask_quorum(member: &Member, term: u64) -> Result<(), Error> {
    tokio::select! {
        biased;
        () = member.node.until_trusted(term) => Ok(()),
        // The read sends heartbeats at once. It fails when the term ends or when its timeout passes.
        confirmed = confirm_term(member, term) => confirmed,
    }
}

/// Asks a quorum whether this member still leads in `term`, and waits for all committed entries.
pub(crate) async fn confirm_term(member: &Member, term: u64) -> Result<(), Error> {
    member.read().await?;
    let is_same = member.node.with_status(led) == Some(term);
    is_same.then_some(()).ok_or(Error::NotLeader)
}

/// Returns the term in which the member believes that it leads.
pub(crate) fn led(status: &Status) -> Option<u64> {
    (status.role == Role::Leader).then_some(status.term)
}

/// Returns the term in which the member believes that it leads.
///
/// A write that is bound to this term needs no confirmation, because it is dropped in any other term.
pub(crate) fn unconfirmed_term(member: &Member) -> Option<u64> {
    member.node.with_status(led)
}

/// Returns whether the member believes that it leads.
pub(crate) fn leads(member: &Member) -> bool {
    unconfirmed_term(member).is_some()
}

/// Returns whether the member knows a leader. A follower whose disk hangs keeps its leader, and forwards renewals to it.
pub(crate) fn has_leader(member: &Member) -> bool {
    member.node.with_status(|status| status.leader.is_some()) && !member.is_replaced()
}
