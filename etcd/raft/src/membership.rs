//! The members of the group, their roles, and how these change.
//!
//! A change with several voters is joint: until it ends, every decision needs a majority of the old
//! voters (`voters_outgoing`) and one of the new (`voters`). See section 4.3 of Diego Ongaro's thesis.

use crate::error::ConfChangeError;
use crate::progress::Progress;
use crate::quorum::{VoteResult, majority_index, vote_result};
use crate::raft::{NO_MEMBER, Raft, Role, conf_change};
use raftwire::MemberId;
use raftwire::raftpb::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, ConfState, Entry,
};
use tracing::info;

/// How many members a configuration may list, and how many of them a change may name.
///
/// Some steps take quadratic time, so a message with many members could block a member for long.
pub(crate) const MEMBERS_MAX: usize = 1024;

/// The configuration of the group, and the progress of each member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Membership {
    /// All lists are sorted.
    conf: ConfState,
    /// One for each member, ordered by id.
    members: Vec<Progress>,
}

impl Membership {
    /// Creates the members of a stored configuration. `last` is the last index of this member's log.
    pub(crate) fn new(mut conf: ConfState, last: u64) -> Result<Self, ConfChangeError> {
        let ConfState { voters, learners, voters_outgoing, learners_next, auto_leave } = &mut conf;
        let lists = [&*voters, &*learners, &*voters_outgoing, &*learners_next];
        if lists.iter().map(|ids| ids.len()).sum::<usize>() > MEMBERS_MAX {
            return Err(ConfChangeError::TooMany);
        }
        for ids in [&mut *voters, &mut *learners, &mut *voters_outgoing, &mut *learners_next] {
            ids.sort_unstable();
            let twice = ids.windows(2).find(|pair| pair[0] == pair[1]).map(|pair| pair[0]);
            if let Some(id) = twice.or_else(|| ids.first().copied().filter(|id| id.0 == 0)) {
                return Err(ConfChangeError::Member(id));
            }
        }
        let has_vote = |id: &MemberId| voters.contains(id) || voters_outgoing.contains(id);
        let is_staged = |id: &MemberId| voters_outgoing.contains(id) && !voters.contains(id);
        let wrong = learners.iter().find(|id| has_vote(id) || learners_next.contains(id));
        if let Some(id) = wrong.or_else(|| learners_next.iter().find(|id| !is_staged(id))) {
            return Err(ConfChangeError::Member(*id));
        }
        if *auto_leave && voters_outgoing.is_empty() {
            return Err(ConfChangeError::NotJoint);
        }
        if voters.is_empty() && !(learners.is_empty() && voters_outgoing.is_empty()) {
            return Err(ConfChangeError::NoVoter);
        }
        let voting = voters.iter().chain(&*voters_outgoing).map(|id| (*id, false));
        let mut roles: Vec<_> = voting.chain(learners.iter().map(|id| (*id, true))).collect();
        roles.sort_unstable();
        roles.dedup();
        let members = roles.into_iter().map(|(id, is_learner)| Progress::new(id, is_learner, last));
        Ok(Self { members: members.collect(), conf })
    }

    pub(crate) fn conf(&self) -> &ConfState {
        &self.conf
    }

    pub(crate) fn members(&self) -> &[Progress] {
        &self.members
    }

    pub(crate) fn members_mut(&mut self) -> &mut [Progress] {
        &mut self.members
    }

    /// Returns the position of a member in [`members`](Self::members).
    pub(crate) fn position(&self, id: MemberId) -> Option<usize> {
        self.members.binary_search_by_key(&id, |member| member.id).ok()
    }

    pub(crate) fn member(&self, id: MemberId) -> Option<&Progress> {
        self.members.get(self.position(id)?)
    }

    pub(crate) fn is_joint(&self) -> bool {
        !self.conf.voters_outgoing.is_empty()
    }

    pub(crate) fn is_voter(&self, id: MemberId) -> bool {
        self.conf.voters.contains(&id) || self.conf.voters_outgoing.contains(&id)
    }

    /// Returns the highest index that a quorum has acknowledged.
    pub(crate) fn quorum_index(&self, acked: impl Fn(MemberId) -> u64) -> u64 {
        majority_index(&self.conf.voters, &acked)
            .min(majority_index(&self.conf.voters_outgoing, &acked))
    }

