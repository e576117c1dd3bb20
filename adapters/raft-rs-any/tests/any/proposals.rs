//! Forwarded proposals while the leader is silent.

use crate::{Build, message};
use raft::eraftpb::MessageType::{
    self, MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse, MsgPropose, MsgRequestVote,
};
use raftwire_raft_rs_any::{ClusterId, Input, MemberId, Network, config};
use std::sync::mpsc;
use std::time::Duration;
use tokio::runtime::Handle;

/// Node 1. It knows no peer, so it reports the receiver of each message that it sends as unreachable.
struct Follower(Network<Build>, mpsc::Receiver<Input<Build>>);

impl Follower {
    /// Returns a node that has just sent a proposal to node 2.
    fn waiting() -> Self {
        let ((sender, inputs), config) = (mpsc::channel(), config(MemberId(1), ClusterId(7)));
        let deliver = move |input| drop(sender.send(input));
        let follower = Self(Network::start(config, &Handle::current(), deliver).unwrap(), inputs);
        assert_eq!(follower.propose(0), [2]);
        follower
    }

    fn propose(&self, bytes: usize) -> Vec<u64> {
        let mut proposal = message(MsgPropose, 1, 2);
        proposal.entries[0].data = vec![0; bytes].into();
        self.0.send([proposal]);
        self.receivers()
    }

    fn send(&self, kind: MessageType, to: u64) -> Vec<u64> {
        self.0.send([message(kind, 1, to)]);
        self.receivers()
    }

    fn receivers(&self) -> Vec<u64> {
        let receiver = |input| match input {
            Input::Unreachable(to) => to,
            other => panic!("{other:?}"),
        };
        self.1.try_iter().map(receiver).collect()
    }
}

async fn pass(ms: u64) {
    tokio::time::sleep(Duration::from_millis(ms)).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_waits_while_the_leader_is_heard() {
    let node = Follower::waiting();
    for _ in 0..3 {
        pass(249).await;
        assert_eq!(node.propose(0), [2]);
        assert_eq!(node.send(MsgHeartbeatResponse, 2), [2]);
        pass(60_000).await;
        assert_eq!(node.propose(0), [2]);
    }
}

#[tokio::test(start_paused = true)]
async fn held_proposals_go_once_to_the_next_leader() {
    let node = Follower::waiting();
    pass(250).await;
    assert_eq!([node.propose(0), node.propose(0)], [[0; 0]; 2]);
    assert_eq!(node.send(MsgRequestVote, 3), [3]);
    assert_eq!(node.send(MsgAppendResponse, 2), [2], "this answers a leader of an earlier term");
    assert_eq!(node.send(MsgHeartbeatResponse, 3), [3, 3, 3]);
    assert_eq!(node.send(MsgHeartbeatResponse, 3), [3]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_wins_the_election_gets_its_proposals_back_in_order() {
    let node = Follower::waiting();
    pass(250).await;
    assert_eq!([node.propose(1), node.propose(2)], [[0; 0]; 2]);
    node.0.send([message(MsgHeartbeat, 1, 2)]);
    let own = node.1.try_iter().filter_map(|input| match input {
        Input::Message(received) => Some(received.into_message()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(own.map(|it| (it.to, it.entries[0].data.len()))), [(1, 1), (1, 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stays_silent_gets_the_proposals_after_ten_seconds() {
    let node = Follower::waiting();
    for _ in 0..2 {
        pass(1000).await;
        assert!(node.propose(0).is_empty());
    }
    pass(8990).await;
    assert!(node.receivers().is_empty());
    pass(20).await;
    assert_eq!(node.receivers(), [2, 2]);
    assert_eq!(node.send(MsgHeartbeatResponse, 2), [2]);
}

#[tokio::test(start_paused = true)]
async fn a_proposal_that_does_not_fit_is_sent_alone() {
    let node = Follower::waiting();
    pass(250).await;
    assert!(node.propose(600_000).is_empty());
    assert_eq!(node.propose(600_000), [2]);
    assert!(node.propose(0).is_empty());
    assert_eq!(node.send(MsgHeartbeatResponse, 3), [3, 3, 3]);
}
