//! Messages of faulty peers. No message may make a member panic or stop it for good.

use super::*;
use raftwire::raftpb::{ConfChange, ConfChangeSingle, ConfChangeV2, Dialect, EntryType, Wire as _};
use std::assert_matches;

#[test]
fn a_leader_refuses_an_invalid_change() {
    let mut cluster = Cluster::new(3);
    let leader = &mut cluster.members[0];
    let mut garbage = message(MessageType::PROP, 2, 1, 0);
    let data = Some(Bytes::from_static(b"\xff\xff"));
    garbage.entries.push(Entry { data: data.clone(), ..Entry::default() });
    leader.receive(garbage).unwrap();
    cluster.settle();
    cluster.assert_commits();
    // Raft refuses what is not a membership change. Only its context may be invalid.
    for entry_type in [EntryType::CONF_CHANGE, EntryType::CONF_CHANGE_V2] {
        let invalid = Entry { entry_type, data: data.clone(), ..Entry::default() };
        assert!(cluster.members[0].raft.propose([invalid]).is_err());
        let context = Some(Bytes::from_static(b"{"));
        let node_id = MemberId(2);
        let change = match entry_type {
            EntryType::CONF_CHANGE => {
                ConfChange { node_id, context, ..ConfChange::default() }.encode(Dialect::V3_6)
            }
            _ => {
                let changes = vec![ConfChangeSingle { node_id, ..ConfChangeSingle::default() }];
                let change = ConfChangeV2 { changes, context, ..ConfChangeV2::default() };
                change.encode(Dialect::V3_6)
            }
        };
        let invalid = Entry { entry_type, data: Some(change.into()), ..Entry::default() };
        let mut forwarded = message(MessageType::PROP, 2, 1, 0);
        forwarded.entries.push(invalid);
        cluster.members[0].receive(forwarded).unwrap();
        cluster.settle();
        let leader = &cluster.members[0];
        let commit = leader.raft.log().committed();
        assert!(cluster.members.iter().all(|member| member.applied.index == commit));
        assert_eq!(leader.raft.conf_state().voters.len(), 3);
        cluster.assert_commits();
    }
}

#[test]
fn a_committed_change_that_cannot_be_read_ends_the_member() {
    let mut cluster = Cluster::new(1);
    let member = &mut cluster.members[0];
    let before = member.applied.index;
    let change =
        ConfChange { node_id: MemberId(2), context: Some("{".into()), ..Default::default() };
    let data = Some(change.encode(Dialect::V3_6).into());
    let invalid = Entry { entry_type: EntryType::CONF_CHANGE, data, ..Entry::default() };
    member.raft.propose([invalid]).unwrap();
    let error = (0..10).find_map(|_| {
        member.begin_turn(&mut |_| {});
        member.persist(&mut |_| {}).and_then(|()| member.end_turn()).err()
    });
    assert_matches!(error, Some(NodeError::Change { index, .. }) if index == before + 1);
    assert_eq!(member.applied.index, before);
}

#[test]
fn a_follower_forwards_a_read_with_a_term_and_drops_such_a_proposal() {
    let mut cluster = Cluster::new(3);
    let follower = &mut cluster.members[1];
    // Without its term, a proposal could reach a later leader after its member has declared it lost.
    for (kind, term) in [(MessageType::PROP, None), (MessageType::READ_INDEX, Some(0))] {
        let mut forwarded = message(kind, 3, 2, follower.raft.term());
        forwarded.entries.push(Entry { data: Some(put(1)), ..Entry::default() });
        let sent = deliver(follower, forwarded).into_iter().find(|sent| sent.message_type == kind);
        assert_eq!(sent.map(|sent| sent.term), term);
    }
}

#[test]
fn an_answer_after_the_end_of_the_log_is_not_counted() {
    let mut cluster = Cluster::new(3);
    let leader = &mut cluster.members[0];
    propose(leader, put(1));
    let commit = leader.raft.log().committed();
    for from in [2, 3] {
        for index in [commit + 2, u64::MAX] {
            let answer = message(MessageType::APP_RESP, from, 1, leader.raft.term());
            leader.receive(Message { index, ..answer }).unwrap();
        }
    }
    turns(leader);
    assert_eq!(leader.raft.log().committed(), commit);
}

#[test]
fn no_term_in_a_message_stops_the_cluster() {
    for (kind, reject) in [
        (MessageType::VOTE, false),
        (MessageType::PRE_VOTE, false),
        (MessageType::PRE_VOTE_RESP, true),
        (MessageType::APP, false),
        (MessageType::APP_RESP, false),
        (MessageType::HEARTBEAT, false),
    ] {
        let mut cluster = Cluster::new(3);
        // Send a huge term to each member. Then send more only to member 3, whose term gets far ahead.
        for (to, term) in [(1, u64::MAX), (2, 1 << 62), (3, 1 << 40), (3, 1 << 62), (3, 1 << 62)] {
            let member = cluster.member(MemberId(to));
            let from = if to == 1 { 2 } else { 1 };
            let far = message(kind, from, to, term);
            deliver(member, Message { reject, ..far });
            member.tick();
        }
        cluster.assert_recovers();
        assert!(cluster.members.iter().all(|member| member.raft.term() < 1 << 40), "{kind:?}");
    }
}

#[test]
fn no_index_in_a_message_stops_a_member() {
    for index in [1 << 49, 1 << 62, u64::MAX] {
        let mut cluster = Cluster::new(3);
        for kind in [
            MessageType::APP,
            MessageType::APP_RESP,
            MessageType::HEARTBEAT,
            MessageType::HEARTBEAT_RESP,
            MessageType::VOTE,
            MessageType::READ_INDEX_RESP,
        ] {
            for reject in [false, true] {
                for to in 1..=3_u64 {
                    let member = cluster.member(MemberId(to));
                    let (from, term) = (to % 3 + 1, member.raft.term());
                    let mut far = message(kind, from, to, term);
                    (far.index, far.commit, far.reject_hint) = (index, index, index);
                    (far.reject, far.log_term) = (reject, u64::from(reject));
                    if kind == MessageType::READ_INDEX_RESP {
                        far.entries.push(Entry::default());
                    }
                    member.receive(far).unwrap();
                }
            }
        }
        for member in &mut cluster.members[1..] {
            let term = member.raft.term();
            receive_snapshot(member, snapshot(index, term));
        }
        cluster.assert_recovers();
    }
}

#[test]
fn names_the_entries_that_the_log_lost() {
    let mut cluster = Cluster::new(2);
    let follower = &mut cluster.members[1];
    let last = follower.raft.log().last().index;
    let heartbeat = message(MessageType::HEARTBEAT, 1, 2, follower.raft.term());
    let error = follower.receive(Message { commit: last + 3, ..heartbeat }).unwrap_err();
    assert_matches!(error, NodeError::EntriesLost { .. });
    let lost = format!("the log lost the committed entries {} to {}", last + 1, last + 3);
    assert_eq!(error.to_string(), lost);
}
