//! Real rafts on a simulated network, with a paused clock.

use crate::shared::cluster::{Node, WAIT, heartbeat, put};
use crate::shared::simulated::{MS, cluster, distant, join, start};
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::{BasicNode, Config, RaftNetworkFactory, ReadPolicy};
use raftwire::transport::StreamKind;
use raftwire_openraft_010::{GroupId, Serde, member_id};
use raftwire_testkit::links::Links;
use tokio::time::{Instant, sleep, timeout};

fn appends(from: &Node, to: u64) -> u64 {
    let stats = from.host.transport().peer(member_id(to)).unwrap();
    stats.stream(StreamKind::MsgApp).written_messages
}

#[tokio::test(start_paused = true)]
async fn a_new_node_gets_the_parts_of_a_request_once() {
    let links = Links::new(100, MS);
    let leader = cluster(&links, 1, Serde).await.remove(0);
    for _ in 0..6 {
        leader.write("large", &"v".repeat(1 << 20)).await;
    }
    let learner = start(&links, 2, Config::default()).await;
    learner.applied(leader.add_learner(2).await).await;
    sleep(2000 * MS).await;
    // openraft first probes at the start of its term. The node refuses that one part.
    assert!(links.sent_bytes(1) < 8 << 20, "{} bytes", links.sent_bytes(1));
}

