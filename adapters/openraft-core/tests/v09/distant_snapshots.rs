//! Snapshots between distant nodes, in simulated time.
//!
//! tokio's paused clock does not advance while a thread reads or saves a snapshot. So these tests advance the clock
//! whenever all their tasks and threads are idle. They read the thread states from Linux's `/proc`.

use crate::Types;
use crate::shared::cluster::{MINUTE, Node, heartbeat};
use crate::shared::simulated::{MS, distant, host, start};
use openraft::network::{RPCOption, RaftNetwork};
use openraft::raft::InstallSnapshotRequest;
use openraft::{BasicNode, CommittedLeaderId, Config, LogId, RaftNetworkFactory};
use openraft::{Snapshot, SnapshotMeta, Vote};
use raftwire_openraft_09::{Client, Format, GroupId, Serde};
use raftwire_testkit::links::Links;
use std::collections::BTreeMap;
use std::future::pending;
use std::io::Cursor;
use std::time::Duration;
use std::{fs, thread};
use tokio::runtime::{Builder, Handle};
use tokio::time::{Instant, advance};

const ROUND_TRIP: Duration = Duration::from_millis(40);

#[test]
fn a_snapshot_of_30_mib_takes_at_most_ten_round_trips() {
    simulate("quick-snapshot", async || {
        let (node, mut client) = pair(&distant(ROUND_TRIP)).await;
        let ((pairs, snapshot), began) = (snapshot(30 << 20), Instant::now());
        let vote = Vote::new_committed(1, 1);
        let sent = client.full_snapshot(vote, snapshot, pending(), RPCOption::new(MINUTE)).await;
        assert!(began.elapsed() <= 10 * ROUND_TRIP, "{:?}", began.elapsed());
        assert!(sent.unwrap().vote == vote && node.pairs() == pairs);
    });
}

#[test]
#[allow(deprecated, reason = "only with openraft's feature `generic-snapshot-data`")]
fn a_node_takes_short_chunks_one_after_the_other() {
    simulate("short-chunks", async || {
        let (node, mut client) = pair(&distant(ROUND_TRIP)).await;
        let (pairs, Snapshot { meta, snapshot }) = snapshot(30 << 20);
        let began = Instant::now();
        for (offset, data) in (0..).step_by(3 << 20).zip(snapshot.get_ref().chunks(3 << 20)) {
            let (vote, meta, done) =
                (Vote::new_committed(1, 1), meta.clone(), data.len() < 3 << 20);
            let chunk = InstallSnapshotRequest { vote, meta, offset, data: data.to_vec(), done };
            client.install_snapshot(chunk, RPCOption::new(MINUTE)).await.unwrap();
        }
        assert!(began.elapsed() > 10 * ROUND_TRIP, "{:?}", began.elapsed());
        assert!(node.pairs() == pairs);
    });
}

#[test]
fn a_higher_vote_ends_a_snapshot_on_its_way() {
    simulate("higher-vote", async || {
        let links = Links::new(400, 5 * MS);
        let (node, mut client) = pair(&links).await;
        let (old, new) = (Vote::new_committed(1, 1), Vote::new_committed(2, 3));
        let send =
            client.full_snapshot(old, snapshot(30 << 20).1, pending(), RPCOption::new(MINUTE));
        let depose = async {
            while links.sent_bytes(1) < 4 << 20 {
                tokio::time::sleep(MS).await;
            }
            node.raft.append_entries(heartbeat(2, 3)).await.unwrap();
        };
        assert_eq!(tokio::join!(send, depose).0.unwrap().vote, new);
        assert!(
            links.sent_bytes(1) < 20 << 20 && node.pairs().is_empty(),
            "{}",
            links.sent_bytes(1)
        );
    });
}

/// Returns node 2, and the client that node 1 has for it.
async fn pair(links: &Links) -> (Node, Client<Types>) {
    let node = start(links, 2, Config::default()).await;
    let mut network = host(links, 1).network_with(GroupId(0), Serde);
    (node, network.new_client(2, &BasicNode::new(Links::address(2))).await)
}

fn snapshot(bytes: usize) -> (BTreeMap<String, String>, Snapshot<Types>) {
    let pairs = BTreeMap::from([("key".to_owned(), "abcdefg".repeat(bytes / 7))]);
    let last_log_id = Some(LogId::new(CommittedLeaderId::new(1, 1), 5));
    let meta = SnapshotMeta { last_log_id, ..SnapshotMeta::default() };
    let snapshot = Box::new(Cursor::new(Serde::encode(&pairs).unwrap().to_vec()));
    (pairs, Snapshot { meta, snapshot })
}

/// Runs a test on threads named `name`. The name must be unique and at most 15 bytes long.
fn simulate(name: &'static str, test: impl AsyncFnOnce() + Send + 'static) {
    let run = move || {
        let mut runtime = Builder::new_current_thread();
        runtime.enable_all().start_paused(true).thread_name(name).build().unwrap().block_on(
            async {
                tokio::spawn(move_clock(name));
                test().await;
            },
        );
    };
    // A thread that waits for a lock of another test would count as idle.
    raftwire_testkit::alone(|| {
        thread::Builder::new().name(name.to_owned()).spawn(run).unwrap().join().unwrap();
    });
}

async fn move_clock(name: &str) {
    loop {
        // Each yield lets up to 61 tasks run.
        for _ in 0..20 {
            tokio::task::yield_now().await;
        }
        // The count includes this thread. Check the task queue too: another thread may have woken a task before going idle.
        if running_threads(name) > 1 {
            thread::park_timeout(MS);
        } else if Handle::current().metrics().global_queue_depth() == 0 {
            advance(MS).await;
        }
    }
}

fn running_threads(name: &str) -> usize {
    let (named, waiting) = (format!("({name}) "), format!("({name}) S"));
    let threads = fs::read_dir("/proc/self/task").unwrap();
    let states = threads.filter_map(|it| fs::read_to_string(it.ok()?.path().join("stat")).ok());
    states.filter(|it| it.contains(&named) && !it.contains(&waiting)).count()
}
