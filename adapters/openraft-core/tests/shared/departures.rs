//! Nodes and groups that have left.

use super::cluster::{MINUTE, Node, WAIT, group, host, settings};
use super::simulated::{MS, cluster, distant, start, tasks};
use crate::adapter::{GroupId, Host, Method, Serde, member_of};
use openraft::{BasicNode, ChangeMembers, Config, ServerState};
use raftwire_testkit::links::Links;
use raftwire_testkit::port::ReservedPort;
use std::net::TcpListener;
use std::sync::Arc;
use tokio::runtime::Builder;
use tokio::time::sleep;

const SLOW: Method<u32, ()> = Method::new("slow", Serde);

/// Node 2 is banned, joins again, and leads. The learner must follow it.
async fn return_after_a_ban(before_return: fn(&Links, &Node)) {
    let links = distant(2 * MS);
    let (nodes, learner) =
        (cluster(&links, 2, Serde).await, start(&links, 3, Config::default()).await);
    nodes[0].add_learner(3).await;
    nodes[0].change(ChangeMembers::RemoveVoters([2].into())).await;
    learner.applied(nodes[0].put("color", "blue").await).await;
    nodes[1].stop().await;
    for node in [&nodes[0], &learner] {
        node.host.transport().remove_peer(member_of(&2));
    }
    before_return(&links, &learner);
    let again = start(&links, 2, Config::default()).await;
    let address = BasicNode::new(Links::address(2));
    nodes[0].change(ChangeMembers::AddVoters([(2, address)].into())).await;
    nodes[0].change(ChangeMembers::ReplaceAllVoters([2].into())).await;
    sleep(1000 * MS).await;
    nodes[0].stop().await;
    again.raft.wait(WAIT).state(ServerState::Leader, "an election").await.unwrap();
    learner.applied(again.put("color", "red").await).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_membership_lifts_a_ban() {
    return_after_a_ban(|_, learner| {
        assert!(learner.host.transport().is_banned(member_of(&2)));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_host_that_has_missed_the_return_of_a_banned_id_follows_it() {
    return_after_a_ban(|links, _| links.hold(1, 3)).await;
}

#[tokio::test(start_paused = true)]
async fn a_banned_leader_cannot_lift_its_ban_in_the_same_term() {
    let links = distant(2 * MS);
    let (leader, learner) =
        (cluster(&links, 1, Serde).await.remove(0), start(&links, 2, Config::default()).await);
    learner.applied(leader.add_learner(2).await).await;
    sleep(1000 * MS).await;
    learner.host.transport().remove_peer(member_of(&1));
    leader.put("color", "blue").await;
    sleep(MINUTE).await;
    assert!(learner.host.transport().is_banned(member_of(&1)));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_called_after_it_has_left_is_forgotten() {
    let links = distant(2 * MS);
    let nodes = cluster(&links, 1, Serde).await;
    sleep(10_000 * MS).await;
    let before = tasks();
    for id in 2..12 {
        let guest = start(&links, id, Config::default()).await;
        guest.applied(nodes[0].add_learner(id).await).await;
        nodes[0].change(ChangeMembers::RemoveNodes([id].into())).await;
        guest.stop().await;
        sleep(11_000 * MS).await;
        nodes[0].host.call(&id, SLOW, &0, 1000 * MS).await.unwrap_err();
    }
    sleep(5 * MINUTE).await;
    assert!(tasks() <= before + 5, "{} tasks, and {before} before", tasks());
}

#[tokio::test(start_paused = true)]
async fn calls_with_a_node_that_has_left_do_not_fail() {
    let links = distant(2 * MS);
    let (leader, guest) =
        (cluster(&links, 1, Serde).await.remove(0), start(&links, 2, Config::default()).await);
    guest.applied(leader.add_learner(2).await).await;
    for (node, other) in [(&leader, 2_u64), (&guest, 1)] {
        node.host.add_node(&other, Links::address(other)).unwrap();
        node.host.answer(SLOW, |ms| async move {
            sleep(ms * MS).await;
            Ok(())
        });
    }
    leader.change(ChangeMembers::RemoveNodes([2].into())).await;
    let failures = async |node: &Node, other: u64| {
        let mut all = Vec::new();
        for second in 0..200 {
            let called = node.host.call(&other, SLOW, &1000, MINUTE).await;
            all.extend(called.err().map(|error| format!("{second} s: {error}")));
        }
        all
    };
    let (to, from) = tokio::join!(failures(&leader, 2), failures(&guest, 1));
    assert!(to.is_empty() && from.is_empty(), "to it: {to:?}, from it: {from:?}");
}

#[tokio::test(start_paused = true)]
async fn a_removed_group_names_no_nodes() {
    let mut peers = Vec::new();
    for removes_first in [false, true] {
        let links = distant(2 * MS);
        let nodes = cluster(&links, 3, Serde).await;
        if removes_first {
            nodes[2].host.remove(GroupId(0));
            sleep(1000 * MS).await;
        }
        nodes[2].raft.shutdown().await.unwrap();
        nodes[2].host.remove(GroupId(0));
        nodes[0].stop().await;
        nodes[1].stop().await;
        sleep(3 * MINUTE).await;
        peers.push(nodes[2].host.transport().stats().len());
    }
    assert_eq!(peers, [0, 0]);
}

#[tokio::test]
async fn groups_share_the_hosts_keep_their_entries_apart_and_outlive_a_removed_one() {
    let (hosts, mut groups) = ([0, 1, 2].map(host), Vec::new());
    for number in 0..12 {
        groups.push(group(&hosts, number as u64, number % 3).await);
    }
    for node in groups.pop().unwrap() {
        node.raft.shutdown().await.unwrap();
        node.host.remove(GroupId(11));
    }
    for (number, nodes) in groups.iter().enumerate() {
        let index = nodes[0].put(&number.to_string(), "1").await;
        for node in nodes {
            node.applied(index).await;
            assert!(node.pairs().into_keys().eq([number.to_string(), "known".into()]));
        }
    }
    assert_eq!(hosts[0].transport().stats().len(), 2);
}

#[test]
fn the_end_of_its_runtime_frees_the_port_and_the_store_of_a_node() {
    for drops_runtime_first in [false, true] {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        let port = ReservedPort::new();
        let nodes = runtime.block_on(async {
            group(&[Host::bind(settings(0), port.address()).unwrap(), host(1)], 0, 0).await
        });
        let kept = Arc::new(());
        let (left, forwarder) = (Arc::downgrade(&kept), nodes[0].forwarder.clone());
        nodes[0].host.answer(SLOW, move |_| {
            let _held = (&kept, &forwarder);
            std::future::ready(Ok(()))
        });
        let store = Arc::downgrade(&nodes[0].store.0);
        match drops_runtime_first {
            true => drop((runtime, nodes)),
            false => drop((nodes, runtime)),
        }
        TcpListener::bind(port.address()).unwrap();
        assert_eq!((left.strong_count(), store.strong_count()), (0, 0));
    }
}
