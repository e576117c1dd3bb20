//! Elections, transfers of leadership, and linearizable reads.

use raftwire::MemberId;
use raftwire_consensus::{NodeConfig, ReadError};
use raftwire_memberkit::{Cluster, until_true};
use std::time::Duration;

fn short_timeout(config: &mut NodeConfig) {
    config.request_timeout = Duration::from_secs(1);
}

#[test]
fn a_leader_that_gets_no_answers_serves_no_stale_read() {
    // The others still get its heartbeats, but it gets no answers.
    let cluster = Cluster::start_local(short_timeout);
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
    let cluster = Cluster::start_local(|_| {});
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
    let cluster = Cluster::start_local(|_| {});
    let leader = cluster.leader();
    let term = cluster.status(leader).term;
    let [first, second] = cluster.others(leader)[..] else { panic!() };
    cluster.lead(first);
    assert!(cluster.status(first).term > term);
    // A follower forwards the request to the leader. A leader gives up a transfer after an election
    // timeout, so the test repeats the request.
    until_true("the leadership went on", || {
        cluster[leader].node().transfer_leader(MemberId(second));
        cluster.leader() == second
    });
    cluster.put(leader, "key", "value");
    assert_eq!(cluster.get(first, "key").as_deref(), Some("value"));
}

#[test]
fn a_member_starts_an_election_on_request() {
    // With check-quorum the others do not vote while they have a leader.
    let cluster = Cluster::start_local(|config| config.check_quorum = false);
    let follower = cluster.follower();
    until_true("it leads", || {
        cluster[follower].node().campaign();
        cluster.leader() == follower
    });
}
