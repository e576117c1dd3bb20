//! Changes the members of the cluster.

use super::handle::Member;
use super::leadership::{confirm_term, led_term};
use super::propose::{Repeat, deadline_in, explain, with_leader};
use crate::error::Error;
use raftwire::MemberId;
use raftwire_consensus::{ChangeRefused, MemberChange, ProposeError};
use tokio::time::sleep;

/// Fails unless this member leads, and a learner has caught up. No other member knows that.
pub(crate) async fn check_promotion(member: &Member, id: MemberId) -> Result<(), Error> {
    confirm_term(member, led_term(member).await?).await?;
    let status = member.status();
    if status.voters.contains(&id.0) {
        return Err(Error::NotLearner);
    }
    if !status.learners.contains(&id.0) {
        return Err(Error::MemberNotFound);
    }
    let node = &member.node;
    let is_ready = || node.with_status(|status| status.ready_learners.contains(&id.0));
    if !is_ready() {
        // The status may lack the last answer of the learner until the next heartbeat.
        sleep(node.config().tick.saturating_mul(2)).await;
    }
    is_ready().then_some(()).ok_or(Error::LearnerBehind)
}

/// Changes the members through the log.
pub(crate) async fn change(member: &Member, change: MemberChange) -> Result<(), Error> {
    // In the log, a change of member 0 succeeds without effect.
    if let MemberChange::Remove { id } | MemberChange::Update { id, .. } = change
        && id.0 == 0
    {
        return Err(Error::MemberNotFound);
    }
    let node = &member.node;
    let term = node.with_status(|status| status.term);
    let moves_quorum =
        !matches!(change, MemberChange::AddLearner { .. } | MemberChange::Update { .. });
    let repeat = Some(Repeat { budget: &member.budgets.repeated_bytes, bytes: 0 });
    let changed = with_leader(node, deadline_in(member.timeout), repeat, || async {
        // The caller's check of the quorum has counted the old leader, which may be dead now.
        if moves_quorum && node.with_status(|status| status.term) != term {
            return Err(ProposeError::Timeout);
        }
        node.change(change.clone()).await
    });
    match (changed.await, &change) {
        (Err(ProposeError::Refused(ChangeRefused::TooMany)), MemberChange::AddLearner { .. }) => {
            Err(Error::TooManyLearners)
        }
        (changed, _) => changed.map_err(|error| node.with_status(|now| explain(error, term, now))),
    }
}
