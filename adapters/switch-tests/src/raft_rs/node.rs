//! The thread that owns the `RawNode`.

use crate::MyRaft;
use crate::store::{Disk, Kind, Numbers};
use raft::RawNode;
use raft::eraftpb::{Entry, Message};
use raftwire_raft_rs_any::{Input, Network};
use raftwire_services::raft_rs::{Event, Rival, Store};
use raftwire_services::{grpc::Json, lock};
use raftwire_switch_tests::{BoxError, Options, Status, traffic};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};
use tokio::sync::oneshot::Sender;

const HEARTBEAT: Duration = Duration::from_millis(200);

pub enum Request {
    Write(u64, Sender<()>),
    Status(Sender<Status>),
    Campaign(Sender<()>),
    Compact(Sender<()>),
    Input(Input<MyRaft>),
    Old(Event),
}

pub enum Way {
    Old(Rival<Json>),
    New(Network<MyRaft>),
}

pub struct Node {
    raw: RawNode<Store<Numbers>>,
    disk: Disk,
    way: Way,
    writers: BTreeMap<u64, Sender<()>>,
}

impl Node {
    pub fn open(options: &Options, way: Way) -> Result<Self, BoxError> {
        let disk = Disk::open(options)?;
        let config =
            raft::Config { id: options.id, max_size_per_msg: 1 << 16, ..Default::default() };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let raw = RawNode::new(&config, disk.store.clone(), &logger)?;
        Ok(Self { raw, disk, way, writers: BTreeMap::new() })
    }

    pub fn spawn(self, requests: Receiver<Request>) {
        std::thread::spawn(move || self.run(&requests).expect("the node runs"));
    }

    /// Never calls `tick`, so the node starts no election.
    fn run(mut self, requests: &Receiver<Request>) -> Result<Infallible, BoxError> {
        let mut last_beat = Instant::now();
        loop {
            while self.raw.has_ready() {
                self.handle_ready()?;
            }
            let first = requests.recv_timeout(HEARTBEAT).into_iter();
            first.chain(requests.try_iter()).try_for_each(|request| self.handle(request))?;
            if last_beat.elapsed() >= HEARTBEAT {
                last_beat = Instant::now();
                self.raw.ping();
            }
        }
    }

    fn handle(&mut self, request: Request) -> Result<(), BoxError> {
        match request {
            Request::Write(number, reply) => {
                if self.raw.propose(Vec::new(), number.to_be_bytes().into()).is_ok() {
                    self.writers.insert(number, reply);
                }
            }
            Request::Status(reply) => _ = reply.send(self.status()),
            Request::Campaign(reply) => {
                self.raw.campaign()?;
                let _ = reply.send(());
            }
            Request::Compact(reply) => {
                self.disk.store.compact();
                let _ = reply.send(());
            }
            Request::Input(input) => _ = input.apply(&mut self.raw),
            Request::Old(event) => event.apply(&mut self.raw),
        }
        Ok(())
    }

    fn status(&self) -> Status {
        Status {
            term: self.raw.raft.term,
            leader: Some(self.raw.raft.leader_id).filter(|id| *id != raft::INVALID_ID),
            numbers: lock(&self.disk.store.state).0.iter().map(|(_, number)| *number).collect(),
            raftwire: match &self.way {
                Way::Old(_) => BTreeMap::new(),
                Way::New(network) => traffic(network.transport()),
            },
        }
    }

    fn handle_ready(&mut self) -> Result<(), BoxError> {
        let mut ready = self.raw.ready();
        self.send(ready.take_messages());
        if !ready.snapshot().is_empty() {
            self.disk.save(Kind::Snapshot, ready.snapshot())?;
        }
        ready.entries().iter().try_for_each(|entry| self.disk.save(Kind::Entry, entry))?;
        if let Some(state) = ready.hs() {
            self.disk.save(Kind::HardState, state)?;
        }
        // A forwarded write may be lost with its leader. Its client need not wait for a timeout.
        if ready.ss().is_some() {
            self.writers.clear();
        }
        self.apply(ready.committed_entries())?;
        self.send(ready.take_persisted_messages());
        let mut light = self.raw.advance(ready);
        if light.commit_index().is_some() {
            self.disk.save(Kind::HardState, &self.raw.raft.hard_state())?;
        }
        self.apply(light.committed_entries())?;
        self.raw.advance_apply();
        self.send(light.take_messages());
        Ok(())
    }

    fn apply(&mut self, entries: &[Entry]) -> Result<(), BoxError> {
        if let Some(last) = entries.last() {
            self.disk.store.log().applied = last.index;
        }
        for entry in entries.iter().filter(|entry| !entry.data.is_empty()) {
            let number = u64::from_be_bytes(entry.data[..].try_into()?);
            lock(&self.disk.store.state).0.push((entry.index, number));
            if let Some(writer) = self.writers.remove(&number) {
                let _ = writer.send(());
            }
        }
        Ok(())
    }

    fn send(&mut self, messages: Vec<Message>) {
        match &mut self.way {
            Way::Old(network) => messages.into_iter().for_each(|message| network.send(message)),
            Way::New(network) => network.send_from(&self.raw, messages),
        }
    }
}