    pub(crate) fn vote_result(&self, vote: impl Fn(MemberId) -> Option<bool>) -> VoteResult {
        vote_result(&self.conf.voters, &vote).min(vote_result(&self.conf.voters_outgoing, &vote))
    }

    /// Returns the members after a change.
    fn changed(&self, change: &ConfChangeV2, last: u64) -> Result<Self, ConfChangeError> {
        let ConfChangeV2 { transition, changes, .. } = change;
        if changes.len() + self.members.len() > MEMBERS_MAX {
            return Err(ConfChangeError::TooMany);
        }
        match *transition {
            ConfChangeTransition::AUTO if changes.is_empty() => self.leave_joint(),
            ConfChangeTransition::AUTO if changes.len() == 1 => self.simple(changes, last),
            ConfChangeTransition::AUTO | ConfChangeTransition::JOINT_IMPLICIT => {
                self.enter_joint(true, changes, last)
            }
            ConfChangeTransition::JOINT_EXPLICIT => self.enter_joint(false, changes, last),
            unknown => Err(ConfChangeError::Type(unknown.0)),
        }
    }

    /// Changes at most one voter.
    fn simple(&self, changes: &[ConfChangeSingle], last: u64) -> Result<Self, ConfChangeError> {
        if self.is_joint() {
            return Err(ConfChangeError::Joint);
        }
        let mut next = self.clone();
        next.apply(changes, last)?;
        let (before, after) = (&self.conf.voters, &next.conf.voters);
        let added = after.iter().filter(|id| !before.contains(id)).count();
        let removed = before.iter().filter(|id| !after.contains(id)).count();
        if added + removed > 1 {
            return Err(ConfChangeError::SeveralVoters);
        }
        Ok(next)
    }

    fn enter_joint(
        &self,
        auto_leave: bool,
        changes: &[ConfChangeSingle],
        last: u64,
    ) -> Result<Self, ConfChangeError> {
        if self.is_joint() {
            return Err(ConfChangeError::Joint);
        }
        if self.conf.voters.is_empty() {
            return Err(ConfChangeError::NoVoter);
        }
        let mut next = self.clone();
        next.conf.voters_outgoing.clone_from(&self.conf.voters);
        next.apply(changes, last)?;
        next.conf.auto_leave = auto_leave;
        Ok(next)
    }

    fn leave_joint(&self) -> Result<Self, ConfChangeError> {
        if !self.is_joint() {
            return Err(ConfChangeError::NotJoint);
        }
        let Self { conf, mut members } = self.clone();
        let ConfState { voters, mut learners, learners_next, .. } = conf;
        learners.extend(&learners_next);
        learners.sort_unstable();
        for member in &mut members {
            member.is_learner |= learners_next.contains(&member.id);
        }
        members.retain(|member| voters.contains(&member.id) || learners.contains(&member.id));
        Ok(Self { conf: ConfState { voters, learners, ..ConfState::default() }, members })
    }

    fn apply(&mut self, changes: &[ConfChangeSingle], last: u64) -> Result<(), ConfChangeError> {
        // etcd sets the id to 0 if it refuses a committed change.
        for change in changes.iter().filter(|change| change.node_id.0 != 0) {
            let id = change.node_id;
            match change.change_type {
                ConfChangeType::ADD_NODE => self.make_voter(id, last),
                ConfChangeType::ADD_LEARNER_NODE => self.make_learner(id, last),
                ConfChangeType::REMOVE_NODE => self.remove(id),
                ConfChangeType::UPDATE_NODE => {}
                unknown => return Err(ConfChangeError::Type(unknown.0)),
            }
        }
        if self.conf.voters.is_empty() {
            return Err(ConfChangeError::NoVoter);
        }
        Ok(())
    }

    fn make_voter(&mut self, id: MemberId, last: u64) {
        remove_id(&mut self.conf.learners, id);
        remove_id(&mut self.conf.learners_next, id);
        add_id(&mut self.conf.voters, id);
        self.member_or_new(id, false, last).is_learner = false;
    }

    fn make_learner(&mut self, id: MemberId, last: u64) {
        if self.member(id).is_some_and(|member| member.is_learner) {
            return;
        }
        remove_id(&mut self.conf.voters, id);
        // A member that still votes in the old configuration becomes a learner when the joint change
        // ends.
        let is_staged = self.conf.voters_outgoing.contains(&id);
        add_id(if is_staged { &mut self.conf.learners_next } else { &mut self.conf.learners }, id);
        self.member_or_new(id, !is_staged, last).is_learner = !is_staged;
    }

