//! A follower catches up over a slow link, and gets each entry about once.

use crate::cluster::{Host, Node};
use crate::raw_node_with;
use raft::eraftpb::MessageType::MsgAppend;
use raft::storage::MemStorage;
use raftwire_raft_rs_any::{Input, MemberId};
use raftwire_testkit::links::Links;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const MIB: usize = 1 << 20;
const TURN: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Streams,
    Replicas,
    /// The follower opens no streams.
    Posted,
}

const WAYS: [Way; 3] = [Way::Streams, Way::Replicas, Way::Posted];

/// A leader, and a learner that has not got anything yet.
struct Pair {
    links: Links,
    nodes: [Node; 2],
    turns: u32,
    /// The follower's application drops the first append that has this entry.
    loses: Option<u64>,
    /// The follower answers on an old network.
    bypasses: bool,
}

impl Pair {
    async fn start(way: Way, bytes_per_second: usize, max_size_per_msg: u64) -> Self {
        let links = Links::with_rate(u32::try_from(bytes_per_second).unwrap(), TURN);
        let replica = |host| if way == Way::Replicas { host + 100 } else { host };
        let mut nodes = [1, 2].map(|id| {
            let host = Host::start(id, |it| {
                links.configure(it);
                it.has_groups = way == Way::Replicas;
                if way == Way::Posted {
                    // The leader waits this long before it pushes streams.
                    it.redial.wait_max = Duration::from_secs(3600);
                }
            });
            links.plug(id, host.network.transport());
            host.network.set_replica(replica(3 - id), MemberId(3 - id)).unwrap();
            let log = MemStorage::new_with_conf_state((vec![replica(1)], vec![replica(2)]));
            let config = raft::Config { max_size_per_msg, ..raft::Config::new(replica(id)) };
            Node::new(host, raw_node_with(&config, log))
        });
        nodes[0].raw.campaign().unwrap();
        nodes[0].turn();
        nodes[0].host.network.set_peer(2, Links::address(2)).unwrap();
        let leader = if way == Way::Posted { 9 } else { 1 };
        nodes[1].host.network.set_peer(1, Links::address(leader)).unwrap();
        sleep(Duration::from_millis(200)).await;
        let mut pair = Self { links, nodes, turns: 0, loses: None, bypasses: false };
        pair.catch_up().await;
        while pair.nodes[0].raw.raft.prs().get(replica(2)).unwrap().matched == 0 {
            pair.turn().await;
        }
        pair
    }

    fn propose(&mut self, count: usize, bytes: usize) {
        (0..count).for_each(|_| self.nodes[0].raw.propose(Vec::new(), vec![7; bytes]).unwrap());
    }

    /// Makes the leader probe, as after a restart of the follower.
    fn report_unreachable(&mut self) {
        let follower = self.nodes[1].raw.raft.id;
        self.nodes[0].raw.report_unreachable(follower);
    }

    /// Runs both nodes once. The leader sends a heartbeat every 100 ms.
    async fn turn(&mut self) {
        let [leader, follower] = &mut self.nodes;
        self.turns += 1;
        if self.turns.is_multiple_of(10) {
            leader.raw.ping();
        }
        leader.turn();
        for input in follower.host.inputs.try_iter() {
            let Input::Message(received) = input else { continue };
            let message = received.into_message();
            let has = |index: &mut u64| message.entries.iter().any(|it| it.index == *index);
            if message.msg_type != MsgAppend || self.loses.take_if(has).is_none() {
                follower.raw.step(message).unwrap();
            }
        }
        if self.bypasses {
            follower.raw.raft.msgs.drain(..).for_each(|answer| leader.raw.step(answer).unwrap());
        }
        follower.turn();
        sleep(TURN).await;
    }

    /// Returns the seconds until the follower has all entries.
    async fn catch_up(&mut self) -> f64 {
        let start = Instant::now();
        let [last, follower] = [0, 1].map(|at| move |it: &Self| it.nodes[at].applied.len());
        self.turn().await;
        while follower(self) < last(self) {
            assert!(start.elapsed().as_secs() < 300, "the follower does not catch up");
            self.turn().await;
        }
        assert!(self.nodes[0].applied == self.nodes[1].applied);
        start.elapsed().as_secs_f64()
    }

    fn sent_mib(&self) -> usize {
        self.links.sent_bytes(1) / MIB
    }
}

#[tokio::test(start_paused = true)]
async fn a_large_entry_is_sent_once() {
    for (way, is_probe) in WAYS.into_iter().flat_map(|way| [(way, true), (way, false)]) {
        let mut pair = Pair::start(way, MIB, 0).await;
        if is_probe {
            pair.report_unreachable();
        }
        pair.propose(1, 4 * MIB);
        let first = pair.catch_up().await;
        pair.propose(1, 10);
        let next = pair.catch_up().await;
        assert!(first < 5.0 && next < 0.5, "{way:?}: {first} s, {next} s");
        assert_eq!(pair.sent_mib(), 4, "{way:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_probe_that_grows_sends_only_its_new_entries() {
    for way in WAYS {
        let mut pair = Pair::start(way, MIB, u64::MAX).await;
        pair.report_unreachable();
        pair.propose(1, 4 * MIB);
        for _ in 0..256 {
            pair.propose(1, 4 << 10);
            pair.turn().await;
        }
        pair.catch_up().await;
        pair.propose(1, 10);
        pair.catch_up().await;
        assert_eq!(pair.sent_mib(), 5, "{way:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_append_is_repeated_soon() {
    for way in WAYS {
        for (is_probe, lost) in [(true, 2), (false, 2), (false, 4), (false, 6)] {
            let mut pair = Pair::start(way, MIB, 0).await;
            if is_probe {
                pair.report_unreachable();
            }
            pair.loses = Some(lost);
            pair.propose(5, 1000);
            let seconds = pair.catch_up().await;
            assert!(seconds < 0.8 && pair.loses.is_none(), "{way:?}, entry {lost}: {seconds} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_larger_than_the_queue_is_sent_once() {
    for way in WAYS {
        let mut pair = Pair::start(way, 20 * MIB, 0).await;
        pair.report_unreachable();
        // A full queue drops a large entry, but has room for the small one after it. That one must not be sent out of order.
        for _ in 0..120 {
            pair.propose(1, MIB);
            pair.propose(usize::from(way != Way::Posted), 1000);
        }
        let seconds = pair.catch_up().await;
        assert_eq!(pair.sent_mib(), 120, "{way:?}");
        assert!(seconds < if way == Way::Posted { 13.0 } else { 7.0 }, "{way:?}: {seconds} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_takes_over_a_posted_backlog() {
    let mut pair = Pair::start(Way::Posted, 4 * MIB, 0).await;
    pair.propose(30, MIB);
    pair.turn().await;
    pair.nodes[1].host.network.set_peer(1, Links::address(1)).unwrap();
    pair.catch_up().await;
    assert!(pair.sent_mib() <= 32, "{} MiB", pair.sent_mib());
}

#[tokio::test(start_paused = true)]
async fn a_lost_append_is_repeated_although_the_transport_sees_no_answer() {
    let mut pair = Pair::start(Way::Streams, MIB, 0).await;
    pair.report_unreachable();
    pair.propose(1, 4 << 10);
    (pair.loses, pair.bypasses) = (Some(pair.nodes[0].raw.raft.raft_log.last_index()), true);
    assert!(pair.catch_up().await < 3.0);
}