#[tokio::test(start_paused = true)]
async fn appends_succeed_if_a_round_trip_takes_nearly_a_heartbeat() {
    let links = Links::new(100, 22 * MS);
    let nodes = cluster(&links, 3, Serde).await;
    for round in 0..20 {
        let begin = Instant::now();
        nodes[0].write("round", &round.to_string()).await;
        assert!(begin.elapsed() < 50 * MS, "{:?} in round {round}", begin.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_takes_one_round_trip_with_one_writer_and_with_a_thousand() {
    let nodes = cluster(&distant(30 * MS), 3, Serde).await;
    for (writers, count) in [(1, 50), (1000, 4)] {
        let time = nodes[0].write_time(writers, count).await;
        assert!((30 * MS..=33 * MS).contains(&time), "{time:?} with {writers} writers");
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_entry_of_one_group_does_not_stop_another_group() {
    let links = Links::new(100, MS);
    let (large, mut small) = (cluster(&links, 3, Serde).await, Vec::new());
    for (id, node) in (1..).zip(&large) {
        small.push(join(&node.host, 1, id, Config::default()).await);
    }
    small[0].found_up_to(3).await;
    let value = "v".repeat(8 << 20);
    let later = async {
        sleep(10 * MS).await;
        small[0].write("small", &value[..1 << 20]).await
    };
    let (_, index) = tokio::join!(large[0].write("large", &value), later);
    small[2].applied(index).await;
    assert_eq!(small[2].term().await, 1);
    sleep(2000 * MS).await;
    assert!(links.sent_bytes(1) < 19 << 20, "{} bytes", links.sent_bytes(1));
}

#[tokio::test(start_paused = true)]
async fn a_commit_of_one_proposer_takes_one_append_for_each_follower() {
    let nodes = cluster(&Links::new(1000, MS), 3, Serde).await;
    let (before, mut index) = ([2, 3].map(|id| appends(&nodes[0], id)), 0);
    for _ in 0..100 {
        index = nodes[0].write("key", "value").await;
    }
    // The followers still learn of the last commit before the next heartbeat.
    let begin = Instant::now();
    for (id, before) in (2..).zip(before) {
        nodes[usize::try_from(id).unwrap() - 1].applied(index).await;
        let appends = appends(&nodes[0], id) - before;
        assert!((100..=103).contains(&appends), "{appends}");
    }
    assert!(begin.elapsed() < 6 * MS, "{:?}", begin.elapsed());
}

/// openraft does not cancel a heartbeat, and sends no other one meanwhile.
#[tokio::test(start_paused = true)]
async fn each_lost_heartbeat_ends_in_time_also_while_entries_are_queued() {
    let links = Links::new(1, MS);
    let leader = cluster(&links, 2, Serde).await.remove(0);
    let metrics = leader.raft.wait(WAIT).current_leader(1, "the leader").await.unwrap();
    let node = metrics.membership_config.membership().get_node(&2).unwrap();
    let mut network: crate::Network = leader.host.network_with(GroupId(1), Serde);
    let mut client = network.new_heartbeat_client(2, node).await;
    let writer = leader.raft.clone();
    tokio::spawn(async move { writer.client_write(put("large", &"v".repeat(16 << 20))).await });
    sleep(100 * MS).await;
    links.hold(2, 1);
    for limit in [40 * MS, 80 * MS, 160 * MS] {
        let (begin, request) = (Instant::now(), heartbeat(metrics.current_term, 1));
        client.append_entries(request, RPCOption::new(40 * MS)).await.unwrap_err();
        assert!((limit..=limit + MS).contains(&begin.elapsed()), "{:?}", begin.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn the_deadline_of_a_heartbeat_follows_the_round_trip() {
    let links = distant(30 * MS);
    let nodes = cluster(&links, 2, Serde).await;
    let _follower = join(&nodes[1].host, 1, 2, Config::default()).await;
    let mut network: crate::Network = nodes[0].host.network_with(GroupId(1), Serde);
    let mut client = network.new_heartbeat_client(2, &BasicNode::new(nodes[1].host.url())).await;
    let mut beat = async |interval| {
        let (begin, request) = (Instant::now(), heartbeat(1, 1));
        let result = client.append_entries(request, RPCOption::new(interval)).await;
        result.map(drop).map_err(|_| begin.elapsed())
    };
    sleep(1000 * MS).await;
    for round in 0..10 {
        assert_eq!(beat(10 * MS).await.is_ok(), round >= 2, "round {round}");
    }
    // One answer that is quick for its interval ends the long deadlines.
    beat(100 * MS).await.unwrap();
    links.hold(2, 1);
    assert!(beat(100 * MS).await.unwrap_err() <= 101 * MS);
}

/// The answers of a follower wait on their way, as they do in the socket of a leader that is paused.
#[tokio::test(start_paused = true)]
async fn old_answers_confirm_no_read_of_a_deposed_leader() {
    for pause in [1, 10] {
        let links = Links::new(1000, MS);
        let patient = Config {
            heartbeat_interval: 10_000,
            election_timeout_min: 60_000,
            election_timeout_max: 61_000,
            ..Config::default()
        };
        let old = start(&links, 1, patient).await;
        let manual = Config { enable_elect: false, ..Config::default() };
        let new = start(&links, 2, manual.clone()).await;
        let _third = start(&links, 3, manual).await;
        old.found_up_to(3).await;
        old.write("color", "green").await;
        sleep(100 * MS).await;

        [2, 3].into_iter().for_each(|id| links.hold(id, 1));
        let mut answered = Vec::new();
        for color in ["red", "pink"] {
            let writer = old.raft.clone();
            tokio::spawn(async move { writer.client_write(put("color", color)).await });
            sleep(10 * MS).await;
            answered.push(Instant::now());
        }
        sleep(1000 * MS).await;
        [2, 3].into_iter().for_each(|id| links.hold(1, id));
        // The followers refuse to vote while they trust the old leader.
        sleep(400 * MS).await;
        new.raft.trigger().elect(false).await.unwrap();
        sleep(100 * MS).await;
        new.write("color", "blue").await;

        let answers = async {
            // The first answer commits a write. So openraft makes a new request, before the second answer arrives.
            for time in answered {
                sleep(pause * MS).await;
                links.hold_after(3, 1, time);
            }
        };
        let read = timeout(1000 * MS, old.raft.ensure_linearizable(ReadPolicy::ReadIndex));
        let (read, ()) = tokio::join!(read, answers);
        assert!(!matches!(read, Ok(Ok(_))), "the old leader reads {:?}", old.pairs());
    }
}
