//! Tests how writes are batched when the log syncs to a disk. The clock is paused, and its timers have steps of a millisecond.

use crate::shared::batches::PACKING;
use crate::shared::cluster::{MINUTE, Node, WAIT, put};
use crate::shared::simulated::{MS, distant, host};
use crate::store::{Command, Store};
use crate::{Log, Raft};
use futures_util::future::join_all;
use openraft::Config;
use raftwire::transport::StreamKind;
use raftwire_openraft_09::{ErrorKind, GroupId, Packing, Serde, member_of};
use raftwire_services::disk::Syncer;
use raftwire_services::openraft::Synced;
use raftwire_testkit::links::Links;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

/// Starts three nodes that hold an election only when they are told to. The first one leads.
async fn three(links: &Links, sync: Duration, is_packed: bool) -> Vec<Node> {
    let config = Config {
        heartbeat_interval: 500,
        election_timeout_min: 1000,
        election_timeout_max: 1001,
        enable_elect: false,
        ..Config::default()
    };
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let host = host(links, id);
        let network = host.network_with(GroupId(0), Serde);
        let (log, store, config) = (Log::new(), Store::default(), Arc::new(config.clone()));
        let synced = Synced(log.clone(), Some(Syncer::new(move || sync)));
        let raft = Raft::new(id, config, network.clone(), synced, store.clone()).await.unwrap();
        network.serve(&raft);
        let forwarder = network.forwarder(&raft, Serde).with_timeout(10 * MINUTE);
        forwarder.set_packing(is_packed.then_some(PACKING));
        nodes.push(Node { id, host, raft, network, log, store, forwarder });
    }
    nodes[0].found_up_to(3).await;
    nodes
}

/// Returns the mean latency of writers that each pause at random before each of their writes.
async fn latency(node: &Node, writers: u32, pause_max: Duration) -> Duration {
    let (writes, mut tasks) = ((256 / writers).max(2), JoinSet::new());
    for writer in 0..writers {
        let (forwarder, mut rng) =
            (node.forwarder.clone(), fastrand::Rng::with_seed(writer.into()));
        tasks.spawn(async move {
            let mut waited = Duration::ZERO;
            for _ in 0..writes {
                sleep(pause_max.mul_f64(rng.f64())).await;
                let began = Instant::now();
                forwarder.write(put("key", "value")).await.unwrap();
                waited += began.elapsed();
            }
            waited
        });
    }
    tasks.join_all().await.into_iter().sum::<Duration>() / (writers * writes)
}

/// Returns the latency without packing, and with it.
async fn compare(at: usize, writers: u32, sync_ms: u32, round_trip_ms: u32) -> [Duration; 2] {
    let mut latencies = [Duration::ZERO; 2];
    for (is_packed, found) in [false, true].into_iter().zip(&mut latencies) {
        let links = distant(round_trip_ms * MS);
        let nodes = three(&links, sync_ms * MS, is_packed).await;
        *found = latency(&nodes[at], writers, 14 * sync_ms * MS).await;
        for node in nodes {
            node.raft.shutdown().await.unwrap();
            node.host.stop().await;
        }
    }
    latencies
}

