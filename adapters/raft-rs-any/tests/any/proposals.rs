//! Forwarded proposals arrive in order, at most once, and never long after they were made.

use crate::cluster::{Host, Node};
use crate::{Build, message, raw_node_with, three_voters};
use raft::Error;
use raft::eraftpb::Message;
use raft::eraftpb::MessageType::{MsgPropose, MsgRequestVote};
use raftwire::transport::PeerStats;
use raftwire_raft_rs_any::{Drives, Input, MemberId};
use raftwire_testkit::links::Links;
use raftwire_testkit::until;
use std::time::Duration;
use tokio::time::{Instant, sleep};

const TURN: Duration = Duration::from_millis(10);
const TURNS_PER_TICK: u32 = 10;
const MIB: usize = 1 << 20;

/// Three voters. Node 1 leads, and node 2 has the next shortest election timeout.
struct Cluster {
    nodes: [Node; 3],
    /// Until this time, node 1 waits for its disk or is dead.
    leader_busy_until: Instant,
    turns: u32,
}

impl Cluster {
    async fn start(bytes_per_second: usize) -> Self {
        let links = Links::with_rate(u32::try_from(bytes_per_second).unwrap(), TURN / 10);
        let nodes = [1, 2, 3].map(|id| {
            let ticks = 20 * usize::try_from(id).unwrap();
            let config = raft::Config {
                min_election_tick: ticks,
                max_election_tick: ticks + 1,
                pre_vote: true,
                max_size_per_msg: 64 << 10,
                ..raft::Config::new(id)
            };
            Node::new(Host::linked(&links, id, 3), raw_node_with(&config, three_voters()))
        });
        let mut cluster = Self { nodes, leader_busy_until: Instant::now(), turns: 0 };
        // This ends between two heartbeats.
        cluster.run(3050).await;
        assert!(cluster.nodes.iter().all(|node| node.raw.raft.leader_id == 1));
        cluster
    }

    async fn run(&mut self, ms: u64) {
        let end = Instant::now() + Duration::from_millis(ms);
        while Instant::now() < end {
            self.turns += 1;
            let busy = usize::from(Instant::now() < self.leader_busy_until);
            for node in &mut self.nodes[busy..] {
                if self.turns.is_multiple_of(TURNS_PER_TICK) {
                    node.raw.tick();
                }
                node.turn();
            }
            sleep(TURN).await;
        }
    }

    fn stall_leader(&mut self, ms: u64) {
        self.leader_busy_until = Instant::now() + Duration::from_millis(ms);
    }

    /// Proposes `bytes` times the byte `value`. A node without a leader refuses that.
    fn propose(&mut self, node: usize, value: u8, bytes: usize) {
        let _ = self.nodes[node - 1].raw.propose(Vec::new(), vec![value; bytes]);
    }

    fn applied(&self, node: usize) -> Vec<u8> {
        self.nodes[node - 1].applied.iter().filter_map(|it| it.data.first().copied()).collect()
    }
}

/// Sends a proposal with one byte from node 2 to node 1.
fn forward(follower: &Host, value: u8) {
    let mut proposal = message(MsgPropose, 2, 1);
    proposal.entries[0].data = vec![value].into();
    follower.network.send([proposal]);
}

