//! Runs three raft-rs nodes: they elect a leader, replicate entries, replace a dead leader, and catch up with a
//! snapshot.
//!
//! Run it with `cargo run -p raftwire-raft-rs-any --example raft_rs`. To keep it short, the logs live in memory and one
//! thread runs all three nodes. Their messages still go over TCP, as between processes.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "an example")]

use raft::eraftpb::{Entry, Message, MessageType, Snapshot};
use raft::{RawNode, storage::MemStorage};
use raftwire::transport::Driver;
use raftwire::{ClusterId, MemberId};
use raftwire_raft_rs_any::{Network, config, declare_raft};
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::{Duration, Instant};

declare_raft!(MyRaft = raft, protobuf, unmodified);

/// The state that survives the death of a node: its log, and the text to which each entry adds a part.
struct Disk {
    log: MemStorage,
    applied: u64,
    text: String,
}

struct Node {
    raft: RawNode<MemStorage>,
    disk: Disk,
    network: Network<MyRaft>,
}

impl Node {
    fn handle_ready(&mut self) {
        if !self.raft.has_ready() {
            return;
        }
        let mut ready = self.raft.ready();
        self.send(ready.take_messages());
        if !ready.snapshot().is_empty() {
            self.restore(ready.snapshot());
        }
        self.disk.log.wl().append(ready.entries()).unwrap();
        if let Some(state) = ready.hs() {
            self.disk.log.wl().set_hardstate(state.clone());
        }
        self.apply(ready.committed_entries());
        self.send(ready.take_persisted_messages());
        let mut light = self.raft.advance(ready);
        if let Some(commit) = light.commit_index() {
            self.disk.log.wl().mut_hard_state().commit = commit;
        }
        self.apply(light.committed_entries());
        self.send(light.take_messages());
        self.raft.advance_apply();
    }

    fn apply(&mut self, entries: &[Entry]) {
        let applied = self.disk.applied;
        for entry in entries.iter().filter(|entry| entry.index > applied) {
            self.disk.applied = entry.index;
            self.disk.text += std::str::from_utf8(&entry.data).unwrap();
        }
        // Keep only the last entry, so that a restarted node needs a snapshot.
        self.disk.log.wl().compact(self.disk.applied).unwrap();
    }

    fn restore(&mut self, snapshot: &Snapshot) {
        let (applied, text) = std::str::from_utf8(&snapshot.data).unwrap().split_once(' ').unwrap();
        (self.disk.applied, self.disk.text) = (applied.parse().unwrap(), text.to_owned());
        self.disk.log.wl().apply_snapshot(snapshot.clone()).unwrap();
        println!("node {} restored a snapshot of entry {applied}", self.raft.raft.id);
    }

    fn send(&self, mut messages: Vec<Message>) {
        // `MemStorage` does not fill in the data of a snapshot.
        for message in messages.iter_mut().filter(|it| it.msg_type == MessageType::MsgSnapshot) {
            message.mut_snapshot().data =
                format!("{} {}", self.disk.applied, self.disk.text).into();
        }
        self.network.send_from(&self.raft, messages);
    }
}

fn main() {
    let driver = Driver::start().unwrap();
    let (sender, inputs) = mpsc::channel();
    let listeners = [(); 3].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let addresses = listeners.each_ref().map(|listener| listener.local_addr().unwrap());

    let start = |id: u64, disk: Disk| {
        let sender = sender.clone();
        let deliver = move |input| drop(sender.send((id, input)));
        let settings = config(MemberId(id), ClusterId(7));
        let network = Network::<MyRaft>::start(settings, driver.handle(), deliver).unwrap();
        let listener = &listeners[usize::try_from(id).unwrap() - 1];
        network.transport().serve(listener.try_clone().unwrap()).unwrap();
        for (peer, address) in (1..).zip(addresses) {
            network.set_peer(peer, address).unwrap();
        }
        let config = raft::Config { id, applied: disk.applied, ..Default::default() };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raft = RawNode::new(&config, disk.log.clone(), &logger).unwrap();
        (id, Node { raft, disk, network })
    };
    // Runs the nodes until `condition` holds for all of them.
    let run_until = |nodes: &mut BTreeMap<u64, Node>, condition: &dyn Fn(&Node) -> bool| {
        let (started, mut next_tick) = (Instant::now(), Instant::now());
        while !nodes.values().all(condition) {
            assert!(started.elapsed() < Duration::from_secs(30), "timed out");
            match inputs.recv_timeout(next_tick.saturating_duration_since(Instant::now())) {
                // The node may have been stopped in the meantime.
                Ok((id, input)) => _ = nodes.get_mut(&id).map(|node| input.apply(&mut node.raft)),
                Err(_) => {
                    nodes.values_mut().for_each(|node| _ = node.raft.tick());
                    // Skip missed ticks. Many ticks in a row would start an election.
                    next_tick = Instant::now() + Duration::from_millis(20);
                }
            }
            nodes.values_mut().for_each(Node::handle_ready);
        }
    };

    let mut nodes = (1..=3)
        .map(|id| {
            let log = MemStorage::new_with_conf_state((vec![1, 2, 3], vec![]));
            start(id, Disk { log, applied: 0, text: String::new() })
        })
        .collect();
    run_until(&mut nodes, &|node| node.raft.raft.leader_id != 0);
    let first = nodes[&1].raft.raft.leader_id;
    nodes.get_mut(&first).unwrap().raft.propose(Vec::new(), "one".into()).unwrap();
    run_until(&mut nodes, &|node| node.disk.text == "one");
    println!("node {first} leads, and all three have its entry");

    let dead = nodes.remove(&first).unwrap();
    driver.handle().block_on(dead.network.transport().stop());
    run_until(&mut nodes, &|node| ![0, first].contains(&node.raft.raft.leader_id));
    let second = nodes.values().next().unwrap().raft.raft.leader_id;
    nodes.get_mut(&second).unwrap().raft.propose(Vec::new(), ", two".into()).unwrap();
    run_until(&mut nodes, &|node| node.disk.text == "one, two");
    println!("node {second} leads after the death of node {first}");

    nodes.extend([start(first, dead.disk)]);
    run_until(&mut nodes, &|node| node.disk.text == "one, two");
    println!("node {first} has caught up");
}