#[tokio::test(start_paused = true)]
async fn packing_is_never_slower_at_any_load_or_distance() {
    for (sync_ms, round_trip_ms) in [(1, 2), (1, 40), (10, 2), (10, 40)] {
        for (at, writers) in [(0, 1), (0, 4), (1, 4), (0, 32), (1, 32), (0, 512)] {
            let [single, packed] = compare(at, writers, sync_ms, round_trip_ms).await;
            let load = format!("{writers} writers at {at}, sync {sync_ms}, trip {round_trip_ms}");
            println!("{load}: {single:?}, packed {packed:?}");
            // Allow 5 % for noise. On a mostly idle disk, the latency depends on when each write happens to arrive.
            assert!(packed <= single + single / 20, "{load}: {packed:?} against {single:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn writers_that_do_not_move_in_step_share_their_syncs() {
    for at in [0, 1] {
        let [single, packed] = compare(at, 64, 10, 2).await;
        assert!(packed * 6 < single, "at {at}: {packed:?} against {single:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_commits_while_the_leader_still_syncs_its_rest() {
    // Packing skips commands above 4 KiB, so each of these gets its own entry.
    let value = "v".repeat(5000);
    for (at, is_packed) in [(0, false), (1, false), (0, true), (1, true)] {
        let links = distant(2 * MS);
        let (nodes, began) = (three(&links, 10 * MS, is_packed).await, Instant::now());
        let write = async |_| {
            nodes[at].forwarder.write(put("key", &value)).await.unwrap();
            began.elapsed()
        };
        let mut ends = vec![Duration::ZERO];
        ends.extend(join_all((0..100).map(write)).await);
        // A pause of 150 ms would cause an election with openraft's default settings.
        assert!(ends.array_windows().all(|[one, next]| *next < *one + 100 * MS), "{ends:?}");
        assert!(began.elapsed() < 1250 * MS, "{ends:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn packs_that_never_commit_hold_up_no_write_under_the_next_leader() {
    let links = distant(2 * MS);
    let (nodes, mut hanging) = (three(&links, 10 * MS, true).await, JoinSet::new());
    [2, 3].into_iter().for_each(|follower| links.hold(1, follower));
    for _ in 0..50 {
        let forwarder = nodes[0].forwarder.clone();
        hanging.spawn(async move { forwarder.write(put("old", "1")).await });
        sleep(2 * MS).await;
    }
    // The followers give no vote until the leader's lease has ended.
    sleep(3000 * MS).await;
    nodes[1].raft.trigger().elect().await.unwrap();
    nodes[1].raft.wait(WAIT).current_leader(2, "an election").await.unwrap();
    [2, 3].into_iter().for_each(|follower| links.release(1, follower));
    nodes[0].raft.wait(WAIT).current_leader(2, "the new leader").await.unwrap();
    assert!(latency(&nodes[0], 64, 20 * MS).await < 200 * MS);
}

#[tokio::test(start_paused = true)]
async fn a_write_that_times_out_behind_a_sync_never_reaches_the_log() {
    let links = distant(2 * MS);
    let nodes = three(&links, 100 * MS, true).await;
    let write = async |key, delay_ms: u32, timeout_ms: u32| {
        sleep(delay_ms * MS).await;
        let (began, forwarder) = (Instant::now(), nodes[0].forwarder.clone());
        let written = forwarder.with_timeout(timeout_ms * MS).write(put(key, "1")).await;
        written.map(drop).map_err(|error| (error.kind(), began.elapsed()))
    };
    let results = tokio::join!(
        write("a", 0, 5000),
        write("b", 5, 5000),
        write("late", 10, 30),
        write("c", 15, 5000)
    );
    assert_eq!(results, (Ok(()), Ok(()), Err((ErrorKind::Timeout, 30 * MS)), Ok(())));
    assert!(nodes[0].pairs().keys().eq(["a", "b", "c"]));
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_write_that_is_dropped_behind_a_sync_never_reaches_the_log() {
    let nodes = three(&distant(2 * MS), 100 * MS, true).await;
    nodes[1].put("a", "1").await;
    let write = async |key, delay_ms: u32, timeout_ms: u32| {
        sleep(delay_ms * MS).await;
        tokio::time::timeout(timeout_ms * MS, nodes[1].put(key, "1")).await.is_ok()
    };
    let results = tokio::join!(
        write("a", 0, 5000),
        write("b", 5, 5000),
        write("dropped", 10, 30),
        write("c", 10, 5000)
    );
    assert_eq!(results, (true, true, false, true));
    assert!(nodes[0].pairs().keys().eq(["a", "b", "c"]));
}

#[tokio::test(start_paused = true)]
async fn appends_replace_the_notices_although_each_takes_2_ms() {
    let links = distant(2 * MS);
    let nodes = three(&links, Duration::ZERO, false).await;
    let peer = || nodes[0].host.transport().peer(member_of(&2)).unwrap();
    let before = peer().stream(StreamKind::Message).written_messages;
    nodes[0].write_time(1, 100).await;
    let notices = peer().stream(StreamKind::Message).written_messages - before;
    assert!(notices < 10, "{notices} notices");
}

#[tokio::test(start_paused = true)]
async fn a_write_gets_its_response_although_a_later_entry_of_its_batch_fails() {
    let nodes = three(&distant(2 * MS), 10 * MS, true).await;
    nodes[0].forwarder.set_packing(Some(Packing::new(Command::Many, |_, _| panic!("planted"))));
    let write = async |value: &str| nodes[0].forwarder.write(put("key", value)).await.is_ok();
    let large = "v".repeat(5000);
    let written =
        tokio::join!(biased; write("alone"), write(&large), write("packed"), write("packed"));
    assert_eq!(written, (true, true, false, false));
}
