//! Requests: answers, limits, and slow ones.

use super::*;

#[test]
fn answers_clients_of_this_member_only() {
    let mut cluster = Cluster::new(3);
    let leader = &mut cluster.members[0];
    let request = leader.ids().next();
    leader.propose([put(request)]).unwrap();
    leader.read(55);
    cluster.settle();
    let Updates { applied, readable, .. } = cluster.members[0].take_updates();
    assert_eq!((applied, readable), (vec![(request, 1)], vec![55]));
    // The clients of the leader do not wait at the followers.
    assert!(cluster.members[1].take_updates().applied.is_empty());
}

#[test]
fn a_leader_keeps_a_limited_size_of_proposals_during_a_handover() {
    let mut cluster = Cluster::new(3);
    cluster.members[0].config.catch_up_bytes = 25_000;
    cluster.members[0].transfer_leader(MemberId(3));
    for _ in 0..5 {
        let follower = &mut cluster.members[1];
        follower.propose([request(follower.ids().next(), &"v".repeat(10_000))]).unwrap();
    }
    cluster.settle_without(3);
    for _ in 0..cluster.members[0].config.election_ticks {
        assert_eq!(cluster.members[1].take_updates().applied, []);
        cluster.members[0].tick();
        cluster.settle_without(3);
    }
    assert_eq!(cluster.members[1].take_updates().applied.len(), 3);
}

#[test]
fn an_old_answer_does_not_replace_a_new_one() {
    let (_home, mut member) = follower_after(append(2, (3, 1), 20, 20));
    member.receive(append(2, (20, 2), 30, 20)).unwrap();
    // The first append arrives again.
    let answers = deliver(&mut member, append(2, (3, 1), 5, 20));
    assert_eq!(answers.iter().map(|answer| answer.index).collect::<Vec<_>>(), [30]);
    member.receive(append(2, (30, 2), 40, 30)).unwrap();
    // An append of an old leader arrives.
    let answers = deliver(&mut member, Message { from: MemberId(3), ..append(1, (3, 1), 3, 3) });
    assert!(answers.iter().any(|answer| (answer.to.0, answer.index) == (2, 40)), "{answers:?}");
}

#[test]
fn a_leader_refuses_requests_while_its_log_is_too_large() {
    let mut cluster = Cluster::new(3);
    let leader = &mut cluster.members[0];
    leader.config.catch_up_bytes = 10_000;
    // The followers get the messages later.
    let mut sent = Vec::new();
    let refused = (0..1000).find_map(|id| {
        let refused = leader.propose([put(id)]).err();
        sent.extend(turns(leader));
        refused
    });
    assert_eq!(refused, Some(ProposeError::TooManyRequests));
    let log_bytes = leader.raft.log().bytes();
    assert!((20_000..21_000).contains(&log_bytes), "{log_bytes}");
    for message in sent {
        cluster.member(message.to).receive(message).unwrap();
    }
    cluster.settle();
    cluster.members[0].take_updates();
    cluster.assert_commits();
    assert!(cluster.members[0].raft.log().bytes() <= 10_000);
}

#[test]
fn limits_the_entries_that_wait_to_be_applied() {
    let (_home, mut member) = follower();
    member.receive(append(2, (3, 1), 30_000, 30_000)).unwrap();
    member.begin_turn(&mut |_| {});
    member.persist(&mut |_| {}).unwrap();
    member.end_turn().unwrap();
    assert_eq!(30_000 - member.applied.index, 16 * 1024);
    member.end_turn().unwrap();
    assert_eq!(30_000 - member.applied.index, 15 * 1024);
}

