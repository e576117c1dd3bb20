//! Snapshots across crashes, and together with slow requests.

use super::*;
use std::assert_matches;
use std::sync::atomic::Ordering::Relaxed;

#[test]
fn a_written_snapshot_commits_no_entries_that_are_not_on_disk() {
    let (home, mut member) = start_with(3, |config| config.snapshot_entries = 5);
    deliver(&mut member, append(2, (3, 1), 20, 20));
    let written = member.take_job().expect("due").run().unwrap();
    member.receive(append(2, (20, 2), 30, 20)).unwrap();
    member.receive(append(2, (30, 2), 31, 30)).unwrap();
    member.finish_job(written).unwrap();
    // The member is killed before the new entries are persisted.
    drop(member);
    let member = open(&home.config);
    assert_eq!((member.applied.index, member.raft.log().last().index), (20, 20));
}

#[test]
fn a_requested_snapshot_waits_until_the_log_has_reached_the_state() {
    let (home, member) = follower_after(append(2, (3, 1), 20, 20));
    member.machine().commit().unwrap();
    member.close().unwrap();
    let mut member = try_open(&home.config).unwrap();
    member.snapshot_now();
    member.end_turn().unwrap();
    assert!(member.applied.index > 0 && member.take_job().is_none());
    turns(&mut member);
    run_next_job(&mut member);
    assert_eq!(member.snapshot.index, 20);
    deliver(&mut member, append(2, (20, 2), 21, 21));
    assert!(member.take_job().is_none());
}

#[test]
fn a_received_snapshot_commits_no_entries_after_it() {
    let (home, mut member) = follower();
    receive_snapshot(&mut member, snapshot(100, 2));
    // The entries after it do not fit the log yet.
    member.receive(append(2, (100, 2), 110, 110)).unwrap();
    run_next_job(&mut member);
    member.receive(append(2, (100, 2), 110, 110)).unwrap();
    member.install().unwrap();
    // The member is killed between the two fsyncs of one turn.
    drop(member);
    let member = open(&home.config);
    assert_eq!((member.applied.index, member.raft.log().last().index), (100, 100));
}

#[test]
fn entries_that_a_received_snapshot_replaced_stay_away() {
    let (home, mut member) = follower();
    // Entries of a leader that reached no other member.
    deliver(&mut member, append(3, (3, 1), 120, 3));
    deliver_snapshot(&mut member, snapshot(100, 5));
    drop(member);
    let mut member = open(&home.config);
    assert_eq!(member.raft.log().last().index, 100);
    // The member must not vote for a candidate without the committed entry 100.
    let vote = message(MessageType::VOTE, 3, 1, 7);
    let answers = deliver(&mut member, Message { index: 99, log_term: 4, ..vote });
    assert!(answers.iter().all(|answer| answer.reject), "{answers:?}");
    assert!(!answers.is_empty());
}

#[test]
fn unusable_snapshots_do_not_displace_usable_ones() {
    let mut home = Home::new(1);
    home.config.snapshot_entries = 1;
    for life in 0..8 {
        let mut member = open(&home.config);
        campaign(&mut member);
        (0..5).for_each(|id| propose(&mut member, put(id)));
        let written = member.take_job().unwrap().run().unwrap();
        // After the first start, the member is always killed before the log has a record of the
        // snapshot.
        if life == 0 {
            member.finish_job(written).unwrap();
        }
    }
    assert!(open(&home.config).snapshot.index > 0, "no usable snapshot is left");
}

#[test]
fn a_snapshot_waits_until_a_slow_request_is_applied() {
    let (_home, mut member) = follower_after(slow_append(4));
    let job = member.take_job().unwrap();
    receive_snapshot(&mut member, snapshot(100, 2));
    run_next_job(&mut member);
    turns(&mut member);
    assert_eq!(member.applied.index, 3);
    run(&mut member, job);
    turns(&mut member);
    assert_eq!(member.applied.index, 100);
}

#[test]
fn no_slow_request_is_applied_between_accepting_and_installing_a_snapshot() {
    let (_home, mut member) = follower_after(slow_append(5));
    let first = member.take_job().unwrap();
    receive_snapshot(&mut member, snapshot(100, 2));
    run_next_job(&mut member);
    run(&mut member, first);
    // The second slow request is in the snapshot.
    assert!(member.take_job().is_none());
    turns(&mut member);
    assert_eq!(member.applied.index, 100);
}

