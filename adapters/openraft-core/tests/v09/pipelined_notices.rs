//! The notices of commits between distant nodes, with a paused clock.

use crate::shared::cluster::{Node, put};
use crate::shared::simulated::{MS, cluster, cluster_with, distant};
use raftwire_openraft_09::{GroupId, Host, Serde};
use raftwire_testkit::links::Links;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const ROUND_TRIP: Duration = Duration::from_millis(40);

async fn pipelined(links: &Links, count: u64) -> Vec<Node> {
    let network = |_, host: &Host| host.network_with(GroupId(0), Serde).with_pipelined_notices();
    cluster_with(links, count, network).await
}

#[tokio::test(start_paused = true)]
async fn a_write_takes_one_round_trip_and_the_followers_learn_of_it_at_once() {
    for count in [2, 3, 5] {
        let nodes = pipelined(&distant(ROUND_TRIP), count).await;
        let time = nodes[0].write_time(1, 50).await;
        assert!((ROUND_TRIP..=ROUND_TRIP * 11 / 10).contains(&time), "{time:?}, {count} nodes");
        let (index, committed) = (nodes[0].write("last", "value").await, Instant::now());
        for node in &nodes {
            node.applied(index).await;
        }
        assert!(committed.elapsed() <= ROUND_TRIP / 2 + 2 * MS, "{:?}", committed.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn without_the_setting_a_write_waits_for_the_answer_to_the_notice() {
    let nodes = cluster(&distant(ROUND_TRIP), 3, Serde).await;
    let time = nodes[0].write_time(1, 50).await;
    assert!(time > ROUND_TRIP * 3 / 2, "{time:?}");
}

/// Cuts the link at several points in openraft's heartbeat cycle. The write follows immediately, or after some heartbeats.
#[tokio::test(start_paused = true)]
async fn a_leader_that_is_cut_off_confirms_no_read_and_commits_nothing() {
    for writes in 2..8 {
        let links = distant(ROUND_TRIP);
        let nodes = pipelined(&links, 2).await;
        let raft = &nodes[0].raft;
        nodes[1].raft.runtime_config().elect(false);
        nodes[0].write_time(1, writes).await;
        links.hold(2, 1);
        let last_answered = Instant::now() - ROUND_TRIP;
        let late_write = async {
            sleep(writes % 2 * 200 * MS).await;
            timeout(500 * MS, raft.client_write(put("color", "blue"))).await
        };
        let (read, written) = tokio::join!(raft.get_read_log_id(), late_write);
        assert!(read.is_err() && written.is_err(), "{read:?}, {written:?}");
        let mut metrics = raft.metrics();
        metrics.mark_unchanged();
        metrics.changed().await.unwrap();
        let since = Duration::from_millis(metrics.borrow().millis_since_quorum_ack.unwrap());
        let error_max = Duration::from_millis(raft.config().heartbeat_interval);
        assert!(since + error_max >= last_answered.elapsed(), "{since:?}");
    }
}