    fn remove(&mut self, id: MemberId) {
        remove_id(&mut self.conf.voters, id);
        remove_id(&mut self.conf.learners, id);
        remove_id(&mut self.conf.learners_next, id);
        if !self.conf.voters_outgoing.contains(&id) {
            self.members.retain(|member| member.id != id);
        }
    }

    fn member_or_new(&mut self, id: MemberId, is_learner: bool, last: u64) -> &mut Progress {
        let position = match self.members.binary_search_by_key(&id, |member| member.id) {
            Ok(position) => position,
            Err(position) => {
                self.members.insert(position, Progress::new(id, is_learner, last));
                position
            }
        };
        &mut self.members[position]
    }
}

fn add_id(ids: &mut Vec<MemberId>, id: MemberId) {
    if let Err(position) = ids.binary_search(&id) {
        ids.insert(position, id);
    }
}

fn remove_id(ids: &mut Vec<MemberId>, id: MemberId) {
    ids.retain(|other| *other != id);
}

impl Raft {
    /// Returns the current configuration. All lists are sorted.
    #[must_use]
    pub fn conf_state(&self) -> &ConfState {
        self.membership.conf()
    }

    /// Returns what this member knows of each member, ordered by id. Only a leader keeps it up to
    /// date.
    #[must_use]
    pub fn members(&self) -> &[Progress] {
        self.membership.members()
    }

    /// Applies a committed entry with a membership change. Other entries have no effect.
    ///
    /// Call this before [`applied`](Self::applied) of that entry. All members must apply the same
    /// changes. To refuse a change on all members, do not call this.
    ///
    /// # Errors
    ///
    /// The change is impossible, and has no effect. Other members refuse it too.
    pub fn apply_conf_change(&mut self, entry: &Entry) -> Result<(), ConfChangeError> {
        // A snapshot may have replaced the configuration meanwhile.
        let is_old = entry.index <= self.log.applied || self.snapshots.received.is_some();
        let Some(change) = conf_change(entry)?.filter(|_| !is_old) else { return Ok(()) };
        self.membership = self.membership.changed(&change, self.log.last().index)?;
        let conf = self.membership.conf();
        info!(voters = ?conf.voters, learners = ?conf.learners, "the configuration has changed");
        self.adopt_membership();
        Ok(())
    }

    /// Returns whether a membership change may be in the log that is not applied.
    #[must_use]
    pub fn has_pending_conf_change(&self) -> bool {
        self.pending_conf_index > self.log.applied
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        self.membership.conf().voters == [self.id()] && !self.membership.is_joint()
    }

