//! What an application sees of an outage, and how its tests cause one.

use super::cluster::{MINUTE, Node, URL, address, bind, group, host, put, settings, until};
use super::lines::Lines;
use super::simulated::{MS, on_lan};
use crate::adapter::transport::{Fault, PeerStatus};
use crate::adapter::{ClusterId, ErrorKind, Host, HostConfig, member_of};
use crate::log;
use openraft::Config;
use raftwire_testkit::port::ReservedPort;
use std::collections::BTreeMap;
use std::fmt::Display;
use tokio::time::sleep;

pub(crate) fn status(host: &Host, node: impl Display) -> PeerStatus {
    host.transport().status(member_of(&node))
}

pub(crate) async fn until_reachable_is(host: &Host, node: u64, wanted: bool) -> PeerStatus {
    let has_come = |it: &PeerStatus| it.is_reachable == Some(wanted);
    raftwire_testkit::until(|| Some(status(host, node)).filter(has_come)).await
}

/// Starts the nodes 0 and 12 on hosts that refuse each other. Returns the error of a write at node 0.
pub(crate) async fn refused_write(own: HostConfig, other: &Host) -> String {
    let node = Node::start(0, &bind(own), 0, log()).await;
    let members = BTreeMap::from([(0, address(&node.host)), (12, address(other))]);
    node.raft.initialize(members).await.unwrap();
    assert_eq!(until_reachable_is(&node.host, 12, false).await.fault, Some(Fault::Settings));
    let error = node.failed_write(10).await;
    assert_eq!((error.kind(), error.may_have_run()), (ErrorKind::Refused, false), "{error}");
    error.to_string()
}

#[tokio::test(start_paused = true)]
async fn a_cut_stops_one_direction_and_all_calls_until_it_is_mended() {
    let config = Config { enable_elect: false, ..Config::default() };
    let (_lan, nodes) = on_lan(3, &config, |_| ()).await;
    let [leader, follower, _] = &nodes[..] else { unreachable!() };
    let hasty = follower.forwarder.clone().with_timeout(500 * MS);
    let key = |node: &Node, key: &str| node.pairs().contains_key(key);
    for (round, (from, to)) in [(follower, leader), (leader, follower)].into_iter().enumerate() {
        let name = &round.to_string();
        from.host.transport().cut_to(member_of(&to.id));
        let before = status(&from.host, to.id);
        leader.put(name, "during the cut").await;
        hasty.write(put("forwarded", "")).await.unwrap_err();
        assert_eq!(key(follower, name), to.id == leader.id, "round {round}");
        assert_eq!(status(&from.host, to.id), before);
        assert_eq!((before.is_reachable, before.fault), (Some(false), None));

        from.host.transport().mend_peer(member_of(&to.id));
        follower.applied(follower.put("after", name).await).await;
        assert!(key(follower, name) && !key(follower, "forwarded"));
        assert!(status(&from.host, to.id).carried > before.carried);
    }
}

#[tokio::test]
async fn a_cut_holds_for_a_node_that_becomes_known_later() {
    let hosts = [0, 1].map(host);
    hosts[0].transport().cut_to(member_of(&1));
    for (from, to) in [(0, 1u64), (1, 0)] {
        hosts[from].add_node(&to, hosts[1 - from].url()).unwrap();
        let error = hosts[from].call(&to, URL, &(), MINUTE).await.unwrap_err();
        assert!(error.to_string().contains("cut off"), "{error}");
    }
    hosts[0].transport().mend_peer(member_of(&1));
    hosts[0].call(&1u64, URL, &(), MINUTE).await.unwrap();
}

#[tokio::test]
async fn a_node_takes_the_port_of_an_aborted_one_at_once() {
    let port = ReservedPort::new();
    let start = || Host::bind(settings(0), port.address()).unwrap();
    let nodes = group(&[start(), host(1), host(2)], 0, 1).await;
    let leader = &nodes[1].host;
    assert_eq!(until_reachable_is(leader, 0, true).await.reason, None);
    assert_eq!(status(leader, 9), PeerStatus::default());

    nodes[0].host.abort();
    start().abort();
    let dead = until_reachable_is(leader, 0, false).await;
    assert_eq!(dead.fault, Some(Fault::Network));
    let dialed = format!("(dialed http://{})", port.address());
    raftwire_testkit::until(|| status(leader, 0).reason.filter(|it| it.ends_with(&dialed))).await;

    let back = Node::start(0, &start(), 0, nodes[0].log.clone()).await;
    back.applied(nodes[1].put("color", "blue").await).await;
    assert_eq!(until_reachable_is(leader, 0, true).await.fault, None);
}

#[tokio::test(start_paused = true)]
async fn messages_wait_for_a_slow_node() {
    let links = raftwire_testkit::links::Links::new(1, MS);
    let nodes = super::simulated::cluster(&links, 3, crate::adapter::Serde).await;
    let (raft, value) = (nodes[0].raft.clone(), "v".repeat(8 << 20));
    tokio::spawn(async move { raft.client_write(put("key", &value)).await });
    sleep(100 * MS).await;
    let statuses = [2, 3].map(|id| status(&nodes[0].host, id));
    for status in &statuses {
        assert!(status.waiting.bytes > 8 << 20 && status.is_reachable == Some(true), "{status:?}");
    }
    let transport = nodes[0].host.transport();
    assert_eq!(transport.waiting(), statuses[0].waiting + statuses[1].waiting);
    transport.cut_to(member_of(&3));
    assert_eq!(transport.waiting(), statuses[0].waiting);
}

