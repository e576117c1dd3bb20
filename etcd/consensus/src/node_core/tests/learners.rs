//! The limit of learners, also across restarts.

use super::*;
use crate::ChangeRules;

fn start(dir: &Path, learners_max: usize, told: Told) -> NodeCore {
    let options = StartOptions { learners_max, ..Default::default() };
    let mut member = open_told(&config(1, 3, dir), &options, told).unwrap();
    turns(&mut member);
    member
}

/// Restarts a member whose state keeps the members.
fn restart(dir: &Path, member: NodeCore, learners_max: usize) -> NodeCore {
    let members = Some(member.members.clone());
    member.machine().commit().unwrap();
    member.close().unwrap();
    start(dir, learners_max, Told { members, ..Told::default() })
}

/// Delivers a change that the leader, member 2, has committed. Returns whether `member` accepts it.
fn commit(member: &mut NodeCore, change: &MemberChange) -> Result<(), ChangeRefused> {
    let last = member.raft.log().last();
    let index = last.index + 1;
    let entry = Entry { index, term: 2, ..crate::conf_change::propose(7, change).unwrap() };
    let append = append(2, (last.index, last.term), last.index, index);
    deliver(member, Message { entries: vec![entry].into(), ..append });
    member.take_updates().changed.pop().unwrap().1
}

fn learner(id: u64) -> MemberChange {
    MemberChange::AddLearner { id: MemberId(id), urls: urls(id) }
}

#[track_caller]
fn assert_roles(member: &NodeCore, voters: &[u64], learners: &[u64]) {
    let state = member.raft.conf_state();
    assert_eq!((&state.voters, &state.learners), (&ids(voters), &ids(learners)));
    assert_eq!(member.members.iter().count(), voters.len() + learners.len());
}

#[test]
fn a_new_limit_changes_no_old_result() {
    let dir = TempDir::new().unwrap();
    let mut member = start(dir.path(), 2, Told::default());
    let results = [4, 5, 6].map(|id| commit(&mut member, &learner(id)));
    assert_eq!(results, [Ok(()), Ok(()), Err(ChangeRefused::TooMany)]);
    for learners_max in [0, 1, 9] {
        member = restart(dir.path(), member, learners_max);
        assert_roles(&member, &[1, 2, 3], &[4, 5]);
    }
    assert_eq!(commit(&mut member, &learner(7)), Ok(()));
}

#[test]
fn a_refused_learner_may_become_a_voter() {
    let id = MemberId(5);
    for change in [MemberChange::Promote { id }, MemberChange::AddVoter { id, urls: urls(5) }] {
        let dir = TempDir::new().unwrap();
        let mut member = start(dir.path(), 1, Told::default());
        let results = [learner(4), learner(5), change].map(|it| commit(&mut member, &it));
        assert_eq!(results, [Ok(()), Err(ChangeRefused::TooMany), Ok(())]);
        assert_roles(&member, &[1, 2, 3, 5], &[4]);
        assert_roles(&restart(dir.path(), member, 1), &[1, 2, 3, 5], &[4]);
    }
}

#[test]
fn an_update_may_make_the_list_forget_a_learner() {
    let dir = TempDir::new().unwrap();
    let rules = ChangeRules { learners_max: Some(1), update_forgets_learner: true };
    let mut member = start(dir.path(), 9, Told { rules, ..Told::default() });
    let id = MemberId(4);
    let update = MemberChange::Update { id, urls: urls(9) };
    let changes = [learner(4), update, MemberChange::Promote { id }, learner(5), learner(6)];
    let (not_learner, too_many) = (ChangeRefused::NotLearner(id), ChangeRefused::TooMany);
    let results = changes.map(|it| commit(&mut member, &it));
    assert_eq!(results, [Ok(()), Ok(()), Err(not_learner), Ok(()), Err(too_many)]);
    assert_roles(&member, &[1, 2, 3], &[4, 5]);
}