#[test]
fn a_snapshot_is_taken_between_two_slow_requests() {
    let (_home, mut member) = start_with(3, |config| config.snapshot_entries = 4);
    deliver(&mut member, slow_append(5));
    let first = member.take_job().unwrap();
    assert!(member.take_job().is_none());
    run(&mut member, first);
    let (save, second) = (member.take_job().unwrap(), member.take_job().unwrap());
    assert!(save.is_save() && !second.is_save());
    run(&mut member, second);
    run(&mut member, save);
    assert_eq!((member.snapshot.index, member.applied.index), (4, 5));
}

#[test]
fn a_snapshot_of_known_entries_is_not_loaded() {
    let (_home, mut member) = follower_after(append(2, (3, 1), 20, 15));
    for (index, committed) in [(10, 15), (18, 18)] {
        receive_snapshot(&mut member, snapshot(index, 2));
        drop_states(&mut member);
        let answers = turns(&mut member);
        assert_eq!(answers.iter().map(|answer| answer.index).collect::<Vec<_>>(), [committed]);
    }
}

#[test]
fn a_restart_keeps_a_durable_state_that_is_newer_than_the_snapshot() {
    let (home, mut member) = follower();
    deliver_snapshot(&mut member, snapshot(100, 2));
    deliver(&mut member, append(2, (100, 2), 110, 105));
    // The job commits what was applied when it runs.
    member.tick();
    let commit = member.take_job().unwrap();
    assert!(member.take_job().is_none());
    run(&mut member, commit);
    deliver(&mut member, append(2, (110, 2), 110, 110));
    drop(member);
    let mut member = try_open(&home.config).unwrap();
    assert_eq!(state(&member).index, 105);
    deliver(&mut member, append(2, (110, 2), 111, 111));
    assert_eq!(state(&member).requests, 11);
    drop(member);
    // A log that ends before the durable state has lost entries.
    std::fs::write(home.snap().join("tally"), "112 7").unwrap();
    let opened = try_open(&home.config);
    assert_matches!(opened, Err(NodeError::EntriesLost { first: 112, last: 112 }));
}

#[test]
fn a_restart_installs_the_state_of_a_leader() {
    let (home, mut member) = follower();
    deliver_snapshot(&mut member, snapshot(100, 2));
    drop(member);
    // The member was killed before it had moved the file.
    let snap = home.snap();
    std::fs::rename(snap.join("tally"), snap.join("0000000000000064.snap.db")).unwrap();
    std::fs::write(snap.join("0000000000000063.snap.db"), "an older one").unwrap();
    let member = open(&home.config);
    assert_eq!(state(&member).index, 100);
    assert!(snap.join("tally").exists());
    let left = std::fs::read_dir(snap).unwrap().count();
    assert_eq!(left, 2, "the state and the snapshot file");
}

#[test]
fn a_restart_without_the_state_names_the_missing_entries() {
    let (home, mut member) = follower();
    deliver_snapshot(&mut member, snapshot(100, 2));
    drop(member);
    std::fs::remove_file(home.snap().join("tally")).unwrap();
    let error = try_open(&home.config).unwrap_err();
    assert_matches!(error, NodeError::OpenState(_));
    let lost = "cannot open the state: it ends at entry 0, but the newest snapshot is at 100";
    assert_eq!(error.to_string(), lost);
}

#[test]
fn a_job_drops_the_states_that_are_not_needed() {
    let (home, mut member) = follower_after(append(2, (3, 1), 20, 15));
    let snap = home.snap();
    let states = || {
        let names = std::fs::read_dir(&snap).unwrap().map(|entry| entry.unwrap().file_name());
        let names = names.map(|name| name.into_string().unwrap());
        names.filter(|name| name.ends_with(".received") || name.ends_with(".snap.db")).count()
    };
    // The member has these entries.
    receive_snapshot(&mut member, snapshot(10, 2));
    assert_eq!(states(), 1);
    drop_states(&mut member);
    assert_eq!(states(), 0);
    // Another leader is elected while the state is loaded.
    receive_snapshot(&mut member, snapshot(100, 2));
    let loaded = member.take_job().unwrap().run().unwrap();
    member.receive(message(MessageType::HEARTBEAT, 3, 1, 3)).unwrap();
    member.finish_job(loaded).unwrap();
    // The new leader sends a snapshot of the same index. Its file gets the name of the old one.
    receive_snapshot(&mut member, snapshot(100, 3));
    let dropped = member.take_job().unwrap();
    assert!(member.take_job().is_none());
    run(&mut member, dropped);
    run_next_job(&mut member);
    turns(&mut member);
    assert_eq!((member.applied.index, states()), (100, 0));
}

