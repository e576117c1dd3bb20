//! A follower is removed while it runs, with raft-rs's default settings.

use crate::cluster::{Host, Node};
use crate::{message, raw_node, three_voters};
use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, EntryType, MessageType};
use raftwire_raft_rs_any::{Input, MemberId};
use raftwire_testkit::links::Links;
use std::time::Duration;
use tokio::time::sleep;

/// Returns whether node 3 has learned of its removal, and the terms that have passed on node 1 within a minute.
async fn remove_follower(misses_it: bool, on_removal: fn(&Host, MemberId)) -> (bool, u64) {
    let links = Links::new(1000, Duration::from_millis(1));
    let mut nodes =
        [1, 2, 3].map(|id| Node::new(Host::linked(&links, id, 3), raw_node(id, three_voters())));
    let follower = nodes[2].host.network.transport().clone();
    nodes[0].raw.campaign().unwrap();
    let mut term = 0;
    for turn in 0..6500 {
        match turn {
            490 if misses_it => (1..=2).for_each(|id| follower.cut_peer(MemberId(id))),
            500 => {
                let mut change = ConfChange { node_id: 3, ..ConfChange::default() };
                change.set_change_type(ConfChangeType::RemoveNode);
                nodes[0].raw.propose_conf_change(Vec::new(), change).unwrap();
                term = nodes[0].raw.raft.term;
            }
            550 => (1..=2).for_each(|id| follower.mend_peer(MemberId(id))),
            _ => {}
        }
        for node in &mut nodes {
            if turn % 10 == 0 {
                node.raw.tick();
            }
            node.turn();
            for entry in node.applied.drain(..) {
                if entry.entry_type == EntryType::EntryConfChange {
                    let change = ConfChange::parse_from_bytes(&entry.data).unwrap();
                    node.raw.apply_conf_change(&change).unwrap();
                    on_removal(&node.host, MemberId(change.node_id));
                }
            }
        }
        sleep(Duration::from_millis(10)).await;
    }
    (!nodes[2].raw.raft.promotable(), nodes[0].raw.raft.term - term)
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_follower_learns_of_its_removal_and_causes_no_election() {
    let forget = |host: &Host, id| host.network.transport().forget_peer(id);
    assert_eq!(remove_follower(false, forget).await, (true, 0));
}

#[tokio::test(start_paused = true)]
async fn a_banned_follower_that_has_missed_its_removal_causes_no_election() {
    let ban = |host: &Host, id| host.network.transport().remove_peer(id);
    assert_eq!(remove_follower(true, ban).await, (false, 0));
}

#[tokio::test(start_paused = true)]
async fn a_forgotten_node_can_be_added_again() {
    let links = Links::new(1000, Duration::from_millis(1));
    let [one, two] = [1, 2].map(|id| Host::linked(&links, id, 2));
    one.network.transport().forget_peer(MemberId(2));
    sleep(Duration::from_secs(30)).await;
    one.network.set_peer(2, Links::address(2)).unwrap();
    one.network.send([message(MessageType::MsgHeartbeat, 1, 2)]);
    two.network.send([message(MessageType::MsgHeartbeatResponse, 2, 1)]);
    sleep(Duration::from_secs(1)).await;
    for host in [one, two] {
        assert!(host.inputs.try_iter().any(|it| matches!(it, Input::Message(_))));
    }
}
