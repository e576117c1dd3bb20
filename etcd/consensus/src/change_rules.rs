//! Decides what a committed change does to the members.
//!
//! Some rules depend on a setting or on the state, and both may differ after a restart. So for an
//! entry that the state machine has applied before, the members in the state decide.

use crate::conf_change::{ChangeError, CommittedChange};
use crate::membership::{ChangeKind, ChangeRefused, MemberChange, Members};
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire::raftpb::Entry;

/// The rules for changes of members that depend on the state. See [`StateMachine::change_rules`].
#[derive(Clone, Copy, Debug, Default)]
pub struct ChangeRules {
    /// A limit that replaces [`StartOptions::learners_max`](crate::StartOptions::learners_max).
    pub learners_max: Option<usize>,
    /// Whether the list of members forgets that a member is a learner when etcd changes its addresses.
    ///
    /// The member gets no vote by that, and it can never be promoted. etcd 3.4 has this fault.
    pub update_forgets_learner: bool,
}

/// Applies committed changes to a list of members.
pub(crate) struct ChangeApplier<'a, S> {
    pub(crate) machine: &'a S,
    /// The configured limit of learners.
    pub(crate) learners_max: usize,
    /// The state machine had the entries up to this index at the start.
    pub(crate) durable_index: u64,
}

impl<S: StateMachine> ChangeApplier<'_, S> {
    /// Applies an entry with a change of one member, without raft. A refused change has no effect.
    pub(crate) fn replay(&self, members: &mut Members, entry: &Entry) -> Result<(), ChangeError> {
        let mut changed = members.clone();
        let _ = self.apply(&mut changed, entry.index, &CommittedChange::read(entry)?);
        // Raft refuses a change that leaves no voter.
        if changed.iter().any(|(_, member)| !member.is_learner) {
            *members = changed;
        }
        Ok(())
    }

    /// Applies the change in the entry at `index`.
    pub(crate) fn apply(
        &self,
        members: &mut Members,
        index: u64,
        committed: &CommittedChange,
    ) -> Result<(), ChangeRefused> {
        let rules = self.machine.change_rules();
        let saved = (index <= self.durable_index).then(|| self.machine.saved_members()).flatten();
        let (kind, mut changed) = (committed.kind(), members.clone());
        let result = changed.apply(&committed.changes, kind);
        match (&committed.changes[..], kind, result) {
            ([MemberChange::AddLearner { id, urls }], ChangeKind::Simple, Ok(())) => {
                let has_room = |max| members.learners() < max;
                let is_admitted = match &saved {
                    Some(saved) => saved.has_had(*id) || rules.learners_max.is_some_and(has_room),
                    None => has_room(rules.learners_max.unwrap_or(self.learners_max)),
                };
                if !is_admitted {
                    members.turn_away(*id, urls.clone());
                    return Err(ChangeRefused::TooMany);
                }
            }
            // Before the restart, this id was refused as a learner and then added as a voter. The saved
            // members have the id, so the replay has wrongly added the learner. Make it the voter.
            ([MemberChange::AddVoter { id, .. }], _, Err(ChangeRefused::Exists(_)))
                if is_learner(members, *id) == Some(true)
                    && saved.is_some_and(|saved| is_learner(&saved, *id) == Some(false)) =>
            {
                changed.clear_learner(*id);
            }
            ([MemberChange::Update { id, .. }], _, Ok(()))
                if rules.update_forgets_learner && !committed.names_learner() =>
            {
                changed.clear_learner(*id);
            }
            _ => result?,
        }
        changed.set_addition(committed.addition());
        *members = changed;
        Ok(())
    }
}

fn is_learner(members: &Members, id: MemberId) -> Option<bool> {
    members.get(id).map(|member| member.is_learner)
}