/// Returns a cluster whose leader has dropped entries that member 3 still needs.
fn cluster_with_member_3_far_behind() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.members[0].config.catch_up_entries = 0;
    leave_member_3_behind(&mut cluster);
    cluster
}

fn leave_member_3_behind(cluster: &mut Cluster) {
    for id in 0..30 {
        cluster.members[0].propose([put(id)]).unwrap();
        cluster.members[0].tick();
        cluster.settle_without(3);
    }
}

#[test]
fn a_snapshot_for_a_follower_stays_in_memory_for_a_while() {
    let mut cluster = cluster_with_member_3_far_behind();
    // Member 3 comes back, and needs entries that the leader has dropped.
    let [leader, _, follower] = &mut cluster.members[..] else { panic!("three members") };
    let mut snapshot = None;
    for _ in 0..10 {
        leader.tick();
        leader.take_job();
        for sent in turns(leader).into_iter().filter(|sent| sent.to.0 == 3) {
            if sent.message_type == MessageType::SNAP {
                snapshot = Some(sent);
                continue;
            }
            exchange(leader, follower, sent);
        }
    }
    let sent = snapshot.unwrap();
    // The transfer takes long.
    (0..400).for_each(|_| leader.tick());
    assert!(leader.sent_state(&sent).is_some());
    leader.report_snapshot(MemberId(3), true);
    (0..400).for_each(|_| leader.tick());
    assert!(leader.sent_state(&sent).is_none());
}

/// Runs a cluster in which member 3 installs no snapshot. Returns the tick and the index of each one that it is sent.
fn fail_snapshots(cluster: &mut Cluster, ticks: u64, is_received: bool) -> Vec<(u64, u64)> {
    let mut attempts = Vec::new();
    for tick in 0..ticks {
        if tick % 10 == 0 {
            cluster.members[0].propose([put(tick)]).unwrap();
        }
        cluster.members[0].tick();
        let mut sent = cluster.settle_without(3);
        while let Some(message) = sent.pop() {
            let [leader, _, follower] = &mut cluster.members[..] else { panic!("three members") };
            if let Some(snapshot) = &message.snapshot {
                attempts.push((tick, snapshot.metadata.index));
                let state = Arc::downgrade(&leader.sent_state(&message).unwrap());
                leader.report_snapshot(MemberId(3), is_received);
                sent.extend(cluster.settle_without(3));
                assert_eq!(state.strong_count(), 0, "the leader keeps the state");
                continue;
            }
            exchange(leader, follower, message);
            leader.offer_snapshot();
            sent.extend(cluster.settle_without(3));
        }
    }
    attempts
}

#[test]
fn snapshots_that_do_not_help_are_new_ones_and_become_rare() {
    // The follower cannot save the snapshot, or it saves the snapshot and cannot load it.
    for is_received in [false, true] {
        let mut cluster = cluster_with_member_3_far_behind();
        let attempts = fail_snapshots(&mut cluster, 400, is_received);
        assert!((8..15).contains(&attempts.len()), "{attempts:?}");
        let &[.., before, last] = &attempts[..] else { panic!("{attempts:?}") };
        assert!((99..110).contains(&(last.0 - before.0)) && last.1 > before.1, "{attempts:?}");
        // The follower has room again.
        for _ in 0..110 {
            cluster.members[0].tick();
            cluster.settle();
            cluster.members[0].offer_snapshot();
        }
        assert_eq!(cluster.members[2].applied, cluster.members[0].applied);
        // The next time, it does not wait.
        leave_member_3_behind(&mut cluster);
        cluster.members[0].report_unreachable(MemberId(3));
        assert!(fail_snapshots(&mut cluster, 15, is_received).len() >= 3);
    }
}

#[test]
fn a_job_encodes_a_long_snapshot_while_the_leader_commits() {
    let mut cluster = cluster_with_member_3_far_behind();
    cluster.members[0].machine().is_slow_to_encode.store(true, Relaxed);
    // Returns the jobs that encode, and runs all others.
    let round = |cluster: &mut Cluster| {
        cluster.members.iter_mut().for_each(NodeCore::tick);
        cluster.settle();
        let leader = &mut cluster.members[0];
        let mut jobs: Vec<_> = std::iter::from_fn(|| leader.take_job()).collect();
        for job in jobs.extract_if(.., |job| format!("{job:?}") != "Job(encode)") {
            run(leader, job);
        }
        jobs
    };
    let job = (0..10).find_map(|_| round(&mut cluster).pop()).expect("a job");
    let index = cluster.members[0].applied.index;
    // This takes longer than an unused snapshot stays.
    for id in 0..310 {
        if id < 5 {
            cluster.members[0].propose([put(id)]).unwrap();
        }
        assert!(round(&mut cluster).is_empty());
    }
    assert!(cluster.members[2].applied.index < index);
    run(&mut cluster.members[0], job);
    assert!(cluster.members[0].offer_snapshot().is_none());
    (0..10).for_each(|_| assert!(round(&mut cluster).is_empty()));
    let follower = &cluster.members[2];
    assert_eq!((follower.snapshot.index, follower.applied.index), (index, index + 5));
}

