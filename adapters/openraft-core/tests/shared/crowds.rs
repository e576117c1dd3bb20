//! Groups with many nodes, in which most nodes never talk to each other.

use super::cluster::{Node, WAIT};
use super::simulated::{MS, cluster, start, tasks};
use crate::adapter::{Serde, member_of};
use openraft::{Config, ServerState};
use raftwire::transport::StreamKind;
use raftwire_testkit::links::Links;
use tokio::time::{Instant, sleep};

/// The round trip is 2 ms.
fn links() -> Links {
    Links::new(100, MS / 2)
}

/// Returns the nodes with which `node` has a stream.
fn connected(node: &Node) -> Vec<u64> {
    let peers = node.host.transport().stats().into_iter();
    let open =
        peers.filter(|it| it.streams.iter().any(|it| it.is_incoming_open || it.is_outgoing_open));
    open.map(|it| it.id.0).collect()
}

async fn with_learners(links: &Links, voters: u64, all: u64) -> Vec<Node> {
    let mut nodes = cluster(links, voters, Serde).await;
    for id in voters + 1..=all {
        let learner = start(links, id, Config::default()).await;
        learner.applied(nodes[0].add_learner(id).await).await;
        nodes.push(learner);
    }
    nodes
}

/// Cuts the first node off until another one leads. Returns the id of that one.
async fn replace_leader(nodes: &[Node]) -> u64 {
    let others = || nodes[1..].iter().map(|it| member_of(&it.id));
    others().for_each(|other| nodes[0].host.transport().cut_to(other));
    let wait = nodes[1].raft.wait(WAIT);
    wait.metrics(|it| it.current_leader.is_some_and(|id| id != 1), "an election").await.unwrap();
    others().for_each(|other| nodes[0].host.transport().mend_peer(other));
    sleep(20_000 * MS).await;
    let wait = nodes[0].raft.wait(WAIT);
    let metrics = wait.metrics(|it| it.current_leader.is_some(), "a leader").await.unwrap();
    metrics.current_leader.unwrap()
}

#[tokio::test(start_paused = true)]
async fn idle_voters_cost_no_more_than_learners() {
    let mut costs = Vec::new();
    for voters in [5, 30] {
        let before = tasks();
        let nodes = with_learners(&links(), voters, 30).await;
        costs.push(tasks() - before);
        for node in &nodes {
            node.stop().await;
        }
        sleep(1000 * MS).await;
    }
    assert!(costs[1] <= costs[0], "tasks with 5 and with 30 voters: {costs:?}");
}

#[tokio::test(start_paused = true)]
async fn connections_for_an_election_and_with_a_former_leader_end() {
    for (voters, all) in [(9, 9), (3, 9)] {
        let nodes = with_learners(&links(), voters, all).await;
        for node in &nodes {
            node.put("shape", "round").await;
        }
        sleep(20_000 * MS).await;
        let before = tasks();
        let leader = replace_leader(&nodes).await;
        assert_ne!(leader, 1);
        for node in nodes.iter().filter(|it| it.id != leader) {
            let is_of_few_voters = voters == 3 && node.id <= voters;
            assert_eq!(connected(node).len(), if is_of_few_voters { 2 } else { 1 }, "{}", node.id);
            let status = |id: u64| node.host.transport().status(member_of(&id)).is_reachable;
            assert_eq!(status(leader), Some(true));
            assert!(node.id == 1 || status(1) == is_of_few_voters.then_some(true), "{}", node.id);
        }
        assert!(tasks() <= before, "{} tasks, and {before} before", tasks());
        for node in &nodes {
            node.stop().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_candidate_without_connections_wins_its_first_election() {
    let links = links();
    let mut nodes = Vec::new();
    for id in 1..=9 {
        nodes.push(start(&links, id, Config { enable_elect: false, ..Config::default() }).await);
    }
    nodes[0].found_up_to(9).await;
    let term = nodes[0].term().await;
    nodes[0].stop().await;
    sleep(20_000 * MS).await;
    assert_eq!(connected(&nodes[1]), [0; 0]);
    let began = Instant::now();
    nodes[1].raft.runtime_config().elect(true);
    let wait = nodes[1].raft.wait(WAIT);
    wait.metrics(|it| it.current_term > term, "a candidate").await.unwrap();
    let stood = began.elapsed();
    wait.state(ServerState::Leader, "an election").await.unwrap();
    assert_eq!(nodes[1].term().await, term + 1);
    assert!(began.elapsed() - stood <= 8 * MS, "{:?}", began.elapsed() - stood);
}

#[tokio::test(start_paused = true)]
async fn the_restart_of_one_of_many_voters_causes_no_election() {
    let links = links();
    let mut nodes = cluster(&links, 9, Serde).await;
    let term = nodes[0].term().await;
    for (round, down_ms) in (0..).zip([2500, 2630, 2760, 2890]) {
        nodes[8].reboot(&links, down_ms * MS).await;
        sleep(1000 * MS).await;
        assert_eq!(nodes[8].term().await, term, "{round}");
        assert_eq!(connected(&nodes[8]), [member_of(&1).0], "{round}");
        let leader = nodes[8].host.transport().peer(member_of(&1)).unwrap();
        assert!(leader.stream(StreamKind::MsgApp).is_incoming_open);
    }
}
