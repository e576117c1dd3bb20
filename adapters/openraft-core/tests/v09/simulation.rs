//! Real rafts with openraft's default settings, on a simulated network with a paused clock.

use crate::Types;
use crate::shared::cluster::{MINUTE, heartbeat, put};
use crate::shared::simulated::{MS, cluster, host, host_with, join};
use openraft::network::{RPCOption, RaftNetwork};
use openraft::raft::AppendEntriesRequest;
use openraft::{BasicNode, Config, Entry, RaftNetworkFactory};
use raftwire_openraft_09::{GroupId, Serde};
use raftwire_testkit::links::Links;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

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
    let (links, mut groups) = (Links::new(20, MS), Vec::new());
    let hosts = [1, 2].map(|id| host_with(&links, id, |it| it.queue.bytes_max = 1 << 20));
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
    let [leader, _without_raft] = [1, 2].map(|id| host(&links, id));
    let mut network = leader.network_with::<Types, _>(GroupId(0), Serde);
    let mut client = network.new_client(2, &BasicNode::new(Links::address(2))).await;
    for (entries, backoff) in [(vec![Entry::default()], Duration::ZERO), (vec![], 500 * MS)] {
        let request = AppendEntriesRequest { entries, ..heartbeat(1, 1) };
        let error = client.append_entries(request, RPCOption::new(MINUTE)).await.unwrap_err();
        assert_eq!(client.backoff().next(), Some(backoff), "{error}");
    }
}
