//! Groups whose nodes have other ids than their hosts.

use super::cluster::{MINUTE, Node, WAIT, address, config, host, put, until};
use crate::adapter::{GroupId, Host, Serde};
use crate::store::Store;
use crate::{RaftNetwork, log};
use openraft::network::RPCOption;
use openraft::raft::VoteRequest;
use openraft::{ChangeMembers, Config, RaftNetworkFactory, Vote};

/// The last digit of a replica's id is the position of its host.
const HOSTS: [&str; 3] = ["north", "east", "south"];

fn position(id: u64) -> usize {
    (id % 10).try_into().unwrap()
}

async fn replica(hosts: &[Host], group: u64, id: u64) -> Node {
    let host = &hosts[position(id)];
    let network: crate::Network = host.network_with(GroupId(group), Serde);
    let network = network.with_replica(&id, |id, _| HOSTS[position(*id)]);
    let config = Config { max_in_snapshot_log_to_keep: 0, ..config() };
    Node::on(id, host, network, config, log(), Store::default()).await
}

/// The first replica leads.
async fn group(hosts: &[Host], group: u64, ids: [u64; 3]) -> Vec<Node> {
    let mut nodes = Vec::new();
    for id in ids {
        nodes.push(replica(hosts, group, id).await);
    }
    nodes[0].found(nodes.iter().map(|node| (node.id, address(&node.host)))).await;
    for node in &nodes {
        node.applied(node.put("group", &group.to_string()).await).await;
    }
    nodes
}

/// Returns why `from` cannot ask the replica `to` for a vote for `candidate`.
async fn refusal(from: &Node, candidate: u64, to: u64, host: &Host) -> String {
    let mut client = from.network.clone().new_client(to, &address(host)).await;
    let request = VoteRequest::new(Vote::new(99, candidate), None);
    client.vote(request, RPCOption::new(MINUTE)).await.unwrap_err().to_string()
}

async fn is_untouched(node: &Node) -> bool {
    !node.raft.is_initialized().await.unwrap()
}

#[tokio::test]
async fn groups_with_ids_of_their_own_share_the_hosts() {
    let hosts = HOSTS.map(host);
    let groups = [group(&hosts, 0, [0, 11, 12]).await, group(&hosts, 1, [22, 20, 11]).await];
    for (number, nodes) in groups.iter().enumerate() {
        for node in nodes {
            assert_eq!(node.get("group").await.unwrap(), number.to_string());
        }
    }
    assert_eq!(hosts[0].transport().stats().len(), 2);
}

#[tokio::test]
async fn a_request_for_a_replaced_replica_does_not_reach_its_successor() {
    let hosts = HOSTS.map(host);
    let nodes = group(&hosts, 7, [10, 11, 12]).await;
    let (leader, successor) = (&nodes[0], replica(&hosts, 7, 22).await);
    let written = leader.forwarder.write(put("color", "blue")).await.unwrap().log_id;
    let error = refusal(leader, 10, 12, &hosts[2]).await;
    assert!(error.contains("node 12: its host has no such replica of group 7"), "{error}");

    leader.raft.trigger().snapshot().await.unwrap();
    leader.raft.wait(WAIT).purged(Some(written), "the purge").await.unwrap();
    let sent = || hosts[0].transport().peer(crate::adapter::member_of("south")).unwrap();
    until(async || (sent().snapshots_sent.failed > 0).ok_or("no snapshot")).await;
    assert!(is_untouched(&successor).await);

    leader.change(ChangeMembers::AddVoters([(22, address(&hosts[2]))].into())).await;
    leader.change(ChangeMembers::RemoveVoters([12].into())).await;
    assert_eq!(successor.get("color").await.unwrap(), "blue");
}

#[tokio::test]
async fn a_write_for_a_replaced_leader_does_not_reach_its_successor() {
    let hosts = HOSTS.map(host);
    let nodes = group(&hosts, 7, [10, 11, 12]).await;
    let successor = replica(&hosts, 7, 20).await;
    successor.found([(20, address(&hosts[0]))]).await;
    for node in &nodes[..2] {
        node.failed_write(300).await;
    }
    assert_eq!(successor.get("color").await, None);
}

#[tokio::test]
async fn a_replica_speaks_only_for_itself_and_only_with_replicas() {
    let hosts = HOSTS.map(host);
    let (one, other) = (replica(&hosts, 7, 10).await, replica(&hosts, 7, 11).await);
    let error = refusal(&one, 11, 11, &hosts[1]).await;
    assert!(error.contains("speaks for node 11"), "{error}");

    let network: crate::Network = hosts[2].network_with(GroupId(7), Serde);
    let network = network.with_replica(&11, |_, _| HOSTS[1]);
    let twin = Node::on(11, &hosts[2], network, config(), log(), Store::default()).await;
    let error = refusal(&twin, 11, 11, &hosts[1]).await;
    assert!(error.contains("speaks for this replica"), "{error}");
    assert!(is_untouched(&other).await);

    let hosts = [0, 1].map(host);
    let (plain, _other) = (Node::start(0, &hosts[0], 7, log()).await, replica(&hosts, 7, 11).await);
    let error = refusal(&plain, 0, 1, &hosts[1]).await;
    assert!(error.contains("with_replica on all nodes"), "{error}");
}