#[tokio::test]
async fn a_wrong_cluster_shows_in_the_error_and_in_both_logs() {
    Lines::collect();
    let other = bind(HostConfig::new(&12, ClusterId(26)));
    let error = refused_write(HostConfig::new(&0, ClusterId(17)), &other).await;
    let (url, difference) = (other.url(), "its cluster id is 26, and ours is 17");
    let cause =
        format!("node 12: the peer belongs to another cluster (dialed {url}: {difference})");
    assert!(error.ends_with(&cause), "{error}");
    let facts = format!("address={url} error=the peer belongs to another cluster difference=");
    assert_eq!(Lines::count("peer=12 ", &facts), 1, "{}", Lines::text());
    let refusals =
        Lines::count("refused a request peer=0 ", "its cluster id is 17, and ours is 26");
    assert!(refusals > 0, "{}", Lines::text());
}

#[tokio::test]
async fn a_wrong_address_names_the_node_that_has_answered() {
    let error = refused_write(settings(0), &host(31)).await;
    assert!(error.contains("its id is 31, not 12"), "{error}");
}

#[tokio::test]
async fn an_id_that_is_no_number_keeps_its_text_on_one_line() {
    Lines::collect();
    let (host, port, node) = (host("a"), ReservedPort::new(), "zone\n-b".to_owned());
    host.add_node(&node, port.address()).unwrap();
    host.transport().adopt_remote(member_of(&node)).unwrap();
    raftwire_testkit::until(|| (Lines::count("peer=zone-b ", "connect") > 0).then_some(())).await;
}

#[tokio::test]
async fn a_join_and_a_restart_log_no_refusal() {
    Lines::collect();
    let port = ReservedPort::new();
    let start = || Host::bind(settings(2), port.address()).unwrap();
    let nodes = group(&[host(0), host(1)], 0, 0).await;
    let joiner = Node::start(2, &start(), 0, log()).await;
    until(async || nodes[0].raft.add_learner(2, address(&joiner.host), false).await).await;
    nodes[0].change(openraft::ChangeMembers::AddVoterIds([2].into())).await;
    joiner.applied(joiner.put("color", "blue").await).await;
    assert_eq!(Lines::count("WARN", ""), 0, "{}", Lines::text());
    joiner.stop().await;
    let back = Node::start(2, &start(), 0, joiner.log.clone()).await;
    back.applied(back.put("color", "red").await).await;
    until_reachable_is(&nodes[1].host, 2, true).await;
    assert!(Lines::count("opened a stream", "peer=2 ") > 0);
    assert_eq!(Lines::count("refused a", ""), 0, "{}", Lines::text());
}

#[tokio::test]
async fn a_learner_that_refuses_its_leader_does_not_explain_a_timeout() {
    let nodes = group(&[0, 1].map(host), 0, 0).await;
    let others = [2, 3].map(|id| (id, bind(HostConfig::new(&id, ClusterId(26)))));
    for (id, other) in &others {
        until(async || nodes[0].raft.add_learner(*id, address(other), false).await).await;
        until_reachable_is(&nodes[0].host, *id, false).await;
    }
    nodes[1].stop().await;
    assert_eq!(nodes[0].failed_write(10).await.kind(), ErrorKind::Timeout);
}

#[tokio::test]
async fn a_join_with_a_wrong_cluster_names_both_ids() {
    Lines::collect();
    let other = bind(HostConfig::new(&1, ClusterId(26)));
    let own = HostConfig::without_id(ClusterId(17));
    let error = own.call(other.url().authority(), URL, &(), MINUTE).await.unwrap_err();
    assert!(error.to_string().contains("its cluster id is 26, and ours is 17"), "{error}");
    assert_eq!(Lines::count("started a host", ""), 1, "{}", Lines::text());
}

#[tokio::test]
async fn a_host_logs_its_start_and_warns_once_of_refused_calls() {
    Lines::collect();
    let (host, node) = (bind(HostConfig::new("zone-a", ClusterId(17))), "zone-b".to_owned());
    let settings = format!("id=zone-a cluster=17 address={} has_secret=false", host.url());
    assert_eq!(Lines::count("started a host", &settings), 1, "{}", Lines::text());
    host.add_node(&node, host.url()).unwrap();
    for _ in 0..3 {
        host.call(&node, URL, &(), MINUTE).await.unwrap_err();
    }
    let warnings = Lines::count("cannot make calls peer=zone-b", "its id is zone-a, not zone-b");
    assert_eq!(warnings, 1, "{}", Lines::text());
}

#[tokio::test(start_paused = true)]
async fn a_host_with_peers_warns_once_if_it_has_no_listener() {
    Lines::collect();
    let lan = raftwire_testkit::lan::Lan::<raftwire::raftpb::Message>::new();
    let settings = settings(1).address("node1:1").transport(|it| lan.configure(1, it));
    let hosts = [Host::unbound(settings.clone()).unwrap(), bind(settings)];
    for host in &hosts {
        host.transport().add_peer(member_of(&2), &[]).unwrap();
    }
    sleep(MINUTE).await;
    assert_eq!(Lines::count("WARN", "no listener"), 1, "{}", Lines::text());
}