#[test]
fn a_follower_gets_a_snapshot_although_it_asks_only_during_batches() {
    let mut cluster = cluster_with_member_3_far_behind();
    cluster.members[0].apply_batches_from(2);
    let mut is_sent = false;
    for _ in 0..10 {
        cluster.members[0].propose([put(1), put(2)]).unwrap();
        cluster.settle_without(3);
        let [leader, _, follower] = &mut cluster.members[..] else { panic!("three members") };
        let jobs: Vec<_> = std::iter::from_fn(|| leader.take_job()).collect();
        assert!(leader.is_applying);
        leader.tick();
        for _ in 0..3 {
            for sent in turns(leader).into_iter().filter(|sent| sent.to.0 == 3) {
                is_sent |= sent.message_type == MessageType::SNAP;
                exchange(leader, follower, sent);
            }
            leader.offer_snapshot();
        }
        jobs.into_iter().for_each(|job| run(leader, job));
    }
    assert!(is_sent);
}

#[test]
fn a_newer_snapshot_waits_while_another_is_loaded() {
    let (_home, mut member) = follower();
    receive_snapshot(&mut member, snapshot(100, 2));
    let load = member.take_job().unwrap();
    for index in [200, 300] {
        receive_snapshot(&mut member, snapshot(index, 3));
    }
    assert!(member.load_job().is_none());
    run(&mut member, load);
    turns(&mut member);
    assert_eq!((member.applied.index, member.awaits_snapshot()), (300, false));
    // The leader repeats a snapshot that was not answered in time.
    receive_snapshot(&mut member, snapshot(400, 3));
    let load = member.take_job().unwrap();
    receive_snapshot(&mut member, snapshot(400, 3));
    run(&mut member, load);
    member.begin_turn(&mut |_| {});
    member.persist(&mut |_| {}).unwrap();
    drop_states(&mut member);
    assert_eq!((member.applied.index, member.awaits_snapshot()), (400, false));
}

#[test]
fn a_snapshot_of_an_old_term_or_of_other_members_is_not_loaded() {
    let (_home, mut member) = follower_after(append(3, (3, 1), 20, 10));
    let mut of_others = snapshot(100, 3);
    of_others.snapshot.as_mut().unwrap().metadata.conf_state.voters = ids(&[2, 3]);
    for ignored in [snapshot(100, 2), of_others] {
        receive_snapshot(&mut member, ignored);
        drop_states(&mut member);
        assert!(!member.awaits_snapshot());
    }
    turns(&mut member);
    assert_eq!((member.applied.index, member.raft.log().last().index), (10, 20));
}

#[test]
fn refuses_a_snapshot_that_lacks_a_member() {
    let (_home, mut member) = follower();
    let mut incomplete = snapshot(100, 2);
    incomplete.snapshot.as_mut().unwrap().data = Some(crate::members_tree::encode(&members(1..=2)));
    deliver_snapshot(&mut member, incomplete);
    assert_eq!((member.applied.index, member.awaits_snapshot()), (3, false));
    deliver_snapshot(&mut member, snapshot(100, 2));
    assert_eq!(member.applied.index, 100);
}

#[test]
fn a_commit_overlaps_neither_another_one_nor_an_install() {
    let (_home, mut member) = follower_after(append(2, (3, 1), 20, 20));
    member.tick();
    let commit = member.take_job().unwrap();
    member.snapshot_now();
    assert!(!commit.is_save() && member.take_job().is_none());
    run(&mut member, commit);

    let save = member.take_job().unwrap();
    deliver(&mut member, append(2, (20, 2), 21, 21));
    member.tick();
    assert!(save.is_save() && member.take_job().is_none());

    receive_snapshot(&mut member, snapshot(100, 2));
    run_next_job(&mut member);
    turns(&mut member);
    assert_eq!(member.applied.index, 21);
    run(&mut member, save);
    turns(&mut member);
    assert_eq!(member.applied.index, 100);
}
