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
        cluster.members.iter_mut().for_each(NodeCore::tick);
        cluster.settle_without(absent);
    }
    let kept = |member: &NodeCore| {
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

/// Returns a cluster in which member 3 lacks 4 MB, most of which the leader has only on disk.
fn cluster_with_backlog(state_bytes: u64) -> Cluster {
    let mut cluster = Cluster::new(3);
    let leader = &mut cluster.members[0];
    Arc::get_mut(&mut leader.machine).unwrap().told.state_bytes = state_bytes;
    leader.config.catch_up_bytes = 300_000;
    leader.tick();
    commit_large(&mut cluster, 3);
    assert!(cluster.members[0].raft.log().bytes() <= 300_000);
    cluster
}

/// Lets member 3 catch up. Returns whether it has needed a snapshot.
fn catch_up(cluster: &mut Cluster) -> bool {
    for _ in 0..10 {
        cluster.members[0].tick();
        cluster.settle();
        while let Some(job) = cluster.members[0].take_job() {
            run(&mut cluster.members[0], job);
        }
    }
    assert_eq!(state(&cluster.members[2]), state(&cluster.members[0]));
    cluster.members[2].snapshot.index > 0
}

#[test]
fn a_follower_gets_entries_from_the_disk_unless_a_snapshot_is_much_smaller() {
    assert!(!catch_up(&mut cluster_with_backlog(2_000_000)));
    assert!(catch_up(&mut cluster_with_backlog(1_500_000)));
}

#[test]
fn a_lowered_setting_keeps_entries_for_a_slow_follower_but_not_for_an_unreachable_one() {
    for is_unreachable in [false, true] {
        let mut cluster = Cluster::new(3);
        cluster.members[0].config.catch_up_entries = 10;
        if is_unreachable {
            cluster.members[0].report_unreachable(MemberId(3));
        }
        cluster.members[0].propose((0..30).map(put)).unwrap();
        cluster.settle_without(3);
        assert_eq!(catch_up(&mut cluster), is_unreachable);
    }
}

#[test]
fn a_follower_gets_a_snapshot_if_its_entries_are_damaged() {
    use std::os::unix::fs::FileExt;
    let mut cluster = cluster_with_backlog(2_000_000);
    let path = cluster.dirs[0].path().join("member/wal/0000000000000000-0000000000000000.wal");
    std::fs::File::options().write(true).open(path).unwrap().write_all_at(b"y", 550_000).unwrap();
    assert!(catch_up(&mut cluster));
}

#[test]
fn a_backlog_outlasts_checks_of_the_quorum_but_not_a_long_silence() {
    for (ticks, needs_snapshot) in [(250, false), (350, true)] {
        let mut cluster = Cluster::new(3);
        cluster.members[0].propose((0..6000).map(put)).unwrap();
        for _ in 0..ticks {
            cluster.settle_without(3);
            cluster.members[0].tick();
        }
        assert_eq!(catch_up(&mut cluster), needs_snapshot);
    }
}