#[tokio::test(start_paused = true)]
async fn writes_that_clients_repeat_while_the_leader_is_dead_are_applied_once() {
    for period_ms in [1000, 500] {
        let mut cluster = Cluster::start(100 * MIB).await;
        cluster.nodes[0].host.network.transport().abort();
        cluster.stall_leader(3_600_000);
        for _ in 0..10_000 / period_ms {
            let applied = cluster.applied(3);
            (0..10).filter(|it| !applied.contains(it)).for_each(|it| cluster.propose(3, it, 8));
            cluster.run(period_ms).await;
        }
        assert_eq!(cluster.applied(3), Vec::from_iter(0..10), "every {period_ms} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_that_was_given_up_does_not_replace_a_newer_one() {
    let mut cluster = Cluster::start(100 * MIB).await;
    let follower = cluster.nodes[2].host.network.transport().clone();
    let others = [MemberId(1), MemberId(2)];
    others.into_iter().for_each(|peer| follower.cut_peer(peer));
    for _ in 0..2 {
        cluster.propose(3, b'o', 8);
        cluster.run(400).await;
    }
    cluster.propose(1, b'n', 8);
    cluster.run(7200).await;
    others.into_iter().for_each(|peer| follower.mend_peer(peer));
    cluster.run(15_000).await;
    assert_eq!([cluster.applied(1), cluster.applied(3)], [b"n"; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_does_not_pass_an_old_proposal_on() {
    let mut cluster = Cluster::start(100 * MIB).await;
    cluster.nodes[0].raw.transfer_leader(2);
    cluster.run(1000).await;
    assert!(cluster.nodes.iter().all(|node| node.raw.raft.leader_id == 2));
    // This is what node 1 sees if it reads an old proposal only after it has heard its successor.
    cluster.nodes[2].raw.raft.leader_id = 1;
    cluster.propose(3, b'o', 8);
    cluster.nodes[2].raw.raft.leader_id = 2;
    cluster.propose(3, b'n', 8);
    cluster.run(1000).await;
    assert_eq!(cluster.applied(3), b"n");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_was_frozen_for_the_read_timeout_drops_the_proposals_in_its_stream() {
    for (frozen_s, expected) in [(2, &b"nov"[..]), (6, b"nv")] {
        let links = Links::new(100, Duration::from_millis(50));
        let [leader, follower] = [1, 2].map(|id| Host::linked(&links, id, 2));
        let propose = |value| forward(&follower, value);
        sleep(Duration::from_secs(1)).await;
        propose(b'o');
        follower.network.send([message(MsgRequestVote, 2, 1)]);
        // Both messages are on their way when the clock jumps.
        sleep(TURN).await;
        tokio::time::advance(Duration::from_secs(frozen_s)).await;
        sleep(Duration::from_secs(1)).await;
        propose(b'n');
        let mut arrived = Vec::new();
        while arrived.last() != Some(&b'n') {
            let message = leader.message().await;
            arrived.push(if message.msg_type == MsgPropose {
                message.entries[0].data[0]
            } else {
                b'v'
            });
        }
        // The vote may overtake the proposal, so ignore the order.
        arrived.sort_unstable();
        assert_eq!(arrived, expected);
    }
}

#[test]
fn a_loop_that_steps_messages_itself_gets_the_same_checks() {
    let mut follower = raw_node_with(&raft::Config::new(2), three_voters());
    follower.raft.become_follower(1, 1);
    let proposal = |to| Message { term: 0, ..message(MsgPropose, 3, to) };
    assert_eq!(Build::step(&mut follower, proposal(2)), Err(Error::ProposalDropped));
    assert_eq!(Build::step(&mut follower, proposal(3)), Err(Error::StepPeerNotFound));
    assert!(follower.raft.msgs.is_empty());

    Build::step(&mut follower, proposal(0)).unwrap();
    assert_eq!(follower.raft.msgs.len(), 1, "the node forwards its own proposal");
}

#[tokio::test(start_paused = true)]
async fn proposals_keep_their_order_during_a_slow_sync_of_the_leader() {
    let mut cluster = Cluster::start(100 * MIB).await;
    cluster.stall_leader(300);
    cluster.propose(2, 1, 100 << 10);
    cluster.run(270).await;
    (2..=20).for_each(|value| cluster.propose(2, value, 100 << 10));
    cluster.run(3000).await;
    assert_eq!(cluster.applied(2), Vec::from_iter(1..=20));
}

#[tokio::test(start_paused = true)]
async fn a_proposal_reaches_a_leader_that_waits_for_its_disk() {
    let mut cluster = Cluster::start(100 * MIB).await;
    cluster.stall_leader(800);
    for value in 1..=2 {
        cluster.propose(2, value, 8);
        cluster.run(300).await;
    }
    let proposals = cluster.nodes[0].host.inputs.try_iter().filter_map(|input| match input {
        Input::Message(received) => received.into_message().entries.pop(),
        _ => None,
    });
    assert_eq!(Vec::from_iter(proposals.map(|it| it.data[0])), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn proposals_of_any_sizes_keep_their_order_on_a_slow_link() {
    for sizes in [&[2 * MIB, 8][..], &[900 << 10, 8, MIB, 8, 100 << 10]] {
        let mut cluster = Cluster::start(MIB).await;
        (1..).zip(sizes).for_each(|(value, bytes)| cluster.propose(2, value, *bytes));
        cluster.run(15_000).await;
        assert_eq!(cluster.applied(1), Vec::from_iter((1..).take(sizes.len())), "{sizes:?}");
    }
}

/// Without a stream each proposal takes a round trip, so the earlier ones would need four seconds.
#[tokio::test(start_paused = true)]
async fn proposals_that_wait_to_be_posted_move_to_a_new_stream_in_their_order() {
    let links = Links::new(100, Duration::from_millis(50));
    let [leader, follower] = [1, 2].map(|id| Host::linked(&links, id, 0));
    let propose = |value| forward(&follower, value);
    follower.network.set_peer(1, Links::address(1)).unwrap();
    (0..40).for_each(propose);
    leader.network.set_peer(2, Links::address(2)).unwrap();
    let transport = follower.network.transport();
    let has_streams = |it: &PeerStats| it.streams.iter().all(|stream| stream.is_outgoing_open);
    until(|| transport.peer(MemberId(1)).filter(has_streams)).await;
    let opened = Instant::now();
    assert!(transport.peer(MemberId(1)).unwrap().pipeline.written_messages < 20);
    (40..50).for_each(propose);
    for value in 0..50 {
        assert_eq!(leader.message().await.entries[0].data[..], [value]);
    }
    assert!(opened.elapsed() < Duration::from_millis(300), "{:?}", opened.elapsed());
}
