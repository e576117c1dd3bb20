//! Elections, transfers of leadership, and linearizable reads.

use super::ELECTIONS;
use crate::support::faults::wait;
use crate::support::local::LocalCluster;
use crate::support::until;
use raftwire::MemberId;
use raftwire_consensus::{NodeConfig, ReadError, Role};
use std::time::Duration;

fn short_timeout(config: &mut NodeConfig) {
    config.request_timeout = Duration::from_secs(1);
}

#[test]
fn with_pre_vote_an_isolated_member_does_not_raise_the_term() {
    let cluster = LocalCluster::start_steady();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.put(leader, "key", "value");
    cluster.assert_equal();
    let term = cluster.status(leader).term;
    cluster.links().isolate(follower, 1..=3);
    let asks = |role| role == Role::PreCandidate;
    cluster.until_status("it asks for pre-votes", follower, |status| asks(status.role));
    cluster.put(leader, "meanwhile", "written");
    wait(ELECTIONS);
    assert_eq!(cluster.status(follower).term, term);

    cluster.links().heal();
    cluster.until_status("it follows again", follower, |status| {
        status.leader == Some(MemberId(leader)) && status.role == Role::Follower
    });
    assert_eq!(cluster.get(follower, "meanwhile").as_deref(), Some("written"));
    assert_eq!((cluster.leader(), cluster.status(leader).term), (leader, term));
}

#[test]
fn without_pre_vote_an_isolated_member_raises_the_term() {
    let cluster = LocalCluster::start(|config| config.pre_vote = false);
    let follower = cluster.follower();
    let term = cluster.status(follower).term;
    cluster.links().isolate(follower, 1..=3);
    cluster.until_status("it raises its term", follower, |status| status.term > term + 1);
    cluster.links().heal();
    assert!(cluster.status(cluster.leader()).term > term);
}

#[test]
fn an_isolated_leader_steps_down_and_acknowledges_nothing() {
    let cluster = LocalCluster::start(short_timeout);
    let leader = cluster.leader();
    cluster.put(leader, "key", "old");
    cluster.links().isolate(leader, 1..=3);
    // This must hold before and after the leader steps down.
    for _ in 0..3 {
        cluster.try_put(leader, "key", "lost?").unwrap_err();
        assert_eq!(cluster.try_get(leader, "key"), Err(ReadError::Timeout));
    }
    cluster.until_status("it stepped down", leader, |status| {
        status.role != Role::Leader && status.leader.is_none()
    });
    let next = cluster.leader_of(&cluster.others(leader));
    cluster.put(next, "key", "new");

    cluster.links().heal();
    assert_eq!(cluster.get(leader, "key").as_deref(), Some("new"));
    cluster.assert_equal();
}

#[test]
fn an_old_leader_serves_no_stale_read() {
    // Without check-quorum the old leader does not step down.
    let cluster = LocalCluster::start(|config| {
        config.check_quorum = false;
        config.request_timeout = Duration::from_millis(700);
    });
    // On a busy machine, the leader may hear of an election just before it is isolated.
    let (deposed, leader) = until("there are two leaders", || {
        cluster.links().heal();
        let deposed = cluster.leader();
        cluster.put(deposed, "key", "old");
        cluster.links().isolate(deposed, 1..=3);
        let leader = cluster.leader_of(&cluster.others(deposed));
        (cluster.status(deposed).role == Role::Leader).then_some((deposed, leader))
    });
    cluster.put(leader, "key", "new");

    for _ in 0..5 {
        assert_eq!(cluster.status(deposed).role, Role::Leader);
        // The old leader's own value is old.
        assert_eq!(cluster.local(deposed, "key").as_deref(), Some("old"));
        assert_eq!(cluster.try_get(deposed, "key"), Err(ReadError::Timeout));
    }
    cluster.links().heal();
    assert_eq!(cluster.get(deposed, "key").as_deref(), Some("new"));
}

#[test]
fn a_leader_that_gets_no_answers_serves_no_stale_read() {
    // The others still get its heartbeats, but it gets no answers.
    let cluster = LocalCluster::start(short_timeout);
    let leader = cluster.leader();
    cluster.put(leader, "key", "old");
    let rest = cluster.others(leader);
    for other in &rest {
        cluster.links().cut((*other, leader));
    }
    assert_eq!(cluster.try_get(leader, "key"), Err(ReadError::Timeout));
    let next = cluster.leader_of(&rest);
    cluster.put(next, "key", "new");
    cluster.links().heal();
    assert_eq!(cluster.get(leader, "key").as_deref(), Some("new"));
}

#[test]
fn every_member_reads_every_acknowledged_write() {
    let cluster = LocalCluster::start(|_| {});
    for number in 0..60 {
        let (writer, value) = (number % 3 + 1, number.to_string());
        cluster.put(writer, "key", &value);
        for reader in 1..=3 {
            assert_eq!(cluster.get(reader, "key"), Some(value.clone()), "member {reader}");
        }
    }
}

#[test]
fn a_leader_hands_over() {
    let cluster = LocalCluster::start(|_| {});
    let leader = cluster.leader();
    let term = cluster.status(leader).term;
    let [first, second] = cluster.others(leader)[..] else { panic!() };
    cluster.transfer(first);
    assert!(cluster.status(first).term > term);
    // A follower forwards the request to the leader. A leader gives up a transfer after an election
    // timeout, so the test repeats the request.
    until("the leadership went on", || {
        cluster.server(leader).node.transfer_leader(MemberId(second));
        (cluster.leader() == second).then_some(())
    });
    cluster.put(leader, "key", "value");
    assert_eq!(cluster.get(first, "key").as_deref(), Some("value"));
}

#[test]
fn a_member_starts_an_election_on_request() {
    // With check-quorum the others do not vote while they have a leader.
    let cluster = LocalCluster::start(|config| config.check_quorum = false);
    let follower = cluster.follower();
    until("it leads", || {
        cluster.server(follower).node.campaign();
        (cluster.leader() == follower).then_some(())
    });
}
