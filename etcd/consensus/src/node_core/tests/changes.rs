//! Membership changes.

use super::*;

#[test]
fn a_leader_that_removes_itself_handles_the_remaining_answers() {
    let mut cluster = Cluster::new(3);
    let leader = &mut cluster.members[0];
    leader.propose([put(1)]).unwrap();
    leader.change(7, &MemberChange::Remove { id: MemberId(1) }).unwrap();
    leader.propose([put(2)]).unwrap();
    leader.propose([put(3)]).unwrap();
    let mut answers = Vec::new();
    for message in turns(leader) {
        answers.extend(deliver(cluster.member(message.to), message));
    }
    // One turn for each answer, as under load.
    let leader = &mut cluster.members[0];
    for answer in answers {
        deliver(leader, answer);
    }
    assert!(leader.is_removed());
    assert_eq!(leader.take_updates().changed, [(7, Ok(()))]);
}

#[test]
fn a_removed_leader_confirms_no_reads() {
    let mut cluster = Cluster::new(2);
    cluster.members[0].change(7, &MemberChange::Remove { id: MemberId(1) }).unwrap();
    cluster.settle();
    // The other member leads now, and commits an entry.
    let mut removed = cluster.members.remove(0);
    assert!(removed.is_removed());
    let other = &mut cluster.members[0];
    campaign(other);
    propose(other, put(9));
    assert!(other.applied.index > removed.applied.index);
    removed.take_updates();
    removed.read(55);
    turns(&mut removed);
    assert_eq!(removed.take_updates().readable, [] as [u64; 0]);
}

#[test]
fn only_one_change_is_pending_at_a_time() {
    let mut cluster = Cluster::new(3);
    let leader = &mut cluster.members[0];
    let learner = MemberChange::AddLearner { id: MemberId(4), urls: urls(4) };
    leader.change(7, &learner).unwrap();
    let pending = Err(ProposeError::Refused(ChangeRefused::Pending));
    assert_eq!(leader.change(8, &MemberChange::Remove { id: MemberId(2) }), pending);
    assert_eq!(leader.change(8, &MemberChange::LeaveJoint), pending);
    // There is no member 4 in this test.
    let sent: Vec<_> = turns(leader).into_iter().filter(|message| message.to.0 <= 3).collect();
    for message in sent {
        cluster.member(message.to).receive(message).unwrap();
    }
    let answers: Vec<_> = cluster.members[1..].iter_mut().flat_map(turns).collect();
    let leader = &mut cluster.members[0];
    for answer in answers {
        leader.receive(answer).unwrap();
    }
    turns(leader);
    let Updates { changed, peers, .. } = leader.take_updates();
    assert_eq!(changed, [(7, Ok(()))]);
    assert_eq!(peers, [PeerChange::Set(MemberId(4), urls(4))]);
    assert_eq!(leader.raft.conf_state().learners, [MemberId(4)]);
    // An existing id is refused only when the change is applied.
    leader.change(9, &learner).unwrap();
}

#[test]
fn a_joint_change_that_changes_no_vote_is_refused() {
    let mut cluster = Cluster::new(3);
    let update = MemberChange::Update { id: MemberId(2), urls: urls(9) };
    for change in [MemberChange::Joint(Vec::new()), MemberChange::Joint(vec![update])] {
        let refused = cluster.members[0].change(7, &change);
        assert_eq!(refused, Err(ProposeError::Refused(ChangeRefused::Impossible)));
    }
}
