//! Checks that raft-rs behaves over the transport as it does over plain protobuf.
//!
//! Each scenario runs twice: over the sockets of the transport, and with messages that are only encoded and
//! decoded by rust-protobuf. Both clusters must end in the same state. There is one message in flight at a time,
//! and the test controls the ticks, so both runs take the same steps.

#![allow(clippy::cast_possible_truncation, reason = "ids are small")]

use protobuf::Message as _;
use raft::eraftpb::{
    ConfChange, ConfChangeSingle, ConfChangeType, ConfChangeV2, ConfState, Entry, EntryType,
    Message, MessageType, Snapshot,
};
use raft::storage::MemStorage;
use raft::{GetEntriesContext, RawNode, SnapshotStatus, Storage};
use raftwire::raftpb::Dialect;
use raftwire::transport::{
    Driver, MessageHandler, PeerUrl, SnapshotBody, SnapshotReader, Transport, TransportConfig,
};
use raftwire::{ClusterId, MemberId};
use raftwire_testkit::block_until;
use raftwire_testkit::tcp::start;
use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

const NODES: u64 = 4;
const ELECTION_TICKS: usize = 10;
const HEARTBEAT_TICKS: usize = 3;

/// Passes on what a transport receives.
struct Deliver(mpsc::Sender<Message>);

impl MessageHandler<Message> for Deliver {
    fn message(&self, _: MemberId, message: Message) {
        let _ = self.0.send(message);
    }

    fn save_snapshot(&self, _: MemberId, _: &Message, _: &mut SnapshotReader) -> io::Result<()> {
        // The message contains the whole snapshot.
        Ok(())
    }
}

/// One transport for each node. All are connected with each other.
struct Sockets {
    driver: Driver,
    transports: Vec<Transport<Message>>,
    received: mpsc::Receiver<Message>,
}

impl Sockets {
    fn open() -> Self {
        let driver = Driver::start().unwrap();
        let (sender, received) = mpsc::channel();
        let (transports, urls): (Vec<_>, Vec<PeerUrl>) = (1..=NODES)
            .map(|id| {
                let mut config = TransportConfig::new(MemberId(id), ClusterId(7));
                config.codec.dialect = Dialect::RaftRs;
                start(config, Arc::new(Deliver(sender.clone())), driver.handle())
            })
            .unzip();
        let links = || {
            let pairs = (1..=NODES).flat_map(|id| (1..=NODES).map(move |peer| (id, peer)));
            pairs.filter(|(id, peer)| id != peer)
        };
        for (id, peer) in links() {
            let url = urls[peer as usize - 1].clone();
            transports[id as usize - 1].add_peer(MemberId(peer), &[url]).unwrap();
        }
        let is_open = |(id, peer)| {
            let stats = transports[id as usize - 1].peer(MemberId(peer)).unwrap();
            stats.streams.iter().all(|stream| stream.is_outgoing_open)
        };
        block_until("the streams open", || links().all(is_open));
        Self { driver, transports, received }
    }

    /// Transfers a message from the node `sender` to its receiver.
    fn carry(&self, sender: u64, message: &Message) -> Message {
        let transport = &self.transports[sender as usize - 1];
        match message.msg_type {
            MessageType::MsgSnapshot => {
                transport.send_snapshot(message, SnapshotBody::new(io::empty(), 0)).unwrap();
            }
            _ => transport.send(message).unwrap(),
        }
        let received = self.received.recv_timeout(Duration::from_secs(30));
        received.unwrap_or_else(|_| panic!("lost {message:?}"))
    }
}

impl Drop for Sockets {
    fn drop(&mut self) {
        self.driver.handle().block_on(async {
            for transport in &self.transports {
                transport.stop().await;
            }
        });
    }
}

/// A node. Its state machine is the list of applied entries.
struct Node {
    raft: RawNode<MemStorage>,
    applied: Vec<Entry>,
}

/// The final state of a node.
#[derive(Clone, Debug, PartialEq)]
struct State {
    leader: u64,
    term: u64,
    conf_state: ConfState,
    log: Vec<Entry>,
    applied: Vec<Entry>,
}

impl State {
    /// Returns the context and data of all applied proposals.
    fn proposals(&self) -> Vec<(&[u8], &[u8])> {
        let normal = |entry: &&Entry| entry.entry_type == EntryType::EntryNormal;
        let entries = self.applied.iter().filter(normal).filter(|entry| !entry.data.is_empty());
        entries.map(|entry| (&entry.context[..], &entry.data[..])).collect()
    }
}

