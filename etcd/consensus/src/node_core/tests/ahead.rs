//! The files of an etcd that was killed while its state was ahead of its log.

use super::*;
use raftwire_storage::wal::{Metadata, Wal};
use std::assert_matches;

/// Leaves a log with entries of term 2 up to `last`, committed up to 5, and a state up to entry 20.
fn killed(last: u64) -> Home {
    let (home, member) = follower_after(append(2, (3, 1), last, 5));
    member.close().unwrap();
    let state = TallyState { index: 20, requests: 17 };
    std::fs::write(home.snap().join("tally"), state.text()).unwrap();
    home
}

/// Starts a member whose state ends with an entry of term 3.
fn start(config: &NodeConfig, force_new_cluster: bool) -> Result<NodeCore, NodeError> {
    let options =
        StartOptions { state_may_be_ahead: true, force_new_cluster, ..Default::default() };
    open_told(config, &options, Told { durable_term: Some(3), ..Told::default() })
}

/// Starts a member whose log ends at entry 10.
fn with_short_log() -> (Home, NodeCore) {
    let home = killed(10);
    let mut member = start(&home.config, false).unwrap();
    turns(&mut member);
    (home, member)
}

#[test]
fn the_leader_fills_a_short_log_or_replaces_its_old_end() {
    for last in [10, 25] {
        let home = killed(last);
        assert_matches!(start(&home.config, true), Err(NodeError::EntriesLost { last: 20, .. }));
        let mut member = start(&home.config, false).unwrap();
        turns(&mut member);
        assert_eq!(member.applied.index, 5);
        deliver(&mut member, append(3, (5, 2), 22, 22));
        assert_eq!(state(&member), TallyState { index: 22, requests: 19 });
    }
}

#[test]
fn no_member_without_the_entries_of_the_state_gets_a_vote() {
    let (_home, mut member) = with_short_log();
    member.campaign();
    assert_eq!(turns(&mut member), []);
    for (term, index, is_refused) in [(4, 19, true), (5, 20, false)] {
        let vote = Message { index, log_term: 3, ..message(MessageType::VOTE, 3, 1, term) };
        assert_eq!(deliver(&mut member, vote)[0].reject, is_refused);
    }
}

#[test]
fn the_member_ends_if_the_cluster_commits_another_entry() {
    let (_home, mut member) = with_short_log();
    member.receive(append(4, (10, 2), 22, 22)).unwrap();
    member.persist(&mut |_| {}).unwrap();
    assert_matches!(member.end_turn(), Err(NodeError::Conflict { index: 20 }));
    assert_eq!(state(&member).index, 20);
}

#[test]
fn the_entries_after_an_older_snapshot_are_applied() {
    let home = killed(10);
    let mut member = start(&home.config, false).unwrap();
    deliver_snapshot(&mut member, snapshot(15, 3));
    deliver(&mut member, append(3, (15, 3), 22, 22));
    assert_eq!(state(&member), TallyState { index: 22, requests: 7 });
}

#[test]
fn the_only_founder_completes_an_empty_log() {
    let Home { config, dir } = Home::new(1);
    std::fs::create_dir(dir.path().join("member")).unwrap();
    let (wal, owner) = (dir.path().join("member/wal"), Metadata { member: 1, cluster: 1 });
    Wal::create(Arc::new(OsDisk::new()), &wal, owner, config.wal, &[], Default::default())
        .unwrap()
        .close()
        .unwrap();
    let options = StartOptions { is_only_founder: true, ..Default::default() };
    let mut member = open_told(&config, &options, Told::default()).unwrap();
    turns(&mut member);
    campaign(&mut member);
    assert_eq!(member.raft.role(), Role::Leader);
}
