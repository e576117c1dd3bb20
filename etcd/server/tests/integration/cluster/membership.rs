//! Membership changes.

use raftwire::MemberId;
use raftwire_consensus::{MemberChange, NodeError, ProposeError};
use raftwire_memberkit::{Cluster, Local};
use std::assert_matches;

#[test]
fn a_learner_catches_up_and_is_promoted() {
    let mut cluster = Cluster::start_local(|config| {
        config.request_timeout = std::time::Duration::from_secs(2);
    });
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.put_many(leader, 0, 50);
    let (id, urls) = cluster.add();
    cluster.change(follower, &MemberChange::AddLearner { id, urls });
    cluster.join_member(4, &[1, 2, 3, 4]);
    let applied = cluster.status(leader).applied;
    let status = cluster.until_status("it has caught up", 4, |status| status.applied >= applied);
    assert_eq!((&*status.voters, &*status.learners), (&[1, 2, 3][..], &[4][..]));
    assert_eq!(cluster.get(4, "key-49").as_deref(), Some("49"));

    // The learner has no vote, so the leader alone cannot commit.
    for voter in cluster.others(leader).into_iter().filter(|id| *id != 4) {
        cluster.links().isolate(voter, 1..=4);
    }
    cluster.try_put(leader, "key", "in vain").unwrap_err();
    cluster.links().heal();
    // A new leader ignores a forwarded change until it has applied its whole log.
    cluster.put(follower, "key", "after the partition");
    cluster.assert_equal();

    cluster.change(follower, &MemberChange::Promote { id });
    let status = cluster.until_status("it votes", 4, |status| status.learners.is_empty());
    assert_eq!(status.voters, [1, 2, 3, 4]);
    cluster.lead(4);
    cluster.put(4, "key", "of the new one");
    cluster.assert_equal();
}

#[test]
fn impossible_changes_are_refused() {
    let cluster = Cluster::start_local(|_| {});
    let leader = cluster.leader();
    let refused = |change: MemberChange| {
        let result = cluster.try_change(leader, &change);
        assert_matches!(result, Err(ProposeError::Refused(_)), "{change:?}: {result:?}");
    };
    let urls = vec!["http://127.0.0.1:9".parse().unwrap()];
    refused(MemberChange::AddVoter { id: MemberId(1), urls: urls.clone() });
    refused(MemberChange::AddLearner { id: MemberId(1), urls: urls.clone() });
    refused(MemberChange::AddVoter { id: MemberId(4), urls: cluster.urls(2) });
    refused(MemberChange::Promote { id: MemberId(1) });
    refused(MemberChange::Promote { id: MemberId(9) });
    refused(MemberChange::Remove { id: MemberId(9) });
    refused(MemberChange::Update { id: MemberId(9), urls });
    let status = cluster.status(leader);
    assert_eq!((&*status.voters, &*status.learners), (&[1, 2, 3][..], &[][..]));
    cluster.put(leader, "key", "value");
    cluster.assert_equal();
}

#[test]
fn a_removed_member_ends_and_cannot_come_back() {
    let cluster = Cluster::start_local(|_| {});
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let id = MemberId(follower);
    cluster.change(leader, &MemberChange::Remove { id });
    let error = cluster.ended(follower);
    assert_matches!(*error, NodeError::Removed(removed) if removed == id);

    assert_eq!(cluster.status(leader).voters.len(), 2);
    cluster.put(leader, "key", "value");
    let again = MemberChange::AddVoter { id, urls: cluster.urls(follower) };
    let result = cluster.try_change(leader, &again);
    assert_matches!(result, Err(ProposeError::Refused(_)));
}

#[test]
fn the_others_elect_a_leader_after_the_leader_is_removed() {
    let cluster = Cluster::start_local(|_| {});
    let leader = cluster.leader();
    cluster.put(leader, "key", "old");
    let result = cluster.try_change(leader, &MemberChange::Remove { id: MemberId(leader) });
    // The member may end before it answers.
    assert_matches!(result, Ok(()) | Err(ProposeError::Stopped));
    cluster.ended(leader);
    let next = cluster.leader();
    assert_ne!(next, leader);
    assert_eq!(cluster.get(next, "key").as_deref(), Some("old"));
    cluster.put(next, "key", "new");
    cluster.assert_equal();
}