impl Node {
    fn new(id: u64, voters: &[u64], settings: &Settings) -> Self {
        let config = raft::Config {
            id,
            // raft-rs chooses the timeout from this range, which has only one value.
            election_tick: ELECTION_TICKS,
            min_election_tick: ELECTION_TICKS,
            max_election_tick: ELECTION_TICKS + 1,
            heartbeat_tick: HEARTBEAT_TICKS,
            pre_vote: settings.pre_vote,
            priority: settings.priorities[id as usize - 1],
            max_size_per_msg: 1 << 20,
            ..raft::Config::default()
        };
        let store = match voters.contains(&id) {
            true => MemStorage::new_with_conf_state((voters.to_vec(), vec![])),
            false => MemStorage::new(),
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        Self { raft: RawNode::new(&config, store, &logger).unwrap(), applied: Vec::new() }
    }

    /// Processes what raft-rs has ready, and returns the messages to send.
    fn drive(&mut self) -> Vec<Message> {
        let mut messages = Vec::new();
        while self.raft.has_ready() {
            let mut ready = self.raft.ready();
            messages.extend(ready.take_messages());
            if !ready.snapshot().is_empty() {
                self.restore(ready.snapshot());
            }
            self.apply(ready.take_committed_entries());
            let store = self.raft.store().clone();
            store.wl().append(ready.entries()).unwrap();
            if let Some(hard_state) = ready.hs() {
                store.wl().set_hardstate(hard_state.clone());
            }
            messages.extend(ready.take_persisted_messages());
            let mut rest = self.raft.advance(ready);
            if let Some(commit) = rest.commit_index() {
                store.wl().mut_hard_state().commit = commit;
            }
            messages.extend(rest.take_messages());
            self.apply(rest.take_committed_entries());
            self.raft.advance_apply();
        }
        for message in &mut messages {
            if message.msg_type == MessageType::MsgSnapshot {
                self.fill(message.mut_snapshot());
            }
        }
        messages
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            let conf_state = match entry.entry_type {
                EntryType::EntryNormal => None,
                EntryType::EntryConfChange => {
                    let change = ConfChange::parse_from_bytes(&entry.data).unwrap();
                    Some(self.raft.apply_conf_change(&change).unwrap())
                }
                EntryType::EntryConfChangeV2 => {
                    let change = ConfChangeV2::parse_from_bytes(&entry.data).unwrap();
                    Some(self.raft.apply_conf_change(&change).unwrap())
                }
            };
            if let Some(conf_state) = conf_state {
                self.raft.store().wl().set_conf_state(conf_state);
            }
            self.applied.push(entry);
        }
    }

    /// Writes the state machine into a snapshot, as the entries of a message.
    fn fill(&self, snapshot: &mut Snapshot) {
        let index = snapshot.get_metadata().index;
        let entries = self.applied.iter().filter(|entry| entry.index <= index).cloned();
        let state = Message { entries: entries.collect::<Vec<_>>().into(), ..Message::default() };
        snapshot.data = state.write_to_bytes().unwrap().into();
    }

    fn restore(&mut self, snapshot: &Snapshot) {
        self.raft.store().wl().apply_snapshot(snapshot.clone()).unwrap();
        self.applied = Message::parse_from_bytes(&snapshot.data).unwrap().entries.into_vec();
    }