#[test]
fn a_slow_request_delays_only_the_requests_after_it() {
    let mut cluster = Cluster::new(3);
    let leader = &mut cluster.members[0];
    let ids = [(); 3].map(|()| leader.ids().next());
    leader.propose([put(ids[0]), request(ids[1], "slow"), put(ids[2])]).unwrap();
    cluster.settle();
    let leader = &mut cluster.members[0];
    let job = leader.take_job().unwrap();
    assert_eq!(leader.take_updates().applied, [(ids[0], 1)]);
    let before = leader.applied.index;

    // Meanwhile the leader commits entries, sends heartbeats, and has no other work.
    leader.propose([put(9)]).unwrap();
    cluster.settle();
    let leader = &mut cluster.members[0];
    assert_eq!(leader.raft.log().committed(), before + 3);
    assert_eq!((leader.applied.index, leader.has_work()), (before, false));
    assert!(leader.take_job().is_none());
    leader.tick();
    assert!(turns(leader).iter().any(|sent| sent.message_type == MessageType::HEARTBEAT));

    run(leader, job);
    turns(leader);
    assert_eq!(leader.take_updates().applied, [(ids[1], 2), (ids[2], 3)]);
    assert_eq!(leader.applied.index, before + 3);
    // All requests count for the next snapshot.
    let bytes = 3 * put(0).len() + request(0, "slow").len();
    assert_eq!(leader.snapshot_schedule.log_bytes, bytes as u64);
}

#[test]
fn a_job_applies_a_batch_up_to_the_next_slow_request() {
    let mut cluster = Cluster::new(3);
    let leader = &mut cluster.members[0];
    leader.apply_batches_from(3);
    let ids = [(); 13].map(|()| leader.ids().next());
    let outcomes: Vec<_> = ids.into_iter().zip(1..).collect();
    let requests = ids.map(|id| if id == ids[10] { request(id, "slow") } else { put(id) });
    leader.propose(requests).unwrap();
    cluster.settle();
    let leader = &mut cluster.members[0];
    assert!(leader.take_updates().applied.is_empty() && !leader.has_work());
    for expected in [&outcomes[..10], &outcomes[10..11]] {
        let job = leader.take_job().unwrap();
        assert!(leader.take_job().is_none());
        run(leader, job);
        assert_eq!(leader.take_updates().applied, expected);
    }
    // The last two are no batch.
    assert!(leader.take_job().is_none());
    turns(leader);
    assert_eq!(leader.take_updates().applied, outcomes[11..]);
    let bytes = 12 * put(0).len() + request(0, "slow").len();
    assert_eq!(leader.snapshot_schedule.log_bytes, bytes as u64);
}

#[test]
fn drops_entries_while_a_slow_request_is_applied_and_the_log_is_full() {
    let (_home, mut member) = start_with(3, |config| config.catch_up_bytes = 10_000);
    deliver(&mut member, slow_append(4));
    let job = member.take_job().unwrap();
    for index in 4..1000 {
        deliver(&mut member, append(2, (index, 2), index + 1, index));
    }
    let log_bytes = member.raft.log().bytes();
    assert!((20_000..21_000).contains(&log_bytes), "{log_bytes}");
    run(&mut member, job);
    turns(&mut member);
    let last = member.raft.log().last().index;
    member.receive(append(2, (last, 2), last + 1, last)).unwrap();
    assert_eq!(member.raft.log().last().index, last + 1);
}

#[test]
fn skips_entries_that_the_state_machine_has_already() {
    let (home, mut member) = start_with(1, |_| {});
    campaign(&mut member);
    propose(&mut member, request(10, "slow"));
    run_next_job(&mut member);
    (0..10).for_each(|id| propose(&mut member, put(id)));
    let last = member.applied.index;
    drop(member);
    let saved = TallyState { index: last - 3, requests: 0 };
    std::fs::write(home.snap().join("tally"), saved.text()).unwrap();
    let mut member = open(&home.config);
    campaign(&mut member);
    assert_eq!(member.applied.index, last + 1);
    assert_eq!(state(&member).requests, 3);
    assert_eq!(member.raft.conf_state().voters, [MemberId(1)]);
}

#[test]
fn the_only_voter_answers_reads_after_its_first_commit() {
    let (home, mut member) = start_with(1, |_| {});
    campaign(&mut member);
    propose(&mut member, put(9));
    let applied = member.applied.index;
    // The member is killed. Its last commit index was not synced.
    drop(member);
    let mut member = try_open(&home.config).unwrap();
    assert!(member.raft.log().committed() < applied);
    member.read(55);
    while member.take_updates().readable.is_empty() {
        // The member knows that it is a voter after it has applied its first entry.
        if member.raft.role() == Role::Follower {
            member.campaign();
        }
        assert!(member.has_work());
        member.begin_turn(&mut |_| {});
        member.apply_requests().unwrap();
        member.persist(&mut |_| {}).unwrap();
        member.end_turn().unwrap();
    }
    assert!(member.applied.index > applied);
}
