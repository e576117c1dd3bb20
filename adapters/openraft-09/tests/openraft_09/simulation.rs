//! Real rafts with openraft's default settings, on a simulated network with a paused clock.

use crate::Types;
use crate::shared::cluster::{MINUTE, put};
use crate::shared::simulated::{MS, cluster, host, join};
use openraft::network::{RPCOption, RaftNetwork};
use openraft::raft::AppendEntriesRequest;
use openraft::{BasicNode, Config, Entry, RaftNetworkFactory, Vote};
use raftwire::transport::QueueLimits;
use raftwire_openraft_09::{GroupId, Serde};
use raftwire_testkit::links::Links;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

#[tokio::test(start_paused = true)]
async fn large_entries_are_sent_once_and_cause_no_election() {
    for (megabits, count, bytes) in
        [(100, 1, 16 << 20), (100, 20, 300_000), (4, 1, 2 << 20), (1, 1, 30_000)]
    {
        let links = Links::new(megabits, MS);
        let nodes = cluster(&links, 3, Serde).await;
        let (before, begin, sent_before) =
            (nodes[0].term().await, Instant::now(), links.sent_bytes(1));
        for key in 0..count {
            nodes[0].raft.client_write_ff(put(&key.to_string(), &"v".repeat(bytes))).await.unwrap();
        }
        let index = nodes[0].write("small", "v").await;
        for node in &nodes {
            node.applied(index).await;
            assert_eq!(node.pairs().len(), count + 1);
            assert_eq!(node.term().await, before, "{megabits} Mbit/s");
        }
        let (sent, least) = (links.sent_bytes(1) - sent_before, 2 * count * bytes);
        assert!(sent < least + least / 8, "{sent} bytes at {megabits} Mbit/s");
        let on_the_link = Duration::from_micros(8 * least as u64) / megabits;
        assert!(
            begin.elapsed() < on_the_link * 3 / 2,
            "{:?} at {megabits} Mbit/s",
            begin.elapsed()
        );
        for node in &nodes {
            node.raft.shutdown().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn appends_succeed_if_a_round_trip_takes_nearly_a_heartbeat() {
    let nodes = cluster(&Links::new(100, 21 * MS), 3, Serde).await;
    for value in ["v".to_owned(), "v".repeat(1 << 20)] {
        timeout(1000 * MS, nodes[0].write("key", &value)).await.unwrap();
    }
}

/// openraft calls again at once after an error. If the call does not wait, the paused clock never moves.
#[tokio::test(start_paused = true)]
async fn a_group_that_finds_the_queue_full_waits_and_keeps_its_leader() {
    let (links, mut queue) = (Links::new(20, MS), QueueLimits::default());
    queue.bytes_max = 1 << 20;
    let (hosts, mut groups) = ([1, 2].map(|id| host(&links, id, queue)), Vec::new());
    for group in 0..3 {
        let leader = join(&hosts[0], group, 1, Config::default()).await;
        let follower = join(&hosts[1], group, 2, Config::default()).await;
        leader.found_up_to(2).await;
        groups.push((leader.term().await, leader, follower));
    }
    for ((_, leader, _), bytes) in groups.iter().zip([3 << 20, 2 << 20, 1]) {
        leader.raft.client_write_ff(put("key", &"v".repeat(bytes))).await.unwrap();
        sleep(5 * MS).await;
    }
    for (before, _, follower) in &groups {
        follower.applied(2).await;
        assert_eq!(follower.term().await, *before);
    }
}

/// The answer to the entry arrives a second late, during a later call that never reaches the follower.
#[tokio::test(start_paused = true)]
async fn an_old_answer_does_not_renew_the_lease_of_the_leader() {
    let links = Links::new(100, MS);
    let nodes = cluster(&links, 2, Serde).await;
    nodes[1].raft.runtime_config().elect(false);
    nodes[0].raft.client_write_ff(put("large", &"v".repeat(100_000))).await.unwrap();
    sleep(5 * MS).await;
    links.hold(2, 1);
    sleep(20 * MS).await;
    links.hold(1, 2);
    sleep(1000 * MS).await;
    links.release(2, 1);
    sleep(100 * MS).await;
    let since = nodes[0].raft.metrics().borrow().millis_since_quorum_ack;
    assert!(since > Some(1000), "{since:?}");
}

/// openraft sends a heartbeat for each read that the application makes without a `Forwarder`.
#[tokio::test(start_paused = true)]
async fn the_heartbeats_of_reads_take_no_place_of_an_append() {
    let nodes = cluster(&Links::new(1000, MS), 3, Serde).await;
    let before = nodes[0].term().await;
    for round in 0..10 {
        let reads = || {
            for raft in std::iter::repeat_n(nodes[0].raft.clone(), 300) {
                tokio::spawn(async move { raft.get_read_log_id().await.is_ok() });
            }
        };
        // The commit of the first write is a heartbeat too, and its refusal must not delay the second write.
        let begin = Instant::now();
        for key in ["first", "second", "third"] {
            reads();
            tokio::task::yield_now().await;
            nodes[0].write(key, "value").await;
        }
        assert!(begin.elapsed() < 100 * MS, "{:?} in round {round}", begin.elapsed());
    }
    assert_eq!(nodes[1].term().await, before);
}

/// After a refusal, a snapshot may bring the node up to date. Then only heartbeats follow.
#[tokio::test(start_paused = true)]
async fn a_failed_heartbeat_brings_the_backoff_back_after_a_refusal() {
    let links = Links::new(1000, MS);
    let [leader, _without_raft] = [1, 2].map(|id| host(&links, id, QueueLimits::default()));
    let mut network = leader.network_with::<Types, _>(GroupId(0), Serde);
    let mut client = network.new_client(2, &BasicNode::new(Links::address(2))).await;
    for (entries, backoff) in [(vec![Entry::default()], Duration::ZERO), (vec![], 500 * MS)] {
        let vote = Vote::new_committed(1, 1);
        let request =
            AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
        let error = client.append_entries(request, RPCOption::new(MINUTE)).await.unwrap_err();
        assert_eq!(client.backoff().next(), Some(backoff), "{error}");
    }
}