    fn state(&self) -> State {
        let store = self.raft.store();
        let (first, last) = (store.first_index().unwrap(), store.last_index().unwrap());
        let log = match first <= last {
            true => store.entries(first, last + 1, None, GetEntriesContext::empty(false)).unwrap(),
            false => Vec::new(),
        };
        let mut conf_state = store.initial_state().unwrap().conf_state;
        conf_state.voters.sort_unstable();
        State {
            leader: self.raft.raft.leader_id,
            term: self.raft.raft.term,
            conf_state,
            log,
            applied: self.applied.clone(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Settings {
    pre_vote: bool,
    priorities: [i64; NODES as usize],
}

struct Cluster {
    nodes: Vec<Node>,
    /// Without sockets, messages are only encoded and decoded.
    sockets: Option<Sockets>,
}

impl Cluster {
    fn node(&mut self, id: u64) -> &mut RawNode<MemStorage> {
        &mut self.nodes[id as usize - 1].raft
    }

    /// Transfers messages until no node has any.
    fn settle(&mut self) {
        let mut waiting = VecDeque::new();
        for carried in 0.. {
            assert!(carried < 1000, "the nodes go on talking");
            for (sender, node) in (1..).zip(&mut self.nodes) {
                waiting.extend(node.drive().into_iter().map(|message| (sender, message)));
            }
            let Some((sender, message)) = waiting.pop_front() else { break };
            let message = match &self.sockets {
                Some(sockets) => sockets.carry(sender, &message),
                None => Message::parse_from_bytes(&message.write_to_bytes().unwrap()).unwrap(),
            };
            let (receiver, message_type) = (message.to, message.msg_type);
            // A node refuses messages of removed nodes.
            let _ = self.node(receiver).step(message);
            if message_type == MessageType::MsgSnapshot {
                self.node(sender).report_snapshot(receiver, SnapshotStatus::Finish);
            }
        }
    }

    fn tick(&mut self, id: u64, count: usize) {
        for _ in 0..count {
            self.node(id).tick();
        }
        self.settle();
    }

    /// Ticks a node until its election timeout expires.
    fn time_out(&mut self, id: u64) {
        self.tick(id, ELECTION_TICKS);
    }

    fn propose(&mut self, id: u64, context: &str, data: &[u8]) {
        self.node(id).propose(context.into(), data.to_vec()).unwrap();
        self.settle();
    }
}

/// Runs a scenario over sockets and over plain protobuf, and compares the final states, which it returns.
///
/// The cluster starts with nodes 1 to 3. Scenarios may add node 4.
fn run(settings: Settings, scenario: impl Fn(&mut Cluster)) -> Vec<State> {
    let run = |sockets| {
        let nodes = (1..=NODES).map(|id| Node::new(id, &[1, 2, 3], &settings)).collect();
        let mut cluster = Cluster { nodes, sockets };
        scenario(&mut cluster);
        cluster.nodes.iter().map(Node::state).collect::<Vec<_>>()
    };
    let expected = run(None);
    assert_eq!(run(Some(Sockets::open())), expected, "over sockets, over plain protobuf");
    expected
}

#[test]
fn the_node_with_the_highest_priority_is_elected() {
    for pre_vote in [false, true] {
        let states = run(Settings { pre_vote, priorities: [1, 5, 10, 0] }, |cluster| {
            cluster.time_out(3);
            cluster.time_out(1);
            assert_ne!(cluster.node(1).raft.leader_id, 1, "its priority is too low");
            cluster.time_out(3);
            cluster.propose(3, "", b"elected");
        });
        for state in &states[..3] {
            assert_eq!((state.leader, state.proposals()), (3, vec![(&b""[..], &b"elected"[..])]));
        }
    }
}

#[test]
fn proposals_keep_their_context() {
    let large = vec![7; 5000];
    let states = run(Settings::default(), |cluster| {
        cluster.time_out(1);
        cluster.propose(1, "leader", b"one");
        cluster.propose(2, "follower", b"two");
        cluster.propose(1, "large", &large);
        // Several proposals at once, with and without a context.
        for number in 0..8_u8 {
            let context = if number % 3 == 0 { vec![] } else { vec![number] };
            cluster.node(1).propose(context, vec![number]).unwrap();
        }
        cluster.settle();
    });
    for state in &states[..3] {
        let proposals = state.proposals();
        let first: [(&[u8], &[u8]); 3] =
            [(b"leader", b"one"), (b"follower", b"two"), (b"large", &large)];
        assert_eq!(proposals[..3], first);
        assert_eq!((proposals.len(), proposals[4]), (11, (&[1][..], &[1][..])));
    }
}

#[test]
fn a_follower_gets_the_snapshot_it_requests() {
    let states = run(Settings::default(), |cluster| {
        cluster.time_out(1);
        cluster.propose(1, "before", b"one");
        cluster.node(2).request_snapshot().unwrap();
        cluster.settle();
        // The leader continues with the follower after its next heartbeat response.
        cluster.tick(1, HEARTBEAT_TICKS);
        assert_eq!(cluster.node(2).store().first_index().unwrap(), 3, "the log begins anew");
        cluster.propose(1, "behind", b"two");
    });
    for state in &states[..3] {
        assert_eq!(state.proposals(), [(&b"before"[..], &b"one"[..]), (b"behind", b"two")]);
    }
}

#[test]
fn leadership_is_transferred() {
    let states = run(Settings { pre_vote: true, ..Settings::default() }, |cluster| {
        cluster.time_out(1);
        cluster.node(1).transfer_leader(2);
        cluster.settle();
        assert_eq!(cluster.node(1).raft.leader_id, 2);
        // The follower forwards the request.
        cluster.node(1).transfer_leader(3);
        cluster.settle();
    });
    for state in &states[..3] {
        assert_eq!((state.leader, state.term), (3, 3));
    }
}

#[test]
fn a_joint_change_replaces_a_member() {
    let states = run(Settings::default(), |cluster| {
        cluster.time_out(1);
        cluster.propose(1, "old", b"one");
        // The new member needs a snapshot.
        let applied = cluster.node(1).raft.raft_log.applied;
        cluster.node(1).store().wl().compact(applied).unwrap();
        let change = |change_type, node_id| ConfChangeSingle {
            change_type,
            node_id,
            ..ConfChangeSingle::default()
        };
        let changes =
            vec![change(ConfChangeType::AddNode, 4), change(ConfChangeType::RemoveNode, 3)];
        let changes = ConfChangeV2 { changes: changes.into(), ..ConfChangeV2::default() };
        cluster.node(1).propose_conf_change(b"replace 3".to_vec(), changes).unwrap();
        cluster.settle();
        cluster.propose(1, "new", b"two");
    });
    for id in [1, 2, 4] {
        let state = &states[id - 1];
        assert_eq!(state.conf_state.voters, [1, 2, 4]);
        assert!(state.conf_state.voters_outgoing.is_empty(), "the joint change is left");
        assert_eq!(state.proposals(), [(&b"old"[..], &b"one"[..]), (b"new", b"two")]);
        assert!(state.applied.iter().any(|entry| entry.context == "replace 3"));
    }
}
