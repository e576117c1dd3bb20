//! The appends to a follower that the quorum does not need.

use super::cluster::Node;
use super::simulated::{MS, on_lan};
use crate::adapter::member_of;
use openraft::Config;
use raftwire::raftpb::Message;
use raftwire::transport::StreamKind;
use raftwire_testkit::lan::Lan;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Starts three nodes. Node 2 answers the leader sooner than node 3.
async fn start(config: Config, defers: bool) -> (Arc<Lan<Message>>, Vec<Node>) {
    let (lan, nodes) = on_lan(3, &config, |it| it.defers_appends = defers).await;
    lan.delay(2, 100);
    lan.delay(3, 150);
    (lan, nodes)
}

/// Writes 300 times. Returns the writes to the sockets of node 2 and 3, and the time of the slowest commit.
async fn write_values(nodes: &[Node], value: &str) -> ([u64; 2], Duration) {
    let peer = |id| nodes[0].host.transport().peer(member_of(&id)).unwrap();
    let writes = || [2, 3].map(|id| peer(id).stream(StreamKind::MsgApp).write_calls);
    let (before, mut slowest) = (writes(), Duration::ZERO);
    for _ in 0..300 {
        let began = Instant::now();
        nodes[0].write("key", value).await;
        slowest = slowest.max(began.elapsed());
    }
    ([0, 1].map(|at| writes()[at] - before[at]), slowest)
}

async fn write_in_a_row(nodes: &[Node]) -> ([u64; 2], Duration) {
    write_values(nodes, "value").await
}

#[tokio::test(start_paused = true)]
async fn large_appends_are_not_deferred() {
    let (_lan, nodes) = start(Config::default(), true).await;
    let ([_, large], _) = write_values(&nodes, &"v".repeat(33 << 10)).await;
    let ([_, small], _) = write_values(&nodes, &"v".repeat(1 << 10)).await;
    assert!(large > 180 && small < 75, "{large} {small}");
}

#[tokio::test(start_paused = true)]
async fn the_slower_follower_gets_few_writes_and_is_at_most_a_moment_behind() {
    let (lan, nodes) = start(Config::default(), true).await;
    let ([fast, slow], slowest) = write_in_a_row(&nodes).await;
    assert!(fast >= 300 && slow < 75 && slowest < MS / 3, "{fast} {slow} {slowest:?}");

    lan.delay(2, 350);
    let ([slow, fast], slowest) = write_in_a_row(&nodes).await;
    assert!(fast > 250 && slow < 100 && slowest < MS, "{fast} {slow} {slowest:?}");

    let (index, began) = (nodes[0].write("last", "value").await, Instant::now());
    nodes[1].applied(index).await;
    assert!(began.elapsed() < 5 * MS, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn the_straggler_takes_the_place_of_a_follower_that_fails() {
    let (_lan, nodes) = start(Config::default(), true).await;
    write_in_a_row(&nodes).await;
    [1, 3].iter().for_each(|id| nodes[1].host.transport().cut_peer(member_of(id)));
    let began = Instant::now();
    let (_, slowest) = write_in_a_row(&nodes).await;
    assert!(slowest < 3 * MS && began.elapsed() < 60 * MS, "{slowest:?} {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_clients_gets_its_appends_at_once() {
    let (_lan, nodes) = start(Config::default(), true).await;
    nodes[2].get("key").await;
    assert!(write_in_a_row(&nodes).await.0[1] > 180);
    sleep(10_000 * MS).await;
    assert!(write_in_a_row(&nodes).await.0[1] < 75);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deferred_without_the_setting_or_with_a_short_log() {
    let short = Config { max_in_snapshot_log_to_keep: 10, ..Config::default() };
    for (config, defers) in [(Config::default(), false), (short, true)] {
        let (_lan, nodes) = start(config, defers).await;
        assert!(write_in_a_row(&nodes).await.0[1] > 180, "{defers}");
    }
}

/// The leader cannot see that these writers wait for node 3.
#[tokio::test(start_paused = true)]
async fn writers_that_wait_for_the_straggler_are_hardly_slower() {
    let time = async |defers| {
        let (_lan, nodes) = start(Config::default(), defers).await;
        let writer = async |burst| {
            for _ in 0..300 {
                for _ in 0..burst {
                    nodes[0].write("key", "value").await;
                }
                nodes[2].applied(nodes[0].write("key", "value").await).await;
            }
        };
        let began = Instant::now();
        tokio::join!(writer(0), writer(1));
        began.elapsed()
    };
    let (with, without) = (time(true).await, time(false).await);
    assert!(with < without * 5 / 4, "{with:?} {without:?}");
}

#[tokio::test(start_paused = true)]
async fn a_straggler_that_needs_several_requests_to_catch_up_does_not_fall_behind() {
    let (_lan, nodes) = start(Config { max_payload_entries: 4, ..Config::default() }, true).await;
    write_in_a_row(&nodes).await;
    let (index, began) = (nodes[0].write("last", "value").await, Instant::now());
    nodes[2].applied(index).await;
    assert!(began.elapsed() < 5 * MS, "{:?}", began.elapsed());
}
