//! A member that is forced to be the only one.

use super::*;

fn force(config: &NodeConfig) -> Member {
    let options = StartOptions { force_new_cluster: true, ..StartOptions::default() };
    let mut member = open_told(config, &options, Told::default()).unwrap();
    turns(&mut member);
    member
}

fn assert_leads_alone(member: &mut Member) {
    campaign(member);
    assert_eq!(member.raft.role(), Role::Leader);
    assert_eq!(member.members.iter().map(|(id, _)| id).collect::<Vec<_>>(), ids(&[1]));
}

#[test]
fn a_voter_or_a_learner_keeps_what_is_committed() {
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
        assert_eq!(member.raft.log().entry(5).unwrap().data, Some(put(5)));
        assert_eq!(member.raft.log().last().index, 7 + u64::from(is_learner));
        member.close().unwrap();
        assert_leads_alone(&mut open(&home.config));
        assert_leads_alone(&mut force(&home.config));
    }
}

#[test]
fn a_noted_commit_index_counts_as_far_as_the_log_has_entries_of_its_term() {
    for ((index, term), kept) in [((8, 2), 8), ((8, 3), 5), ((10, 2), 9), ((4, 2), 5)] {
        let (home, mut member) = follower_after(append(2, (3, 1), 9, 5));
        member.wal.note_commit(index, term).unwrap();
        member.close().unwrap();
        // Two entries remove the other members.
        assert_eq!(force(&home.config).raft.log().last().index, kept + 2);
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
