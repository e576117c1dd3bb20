//! Nodes on real sockets, for any build of raft-rs.

use crate::{Build, raw_node};
use raft::eraftpb::{ConfChange, ConfChangeType, Entry};
use raft::storage::MemStorage;
use raftwire::transport::{PeerUrl, TransportConfig, call_address};
use raftwire_raft_rs_any::{ClusterId, Input, MemberId, Network, RaftCrate, answer_calls, config};
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// Only ends a test that would hang.
const PATIENCE: Duration = Duration::from_secs(60);

pub(crate) type Raw = raft::RawNode<MemStorage>;

pub(crate) struct Host<R: RaftCrate = Build> {
    pub network: Network<R>,
    pub inputs: mpsc::Receiver<Input<R>>,
    pub url: PeerUrl,
}

impl<R: RaftCrate> Host<R> {
    pub(crate) fn start(id: u64, change: impl FnOnce(&mut TransportConfig)) -> Self {
        Self::on(TcpListener::bind("127.0.0.1:0").unwrap(), id, change)
    }

    pub(crate) fn on(
        listener: TcpListener,
        id: u64,
        change: impl FnOnce(&mut TransportConfig),
    ) -> Self {
        let url: PeerUrl = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let mut config = config(MemberId(id), ClusterId(7));
        config.urls = vec![url.clone()];
        change(&mut config);
        let (sender, inputs) = mpsc::channel();
        let network =
            Network::start(config, &Handle::current(), move |it| drop(sender.send(it))).unwrap();
        network.transport().serve(listener).unwrap();
        Self { network, inputs, url }
    }
}

pub(crate) struct Node {
    pub host: Host,
    pub raw: Raw,
    pub applied: Vec<Entry>,
}

impl Node {
    pub(crate) const fn new(host: Host, raw: Raw) -> Self {
        Self { host, raw, applied: Vec::new() }
    }

    pub(crate) fn turn(&mut self) {
        let Self { host: Host { network, inputs, .. }, raw, applied } = self;
        inputs.try_iter().for_each(|input| drop(input.apply(raw)));
        let (mut ready, log) = (raw.ready(), raw.store().clone());
        network.send_from(raw, ready.take_messages());
        if !ready.snapshot().is_empty() {
            log.wl().apply_snapshot(ready.snapshot().clone()).unwrap();
        }
        log.wl().append(ready.entries()).unwrap();
        applied.extend(ready.take_committed_entries());
        network.send(ready.take_persisted_messages());
        let mut light = raw.advance(ready);
        log.wl().set_hardstate(raw.raft.hard_state());
        applied.extend(light.take_committed_entries());
        network.send_from(raw, light.take_messages());
        raw.advance_apply();
    }
}

async fn run_until(nodes: &mut [Node], condition: impl Fn(&Node) -> bool) {
    let started = Instant::now();
    while !nodes.iter().all(&condition) {
        assert!(started.elapsed() < PATIENCE, "the nodes make no progress");
        nodes[0].raw.ping();
        nodes.iter_mut().for_each(Node::turn);
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// A node that knows only an address asks for its id. It then gets a snapshot, and forwards a proposal.
///
/// Nobody tells the new node where its leader is.
pub(crate) async fn join_and_catch_up(replica_on: fn(u64) -> u64) {
    let has_groups = replica_on(1) != 1;
    let host = Host::start(1, |it| it.has_groups = has_groups);
    let (network, url) = (host.network.clone(), host.url.clone());
    let log = MemStorage::new_with_conf_state((vec![replica_on(1)], vec![]));
    let mut nodes = vec![Node::new(host, raw_node(replica_on(1), log.clone()))];
    nodes[0].raw.campaign().unwrap();
    nodes[0].raw.propose(Vec::new(), "early".into()).unwrap();
    run_until(&mut nodes, |node| node.applied.len() == 2).await;
    log.wl().compact(2).unwrap();
    answer_calls(nodes[0].host.network.transport(), "join", move |call, reply| {
        network.set_peer(2, String::from_utf8_lossy(&call.request)).unwrap();
        network.set_replica(replica_on(2), MemberId(2)).unwrap();
        reply.send("2");
    });

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut config = config(MemberId(0), ClusterId(7));
    config.has_groups = has_groups;
    let answer = call_address(config, &url, "join", address.into(), PATIENCE).await.unwrap();
    let id = String::from_utf8_lossy(&answer).parse().unwrap();
    let host = Host::on(listener, id, |it| it.has_groups = has_groups);
    nodes.push(Node::new(host, raw_node(replica_on(id), MemStorage::new())));

    let mut change = ConfChange { node_id: replica_on(id), ..ConfChange::default() };
    change.set_change_type(ConfChangeType::AddNode);
    let members = nodes[0].raw.apply_conf_change(&change).unwrap();
    log.wl().set_conf_state(members);
    run_until(&mut nodes, |node| node.raw.raft.raft_log.applied == 2).await;
    assert!(nodes[1].applied.is_empty(), "the entries came without a snapshot");
    run_until(&mut nodes, |node| has_streamed(&node.host)).await;

    nodes[1].raw.propose("context".into(), vec![7; 100_000]).unwrap();
    run_until(&mut nodes, |node| node.raw.raft.raft_log.applied == 3).await;
    for node in nodes {
        let entry = node.applied.last().unwrap();
        assert_eq!((&entry.context[..], &entry.data[..]), (&b"context"[..], &[7; 100_000][..]));
        node.host.network.transport().stop().await;
    }
}

fn has_streamed(host: &Host) -> bool {
    let peers = host.network.transport().stats();
    peers.iter().flat_map(|peer| &peer.streams).any(|stream| stream.received_messages > 0)
}
