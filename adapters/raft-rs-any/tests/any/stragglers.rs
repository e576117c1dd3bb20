//! The appends to a follower that the quorum does not need, with three nodes of raft-rs on a paused clock.

use crate::{Unmodified, raw_node, three_voters};
use raft::eraftpb::Message;
use raft::{RawNode, storage::MemStorage};
use raftwire::transport::{StreamKind, TransportConfig};
use raftwire::{ClusterId, MemberId};
use raftwire_raft_rs_any::{Input, Network, WireMessage, config};
use raftwire_testkit::lan::Lan;
use raftwire_testkit::links::Links;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

const MS: Duration = Duration::from_millis(1);

struct Cluster {
    lan: Arc<Lan<WireMessage>>,
    nodes: Vec<(RawNode<MemStorage>, Network<Unmodified>)>,
    inputs: mpsc::UnboundedReceiver<(usize, Input<Unmodified>)>,
    value_bytes: usize,
}

impl Cluster {
    /// Node 1 leads, and node 2 answers it sooner than node 3.
    async fn start(change: impl Fn(&mut TransportConfig)) -> Self {
        let (lan, (sender, inputs), mut nodes) =
            (Lan::new(), mpsc::unbounded_channel(), Vec::new());
        for (at, id) in (1..=3).enumerate() {
            let mut config = config(MemberId(id), ClusterId(7));
            lan.configure(id, &mut config);
            change(&mut config);
            let sender = sender.clone();
            let deliver = move |input| drop(sender.send((at, input)));
            let network = Network::start(config, &Handle::current(), deliver).unwrap();
            (1..=3).for_each(|peer| network.set_peer(peer, Links::address(peer)).unwrap());
            lan.plug(id, network.transport());
            nodes.push((raw_node(id, three_voters()), network));
        }
        sleep(1000 * MS).await;
        lan.delay(2, 100);
        lan.delay(3, 150);
        nodes[0].0.campaign().unwrap();
        let mut cluster = Self { lan, nodes, inputs, value_bytes: 100 };
        cluster.committed(2, 1).await;
        cluster
    }

    /// Runs all nodes until the one at `at` has committed `index`. Returns how long that takes.
    async fn committed(&mut self, at: usize, index: u64) -> Duration {
        let began = Instant::now();
        loop {
            for (node, network) in self.nodes.iter_mut().filter(|it| it.0.has_ready()) {
                let mut ready = node.ready();
                node.store().wl().append(ready.entries()).unwrap();
                let messages = [
                    ready.take_messages(),
                    ready.take_persisted_messages(),
                    node.advance(ready).take_messages(),
                ];
                network.send_from(node, messages.concat());
            }
            if self.nodes[at].0.raft.raft_log.committed >= index {
                return began.elapsed();
            }
            let (at, input) = timeout(100 * MS, self.inputs.recv()).await.unwrap().unwrap();
            input.apply(&mut self.nodes[at].0).unwrap();
        }
    }

    async fn write_at(&mut self, at: usize) -> Duration {
        let index = self.nodes[0].0.raft.raft_log.last_index() + 1;
        self.nodes[at].0.propose(Vec::new(), vec![7; self.value_bytes]).unwrap();
        self.committed(at, index).await
    }

    /// Writes 300 times. Returns the writes to the sockets of node 2 and 3, and the time of the slowest commit.
    async fn write_in_a_row(&mut self) -> ([u64; 2], Duration) {
        let leader = self.nodes[0].1.transport().clone();
        let writes = || {
            [2, 3]
                .map(|id| leader.peer(MemberId(id)).unwrap().stream(StreamKind::MsgApp).write_calls)
        };
        let (before, mut slowest) = (writes(), Duration::ZERO);
        for _ in 0..300 {
            slowest = slowest.max(self.write_at(0).await);
        }
        ([0, 1].map(|at| writes()[at] - before[at]), slowest)
    }
}

#[tokio::test(start_paused = true)]
async fn the_slower_follower_gets_few_writes_and_is_at_most_a_moment_behind() {
    let mut cluster = Cluster::start(|_| {}).await;
    let ([fast, slow], slowest) = cluster.write_in_a_row().await;
    assert!(fast >= 300 && slow < 75 && slowest < MS / 3, "{fast} {slow} {slowest:?}");

    cluster.lan.delay(2, 350);
    let ([slow, fast], slowest) = cluster.write_in_a_row().await;
    assert!(fast > 250 && slow < 100 && slowest < MS, "{fast} {slow} {slowest:?}");
    assert!(cluster.committed(1, 601).await < 3 * MS);
}

#[tokio::test(start_paused = true)]
async fn the_straggler_takes_the_place_of_a_follower_that_fails() {
    let mut cluster = Cluster::start(|_| {}).await;
    cluster.write_in_a_row().await;
    [1, 3].into_iter().for_each(|id| cluster.nodes[1].1.transport().cut_peer(MemberId(id)));
    let began = Instant::now();
    let (_, slowest) = cluster.write_in_a_row().await;
    assert!(slowest < 3 * MS && began.elapsed() < 60 * MS, "{slowest:?} {:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_proposes_gets_its_appends_at_once() {
    let mut cluster = Cluster::start(|_| {}).await;
    cluster.write_in_a_row().await;
    assert!(cluster.write_at(2).await < MS / 2);
    assert!(cluster.write_in_a_row().await.0[1] >= 300);
    sleep(10_000 * MS).await;
    assert!(cluster.write_in_a_row().await.0[1] < 75);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_deferred_without_the_setting_or_while_commits_are_slow() {
    for (defers, delay) in [(false, 100), (true, 1100)] {
        let mut cluster = Cluster::start(|it| it.defers_appends = defers).await;
        cluster.lan.delay(2, delay);
        cluster.lan.delay(3, delay + 50);
        assert!(cluster.write_in_a_row().await.0[1] >= 300, "{defers}");
    }
}

#[tokio::test(start_paused = true)]
async fn large_appends_are_not_deferred() {
    let mut cluster = Cluster::start(|_| {}).await;
    cluster.value_bytes = 33 << 10;
    assert!(cluster.write_in_a_row().await.0[1] >= 300);
}

#[tokio::test(start_paused = true)]
async fn a_deferral_does_not_fill_a_short_queue() {
    let mut cluster = Cluster::start(|it| it.queue.messages_max = 8).await;
    for _ in 0..300 {
        cluster.write_at(0).await;
        let straggler = cluster.nodes[0].0.raft.prs().get(3).unwrap();
        assert_eq!(straggler.state, raft::ProgressState::Replicate);
    }
}

#[tokio::test(start_paused = true)]
async fn only_an_answer_that_the_next_one_covers_is_left_out() {
    let mut cluster = Cluster::start(|_| {}).await;
    sleep(10 * MS).await;
    while cluster.inputs.try_recv().is_ok() {}
    let msg_type = raft::eraftpb::MessageType::MsgAppendResponse;
    let answers =
        [(1, 2, false), (1, 4, false), (1, 3, false), (1, 5, true), (1, 6, false), (2, 7, false)];
    let answers = answers.map(|(term, index, reject)| Message {
        msg_type,
        from: 2,
        to: 1,
        term,
        index,
        reject,
        ..Message::default()
    });
    let (node, network) = &cluster.nodes[1];
    network.send_from(node, answers.clone());
    for answer in &answers[1..] {
        let Some((0, Input::Message(received))) = cluster.inputs.recv().await else { panic!() };
        assert_eq!(received.into_message(), *answer);
    }
}
