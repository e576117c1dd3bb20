//! A member that is forced to be the only one.

use super::*;

fn force(config: &NodeConfig) -> NodeCore {
    let options = StartOptions { force_new_cluster: true, ..StartOptions::default() };
    let mut member = open_told(config, &options, Told::default()).unwrap();
    turns(&mut member);
    member
}

fn assert_leads_alone(member: &mut NodeCore) {
    campaign(member);
    assert_eq!(member.raft.role(), Role::Leader);
    assert_eq!(member.members.iter().map(|(id, _)| id).collect::<Vec<_>>(), ids(&[1]));
}

#[test]
fn a_voter_or_a_learner_keeps_its_whole_log() {
    for is_learner in [false, true] {
        let (home, mut member) = start_with(3, |config| {
            config.members[0].is_learner = is_learner;
            // Raft needs a voter in the first entry.
            config.join = is_learner;
        });
        let mut message = append(2, (3, 1), 9, 5);
        if is_learner {
            let changes = [
                MemberChange::AddVoter { id: MemberId(2), urls: urls(2) },
                MemberChange::AddVoter { id: MemberId(3), urls: urls(3) },
                MemberChange::AddLearner { id: MemberId(1), urls: urls(1) },
            ];
            let first = changes.iter().zip(1..).map(|(change, index)| Entry {
                index,
                term: 1,
                ..crate::conf_change::propose(0, change).unwrap()
            });
            message.entries = first.chain(message.entries.iter().cloned()).collect();
            (message.index, message.log_term) = (0, 0);
        }
        deliver(&mut member, message);
        member.close().unwrap();

        let member = force(&home.config);
        assert_eq!(member.raft.log().entry(9).unwrap().data, Some(put(9)));
        assert_eq!(member.raft.log().last().index, 11 + u64::from(is_learner));
        member.close().unwrap();
        assert_leads_alone(&mut open(&home.config));
        assert_leads_alone(&mut force(&home.config));
    }
}

#[test]
fn no_uncommitted_change_of_members_costs_a_write_or_the_start() {
    let change = |change| crate::conf_change::propose(0, &change).unwrap();
    let remove = |id| change(MemberChange::Remove { id: MemberId(id) });
    let joint =
        Entry { entry_type: raftwire::raftpb::EntryType::CONF_CHANGE_V2, ..Entry::default() };
    let tails = [
        vec![change(MemberChange::AddVoter { id: MemberId(4), urls: urls(4) })],
        vec![change(MemberChange::AddLearner { id: MemberId(4), urls: urls(4) })],
        vec![remove(2), remove(3)],
        vec![remove(1)],
        vec![remove(2), remove(1), remove(3)],
        vec![joint],
    ];
    for tail in tails {
        let mut message = append(2, (3, 1), 9, 4);
        for (entry, change) in message.entries.iter_mut().skip(2).zip(tail) {
            *entry = Entry { index: entry.index, term: entry.term, ..change };
        }
        let (home, member) = follower_after(message);
        member.close().unwrap();
        force(&home.config).close().unwrap();
        let mut member = open(&home.config);
        assert_leads_alone(&mut member);
        for index in [5, 9] {
            assert_eq!(member.raft.log().entry(index).unwrap().data, Some(put(index)));
        }
    }
}

#[test]
fn the_only_voter_keeps_entries_after_its_saved_commit_index() {
    let (home, mut member) = start_with(1, |_| {});
    assert_leads_alone(&mut member);
    propose(&mut member, put(7));
    let last = member.applied;
    let state = raftwire::raftpb::HardState { term: last.term, vote: MemberId(1), commit: 1 };
    member.wal.set_hard_state(state);
    member.close().unwrap();
    assert_eq!(force(&home.config).raft.log().entry(last.index).unwrap().data, Some(put(7)));
}
