//! Members with different histories, after some have lost their data.

use super::*;
use crate::OtherVoter;

fn is_other_voter(received: Result<(), NodeError>) -> bool {
    let is_cause = |error: &std::io::Error| error.get_ref().is_some_and(|it| it.is::<OtherVoter>());
    matches!(received, Err(NodeError::State(error)) if is_cause(&error))
}

#[test]
fn the_only_voter_ends_at_any_message_of_another_leader() {
    for kind in [MessageType::APP, MessageType::HEARTBEAT, MessageType::SNAP] {
        for term in 1..=3 {
            let mut cluster = Cluster::new(1);
            assert!(is_other_voter(cluster.members[0].receive(message(kind, 2, 1, term))));
        }
    }
}

#[test]
fn a_candidate_ends_the_only_voter_only_if_that_has_just_founded_its_cluster() {
    let dir = TempDir::new().unwrap();
    for is_new in [true, false] {
        let mut member = open(&config(1, 1, dir.path()));
        assert_eq!(is_other_voter(member.receive(message(MessageType::PRE_VOTE, 2, 1, 5))), is_new);
        member.close().unwrap();
    }
}

#[test]
fn a_founder_that_has_applied_only_its_own_addition_follows_a_leader() {
    let home = Home::new(3);
    let mut member = try_open(&home.config).unwrap();
    member.end_turn().unwrap();
    assert!(member.is_only_voter());
    deliver(&mut member, append(2, (3, 1), 4, 4));
    assert_eq!(member.applied.index, 4);
}

#[test]
fn the_only_voter_survives_a_late_message_of_a_removed_leader() {
    let mut cluster = Cluster::new(2);
    let leader = &mut cluster.members[0];
    leader.change(leader.ids().next(), &MemberChange::Remove { id: MemberId(1) }).unwrap();
    cluster.settle();
    let left = &mut cluster.members[1];
    assert!(left.is_only_voter());
    left.receive(message(MessageType::HEARTBEAT, 1, 2, 2)).unwrap();
}

#[test]
fn a_follower_ends_if_the_leader_lacks_its_committed_entries() {
    let mut same_term = append(3, (3, 1), 6, 6);
    same_term.entries[1].data = Some(put(99));
    for (append_of_leader, conflict) in [
        (append(4, (3, 1), 4, 4), Some(4)),
        (append(4, (5, 4), 6, 6), Some(5)),
        (append(4, (6, 4), 7, 7), Some(6)),
        (same_term, Some(5)),
        // A repeated append, one that replaces what is not committed, and one of an old leader.
        (append(3, (3, 1), 8, 8), None),
        (append(4, (6, 3), 8, 8), None),
        (append(2, (3, 1), 5, 3), None),
    ] {
        let (_home, mut member) = follower_after(append(3, (3, 1), 7, 6));
        let found = member.receive(append_of_leader).err().map(|error| match error {
            NodeError::Conflict { index } => index,
            other => panic!("{other}"),
        });
        assert_eq!(found, conflict);
    }
}

/// Returns a cluster that member 1 has founded alone, and that members 2 and 3 have joined.
fn grown_cluster() -> Cluster {
    let mut cluster = Cluster::new(1);
    for id in 2..=3 {
        let dir = TempDir::new().unwrap();
        let mut config = config(id, id, dir.path());
        (config.join, config.election_seed) = (true, Some(id));
        cluster.members.push(open(&config));
        cluster.dirs.push(dir);
        let (leader, id, urls) = (&mut cluster.members[0], MemberId(id), urls(id));
        leader.change(leader.ids().next(), &MemberChange::AddVoter { id, urls }).unwrap();
        for _ in 0..5 {
            cluster.members[0].tick();
            cluster.settle();
        }
    }
    assert!(cluster.members.iter().all(|it| it.raft.conf_state().voters.len() == 3));
    cluster
}

/// The seed orders the turns, ticks and messages, and loses some messages.
#[test]
fn a_first_member_without_data_ends_at_the_first_word_of_its_cluster_in_any_order() {
    for seed in 0..30 {
        let (mut random, dir) = (fastrand::Rng::with_seed(seed), TempDir::new().unwrap());
        let mut cluster = grown_cluster();
        if random.bool() {
            cluster.members[0].transfer_leader(MemberId(2));
            cluster.settle();
        }
        cluster.members[0] = try_open(&config(1, 1, dir.path())).unwrap();
        // Until this step the member is busy with its start.
        let first_turn = random.u32(..200);
        let mut sent: Vec<Message> = Vec::new();
        for step in 0.. {
            assert!(step < 10_000, "seed {seed}: the member does not end");
            let at = random.usize(usize::from(step < first_turn)..3);
            cluster.members[at].tick();
            sent.extend(turns(&mut cluster.members[at]));
            cluster.members[at].campaign_if_alone();
            if sent.is_empty() {
                continue;
            }
            let message = sent.swap_remove(random.usize(..sent.len()));
            let to = message.to;
            if random.u32(..5) == 0 {
                continue;
            }
            let received = cluster.member(to).receive(message);
            if to == MemberId(1) {
                assert!(is_other_voter(received), "seed {seed}");
                break;
            }
            received.unwrap();
        }
    }
}