#[test]
fn a_moved_member_is_reached_at_its_new_address() {
    let mut cluster = Cluster::start_local(|_| {});
    let (leader, moved) = (cluster.leader(), cluster.follower());
    let third = cluster.others(leader).into_iter().find(|id| *id != moved).unwrap();
    cluster.links().move_member(moved);
    let urls = cluster.urls(moved);
    cluster[third].config.members[usize::try_from(moved - 1).unwrap()].urls.clone_from(&urls);
    cluster.change(leader, &MemberChange::Update { id: MemberId(moved), urls });
    // The third member is down, so every commit needs the moved member.
    cluster.stop_member(third);
    let leader = cluster.leader();
    cluster.put(leader, "key", "value");
    cluster.start_member(third);
    cluster.leader();
    // With these entries, the commit index of the change reaches all disks. After a restart, the
    // members then find the new address in their logs.
    cluster.put_many(leader, 0, 5);
    cluster.assert_equal();
    cluster.stop_all();
    for id in 1..=3 {
        cluster[id].config.members.clear();
        cluster.start_member(id);
    }
    cluster.leader();
    assert_eq!(cluster.get(moved, "key").as_deref(), Some("value"));
    cluster.assert_equal();
}

#[test]
fn a_joint_change_replaces_two_of_three_members() {
    let mut cluster = Cluster::start_local(|_| {});
    cluster.put_many(cluster.leader(), 0, 20);
    cluster.lead(1);
    replace(&mut cluster, [2, 3], [4, 5]);
    replace(&mut cluster, [4, 5], [6, 7]);
    assert_eq!(cluster.get(7, "key-19").as_deref(), Some("19"));
    cluster.assert_equal();
}

#[test]
fn a_joint_change_survives_restarts_from_the_log_and_from_a_snapshot() {
    let cluster = Cluster::start_local(|config| config.snapshot_entries = 40);
    cluster.lead(1);
    cluster.change(1, &MemberChange::Joint(vec![MemberChange::Remove { id: MemberId(3) }]));
    let changed = cluster.status(1).applied;
    for puts in [0, 50] {
        cluster.put_many(1, 0, puts);
        for id in 1..=3 {
            cluster.until_status("it has a snapshot", id, |status| {
                puts == 0 || status.snapshot_index > changed
            });
        }
        cluster.stop_all();
        (1..=3).for_each(|id| cluster.start_member(id));
        for id in 1..=3 {
            cluster.until_status("both sets vote", id, |status| {
                status.voters == [1, 2] && status.voters_outgoing == [1, 2, 3]
            });
        }
    }
    cluster.lead(1);
    cluster.change(1, &MemberChange::LeaveJoint);
    cluster.ended(3);
}

/// Replaces the members `old` by `new`, which are the next numbers. Member 1 must lead.
fn replace(cluster: &mut Cluster<Local>, old: [u64; 2], new: [u64; 2]) {
    let added = new.map(|_| cluster.add());
    let mut changes = Vec::from(added.map(|(id, urls)| MemberChange::AddVoter { id, urls }));
    changes.extend(old.map(|id| MemberChange::Remove { id: MemberId(id) }));
    cluster.change(1, &MemberChange::Joint(changes));
    let status = cluster.status(1);
    assert_eq!(status.voters, [1, new[0], new[1]]);
    assert_eq!(status.voters_outgoing, [1, old[0], old[1]]);
    for id in new {
        cluster.join_member(id, &[1, old[0], old[1], new[0], new[1]]);
    }
    // A commit needs both majorities now.
    cluster.put(1, "jointly", "written");
    cluster.change(1, &MemberChange::LeaveJoint);
    for id in [1, new[0], new[1]] {
        cluster.until_status("only the new ones vote", id, |status| {
            status.voters_outgoing.is_empty() && status.voters == [1, new[0], new[1]]
        });
    }
    for id in old {
        cluster.ended(id);
    }
    cluster.put(new[1], "by the new", "written");
    cluster.lead(1);
}
