//! Tests the implementation of early commits, which Go's raft does not have. `tests/model` checks the rule itself.

use raftwire::MemberId;
use raftwire::raftpb::{ConfChange, Dialect, Entry, EntryType, Message, MessageType, Wire};
use raftwire_raft::Stance;
use raftwire_testkit::group::Group;

/// Returns a group in which each follower is far from the leader.
fn far(voters: u64, learners: u64) -> Group {
    let mut group = Group::new(voters, learners);
    for id in 2..=voters + learners {
        assert!(group.members[0].set_stance(MemberId(id), Stance::Waits));
        assert!(!group.members[0].set_stance(MemberId(id), Stance::Waits));
    }
    group
}

/// Member 2 proposes. The leader gets no answers, and other messages arrive if `arrives` says so.
///
/// Returns how many entries member 2 has committed beyond the leader.
fn lead(group: &mut Group, entries: Vec<Entry>, arrives: impl Fn(&Message) -> bool) -> u64 {
    let arrives = |it: &Message| it.message_type != MessageType::APP_RESP && arrives(it);
    group.members[1].propose(entries).unwrap();
    group.run(arrives);
    group.members[0].vouch(|_| true);
    group.run(arrives);
    group.members[1].log().committed() - group.members[0].log().committed()
}

fn request() -> Vec<Entry> {
    vec![Entry { data: Some("request".into()), ..Entry::default() }]
}

fn update() -> Entry {
    let data = Some(ConfChange::default().encode(Dialect::V3_6).into());
    Entry { entry_type: EntryType::CONF_CHANGE, data, ..Entry::default() }
}

#[test]
fn a_follower_commits_with_a_quorum_of_voters() {
    // The member after the voters is a learner.
    for (voters, helper, early) in [(3, 0, 1), (5, 0, 0), (5, 3, 1), (5, 6, 0), (7, 3, 0)] {
        let arrives = |it: &Message| [1, 2, helper].contains(&it.from.0);
        assert_eq!(lead(&mut far(voters, 1), request(), arrives), early, "{voters}, {helper}");
    }
}

#[test]
fn a_follower_needs_the_entry_and_the_receipt_of_the_leader() {
    let is_receipt = |it: &Message| it.message_type == MessageType::HEARTBEAT_RESP;
    assert_eq!(lead(&mut far(5, 0), request(), |it| it.to.0 != 2 || is_receipt(it)), 0);
    let is_needed = |it: &Message| (it.from.0, it.to.0) == (1, 2) && is_receipt(it);
    assert_eq!(lead(&mut far(5, 0), request(), |it| !is_needed(it)), 0);
}

#[test]
fn a_leader_vouches_for_nothing_beside_a_member_that_refuses() {
    for stance in [Stance::Refuses, Stance::Reads { is_far: false }] {
        let mut group = far(3, 1);
        group.members[0].set_stance(MemberId(4), stance);
        assert_eq!(lead(&mut group, request(), |_| true), 0);
    }
}

#[test]
fn a_leader_vouches_for_nothing_while_a_voter_has_a_backlog() {
    // Member 4 is a learner.
    for (count, bytes, slow, early) in
        [(1, 60_000, 3, 1), (1, 70_000, 3, 0), (9000, 1, 3, 0), (1, 70_000, 4, 1)]
    {
        let mut group = far(3, 1);
        let entry = Entry { data: Some(vec![0; bytes].into()), ..Entry::default() };
        group.members[0].propose(vec![entry; count]).unwrap();
        group.run(|it| it.to.0 != slow);
        assert_eq!(lead(&mut group, request(), |_| true), early, "{count}, {bytes}, {slow}");
    }
}

#[test]
fn a_leader_vouches_only_for_stored_entries_before_a_change() {
    let mut group = far(3, 0);
    let entries = [request(), vec![update()], request()].concat();
    let (from, to) = (MemberId(2), MemberId(1));
    let proposal = Message { message_type: MessageType::PROP, from, to, ..Message::default() };
    let leader = &mut group.members[0];
    let first = leader.log().last().index + 1;
    leader.step(Message { entries: entries.into(), ..proposal }).unwrap();
    let write = leader.begin_write().unwrap();
    assert_eq!(leader.vouch(|_| true), None);
    leader.finish_write(write);
    assert_eq!(leader.vouch(|_| false), None);
    assert_eq!(leader.vouch(|_| true), Some(first));
}

#[test]
fn a_follower_with_an_unapplied_change_counts_nothing() {
    assert_eq!(lead(&mut far(3, 0), [request(), vec![update()]].concat(), |_| true), 0);
}

#[test]
fn a_read_waits_for_the_entries_that_the_leader_has_vouched_for() {
    for (voters, reader) in [(3, 0), (3, 2), (5, 2)] {
        let mut group = far(voters, 0);
        assert_eq!(lead(&mut group, request(), |_| true), 1);
        group.members[reader].read_index("read".into()).unwrap();
        group.run(|it| it.message_type != MessageType::APP_RESP);
        let answered = group.members[1].log().committed();
        assert_eq!(group.members[reader].drain_reads().map(|it| it.index).min(), Some(answered));
    }
}

#[test]
fn a_reader_without_receipts_gets_only_a_committed_index() {
    let mut group = far(3, 0);
    assert_eq!(lead(&mut group, request(), |_| true), 1);
    group.members[0].set_stance(MemberId(3), Stance::Refuses);
    group.members[2].read_index("read".into()).unwrap();
    group.run(|it| it.message_type != MessageType::APP_RESP);
    assert!(!group.members[2].has_reads());
    group.members[0].tick();
    group.run(|_| true);
    let committed = group.members[0].log().committed();
    assert_eq!(group.members[2].drain_reads().map(|it| it.index).min(), Some(committed));
}

#[test]
fn a_reader_whose_log_is_behind_counts_no_confirmations() {
    let mut group = far(5, 0);
    group.members[0].propose([update()]).unwrap();
    group.run(|it| it.to.0 != 2);
    group.members[1].read_index("read".into()).unwrap();
    group.run(|it| it.message_type != MessageType::HEARTBEAT_RESP || it.to.0 != 1);
    assert!(!group.members[1].has_reads());
}

#[test]
fn a_follower_of_five_confirms_its_read_with_a_third_voter() {
    for (helper, is_confirmed) in [(0, false), (3, true), (6, false)] {
        let mut group = far(5, 1);
        group.members[1].read_index("read".into()).unwrap();
        let is_answer =
            |it: &Message| it.message_type == MessageType::HEARTBEAT_RESP && it.to.0 == 1;
        group.run(|it| !is_answer(it) && [1, 2, helper].contains(&it.from.0));
        assert_eq!(group.members[1].has_reads(), is_confirmed, "with member {helper}");
    }
}