    fn adopt_membership(&mut self) {
        if self.role != Role::Leader {
            return;
        }
        let is_voter = self.membership.member(self.id()).is_some_and(|own| !own.is_learner);
        if !is_voter {
            if self.config.step_down_on_removal {
                self.become_follower(self.term, NO_MEMBER);
            }
            return;
        }
        // A smaller quorum may have committed more entries.
        if self.advance_commit() {
            self.broadcast_append();
        } else {
            // Do not let new members wait for the next heartbeat.
            self.each_peer(|raft, peer| {
                raft.send_entries(peer);
            });
        }
        if self.transferee != NO_MEMBER && !self.membership.is_voter(self.transferee) {
            self.transferee = NO_MEMBER;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftwire_testkit::raft_script::{commands, scripts};

    fn change(text: &str) -> ConfChangeSingle {
        let (letter, id) = text.split_at(1);
        let change_type = match letter {
            "v" => ConfChangeType::ADD_NODE,
            "l" => ConfChangeType::ADD_LEARNER_NODE,
            "r" => ConfChangeType::REMOVE_NODE,
            _ => ConfChangeType::UPDATE_NODE,
        };
        ConfChangeSingle { change_type, node_id: id.parse().unwrap() }
    }

    fn changes(text: &str) -> Vec<ConfChangeSingle> {
        text.split_whitespace().map(change).collect()
    }

    fn describe(membership: &Membership) -> String {
        let list = |ids: &[MemberId]| {
            let ids: Vec<_> = ids.iter().map(ToString::to_string).collect();
            format!("({})", ids.join(" "))
        };
        let ConfState { voters, learners, voters_outgoing, learners_next, auto_leave } =
            membership.conf();
        let mut text = format!("voters={}", list(voters));
        for (title, ids) in
            [("&&", voters_outgoing), (" learners=", learners), (" learners_next=", learners_next)]
        {
            if !ids.is_empty() {
                text += title;
                text += &list(ids);
            }
        }
        text += if *auto_leave { " autoleave" } else { "" };
        for member in membership.members() {
            let learner = if member.is_learner { " learner" } else { "" };
            let (id, state, matched, next) = (member.id, member.state, member.matched, member.next);
            text += &format!("\n{id}: State{state:?} match={matched} next={next}{learner}");
        }
        text
    }

    #[test]
    #[ignore = "needs the folder RAFT_MODULE"]
    fn agrees_with_the_scripts_of_gos_raft() {
        for path in scripts("confchange/testdata") {
            let mut membership = Membership::default();
            for (last, command) in (0..).zip(commands(&path)) {
                let changes = changes(&command.input);
                let auto_leave = command.values("autoleave").iter().any(|value| value == "true");
                let changed = match &command.name[..] {
                    "simple" => membership.simple(&changes, last),
                    "enter-joint" => membership.enter_joint(auto_leave, &changes, last),
                    _ => membership.leave_joint(),
                };
                let text = match changed {
                    Ok(changed) => {
                        membership = changed;
                        describe(&membership)
                    }
                    Err(ConfChangeError::Joint) if command.name == "simple" => {
                        "can't apply simple config change in joint config".to_owned()
                    }
                    Err(ConfChangeError::Joint) => "config is already joint".to_owned(),
                    Err(ConfChangeError::NotJoint) => "can't leave a non-joint config".to_owned(),
                    Err(ConfChangeError::NoVoter)
                        if membership.conf.voters.is_empty() && command.name == "enter-joint" =>
                    {
                        "can't make a zero-voter config joint".to_owned()
                    }
                    Err(ConfChangeError::NoVoter) => "removed all voters".to_owned(),
                    Err(ConfChangeError::SeveralVoters) => {
                        "more than one voter changed without entering joint config".to_owned()
                    }
                    Err(other) => other.to_string(),
                };
                assert_eq!(text, command.expected, "{}", command.at);
            }
        }
    }

    #[test]
    fn a_demoted_voter_becomes_a_learner_when_the_joint_change_ends() {
        let voters = (1..=3).map(MemberId).collect();
        let before = Membership::new(ConfState { voters, ..ConfState::default() }, 9).unwrap();
        let joint = before.enter_joint(false, &changes("r1 l3 v4"), 9).unwrap();
        assert!(describe(&joint).starts_with("voters=(2 4)&&(1 2 3) learners_next=(3)\n1: "));
        // A restarted member gets the same members from its snapshot.
        assert_eq!(Membership::new(joint.conf().clone(), 9).unwrap().conf(), joint.conf());
        let after = joint.leave_joint().unwrap();
        assert!(describe(&after).starts_with("voters=(2 4) learners=(3)\n2: "));
        assert_eq!(joint.simple(&changes("v5"), 9).unwrap_err(), ConfChangeError::Joint);
    }

    #[test]
    fn refuses_stored_configurations_with_contradictions() {
        let ids = |ids: &[u64]| ids.iter().copied().map(MemberId).collect();
        for (voters, learners, voters_outgoing, learners_next) in [
            (&[][..], &[1][..], &[][..], &[][..]),
            (&[1, 1], &[], &[], &[]),
            (&[1, 2], &[2], &[], &[]),
            (&[1, 0], &[], &[], &[]),
            (&[1], &[2], &[2], &[]),
            (&[1], &[], &[2], &[3]),
            (&[1, 2], &[], &[2], &[2]),
        ] {
            let (voters, learners) = (ids(voters), ids(learners));
            let (voters_outgoing, learners_next) = (ids(voters_outgoing), ids(learners_next));
            let auto_leave = false;
            let conf = ConfState { voters, learners, voters_outgoing, learners_next, auto_leave };
            assert!(Membership::new(conf.clone(), 1).is_err(), "{conf:?}");
        }
        let conf = ConfState { voters: ids(&[1]), auto_leave: true, ..ConfState::default() };
        assert_eq!(Membership::new(conf, 1).unwrap_err(), ConfChangeError::NotJoint);
    }
}
