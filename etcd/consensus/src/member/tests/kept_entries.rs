//! Which entries stay in memory, and what a commit costs in messages.

use super::*;

/// Commits 40 entries of 100 KB while `absent` gets no message.
fn commit_large(cluster: &mut Cluster, absent: u64) {
    for _ in 0..40 {
        let id = cluster.members[0].ids().next();
        cluster.members[0].propose([request(id, &"x".repeat(100_000))]).unwrap();
        cluster.settle_without(absent);
    }
}

/// Returns how many entries each member keeps after some ticks.
fn kept_after_ticks(cluster: &mut Cluster, absent: u64) -> Vec<u64> {
    for _ in 0..5 {
        cluster.members.iter_mut().for_each(Member::tick);
        cluster.settle_without(absent);
    }
    let kept = |member: &Member| {
        let log = member.raft.log();
        (1..=log.last().index).filter(|index| log.entry(*index).is_some()).count() as u64
    };
    cluster.members.iter().map(kept).collect()
}

#[test]
fn all_members_keep_the_entries_that_one_of_them_lacks() {
    let mut cluster = Cluster::new(3);
    commit_large(&mut cluster, 3);
    assert_eq!(kept_after_ticks(&mut cluster, 3)[..2], [40, 40]);
    // Once member 3 has caught up, each member keeps only 2 MiB of entries.
    assert_eq!(kept_after_ticks(&mut cluster, 0), [20; 3]);
}

#[test]
fn a_follower_of_etcd_keeps_its_entries() {
    let mut cluster = Cluster::new(3);
    commit_large(&mut cluster, 0);
    kept_after_ticks(&mut cluster, 0);
    commit_large(&mut cluster, 0);
    let follower = &mut cluster.members[1];
    follower.receive(message(MessageType::HEARTBEAT, 1, 2, follower.raft.term())).unwrap();
    follower.tick();
    assert!(follower.raft.log().entry(follower.applied.index - 59).is_some());
}

#[test]
fn a_leader_learns_of_a_lost_answer_although_notices_get_none() {
    let mut cluster = Cluster::new(3);
    let [leader, second, third] = &mut cluster.members[..] else { unreachable!() };
    leader.propose([put(1)]).unwrap();
    for append in turns(leader) {
        (if append.to.0 == 2 { &mut *second } else { &mut *third }).receive(append).unwrap();
    }
    assert_eq!(turns(third).len(), 1, "this answer is lost");
    turns(second).into_iter().for_each(|answer| leader.receive(answer).unwrap());
    for notice in turns(leader) {
        (if notice.to.0 == 2 { &mut *second } else { &mut *third }).receive(notice).unwrap();
    }
    assert_eq!((turns(second), turns(third)), (vec![], vec![]));
    assert_eq!(third.applied, leader.applied);
    leader.tick();
    cluster.settle();
    let leader = &cluster.members[0];
    assert!(leader.raft.members().iter().all(|it| it.matched == leader.applied.index));
}

#[test]
fn a_raised_setting_keeps_the_entries_that_all_members_have() {
    let mut cluster = Cluster::new(3);
    cluster.members[1].config.catch_up_entries += 1;
    commit_large(&mut cluster, 0);
    let kept = kept_after_ticks(&mut cluster, 0);
    assert!(kept[1] > 40 && kept[2] == 20, "{kept:?}");
}
