//! The task that owns a `RawNode`.

use super::RaftRs;
use crate::service::state::State;
use crate::service::{BoxError, Change, Command, Filler, Setup, Shared, address_of};
use crate::trace::trace;
use protobuf::Message as _;
use raft::eraftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType, Message};
use raft::{RawNode, StateRole};
use raftwire_raft_rs_any::{Input, MemberId, Network};
use raftwire_services::raft_rs::{self, Event, Rival};
use raftwire_services::{disk::Syncer, grpc::Postcard, lock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};
use tokio::sync::oneshot::Sender;
use tokio::time::{MissedTickBehavior, interval, sleep};

/// As in the examples of raft-rs. A heartbeat takes 2 ticks, and an election 20 to 40.
const TICK: Duration = Duration::from_millis(100);

pub(super) type Store = raft_rs::Store<State>;
pub(super) type Requests = UnboundedSender<Request>;

pub(super) enum Request {
    Write(Command, Sender<()>),
    Change(Change),
    Compact,
    Input(Input<RaftRs>),
    Tonic(Event),
}

pub(super) enum Way {
    Tonic(Rival<Postcard>),
    Raftwire(Network<RaftRs>),
}

/// What the node shows to the scene.
#[derive(Default)]
pub(super) struct Role {
    pub(super) term: AtomicU64,
    pub(super) leads: AtomicBool,
}

pub(super) struct Node {
    raw: RawNode<Store>,
    way: Way,
    role: Arc<Role>,
    install_time: Duration,
    syncer: Syncer,
    /// Decides the election timeouts, which raft-rs would draw without the seed.
    luck: u64,
    /// The writes that wait for a leader.
    unproposed: Vec<Command>,
    writers: BTreeMap<u64, Sender<()>>,
    /// The members that the transport was told of.
    peers: BTreeSet<u64>,
    /// The states of all groups of this process.
    states: Vec<Shared>,
}

impl Node {
    pub(super) fn new(
        setup: &Setup,
        group: u64,
        store: Store,
        way: Way,
        role: Arc<Role>,
    ) -> Result<Self, BoxError> {
        let config = raft::Config { applied: store.log().applied, ..raft::Config::new(setup.id) };
        let mut raw = RawNode::new(&config, store, &slog::Logger::root(slog::Discard, slog::o!()))?;
        if setup.founds(group) {
            raw.campaign()?;
        }
        Ok(Self {
            raw,
            way,
            role,
            install_time: Duration::from_millis(setup.scene.install_ms),
            syncer: setup.syncer(),
            luck: fastrand::u64(..),
            unproposed: Vec::new(),
            writers: BTreeMap::new(),
            peers: BTreeSet::new(),
            states: Vec::new(),
        })
    }

    pub(super) async fn run(mut self, mut inbox: UnboundedReceiver<Request>, states: Vec<Shared>) {
        self.states = states;
        self.follow_members();
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                Some(request) = inbox.recv() => self.handle(request),
                _ = ticks.tick() => self.tick(),
            }
            while let Ok(request) = inbox.try_recv() {
                self.handle(request);
            }
            self.propose();
            while self.raw.has_ready() {
                self.handle_ready().await;
            }
            self.role.leads.store(self.raw.raft.state == StateRole::Leader, Relaxed);
            self.role.term.store(self.raw.raft.term, Relaxed);
        }
    }

    fn tick(&mut self) {
        let raft = &mut self.raw.raft;
        let least = raft.election_timeout();
        let timeout = fastrand::Rng::with_seed(self.luck ^ raft.term).usize(least..2 * least);
        raft.set_randomized_election_timeout(timeout);
        self.raw.tick();
    }

    fn handle(&mut self, request: Request) {
        match request {
            Request::Write(command, reply) => {
                self.unproposed.push(command);
                self.writers.insert(command.number, reply);
            }
            Request::Change(change) => {
                let (kind, node_id) = match change {
                    Change::AddLearner(id) => (ConfChangeType::AddLearnerNode, id),
                    Change::Promote(id) => (ConfChangeType::AddNode, id),
                    Change::Remove(id) => (ConfChangeType::RemoveNode, id),
                };
                let change = ConfChange { change_type: kind, node_id, ..ConfChange::default() };
                let _ = self.raw.propose_conf_change(Vec::new(), change);
            }
            Request::Compact => self.raw.store().compact(),
            Request::Input(input) => _ = input.apply(&mut self.raw),
            Request::Tonic(event) => event.apply(&mut self.raw),
        }
    }

    /// raft-rs forwards a proposal itself, and tells nobody if it is lost.
    fn propose(&mut self) {
        self.unproposed.retain(|Command { number, filler, .. }| {
            self.writers.get(number).is_some_and(|writer| !writer.is_closed())
                && (self.raw.raft.leader_id == raft::INVALID_ID
                    || self
                        .raw
                        .propose(number.to_be_bytes().into(), filler.bytes().into())
                        .is_err())
        });
    }

    async fn handle_ready(&mut self) {
        let (mut ready, store) = (self.raw.ready(), self.raw.store().clone());
        if let Some(role) = ready.ss() {
            trace!("{:?} in term {}", role.raft_state, self.raw.raft.term);
        }
        self.send(ready.take_messages());
        if !ready.snapshot().is_empty() {
            sleep(self.install_time).await;
            store.install(ready.snapshot());
            self.follow_members();
        }
        ready.take_entries().into_iter().for_each(|entry| store.append(detached(entry)));
        if let Some(state) = ready.hs() {
            store.log().hard_state = state.clone();
        }
        self.apply(ready.take_committed_entries());
        if ready.must_sync() {
            self.syncer.sync().await;
        }
        self.send(ready.take_persisted_messages());
        let mut light = self.raw.advance(ready);
        if let Some(commit) = light.commit_index() {
            store.log().hard_state.commit = commit;
        }
        self.send(light.take_messages());
        self.apply(light.take_committed_entries());
        self.raw.advance_apply();
    }

    fn apply(&mut self, entries: Vec<Entry>) {
        let store = self.raw.store().clone();
        for entry in entries {
            store.log().applied = entry.index;
            lock(&store.state).terms.insert(entry.term);
            if entry.entry_type == EntryType::EntryConfChange {
                let change = ConfChange::parse_from_bytes(&entry.data).expect("a valid change");
                if let Ok(new) = self.raw.apply_conf_change(&change) {
                    lock(&store.state).voters = new.voters.into_iter().collect();
                    lock(&store.state).learners = new.learners.into_iter().collect();
                    store.log().members = members(&lock(&store.state));
                    self.follow_members();
                }
            } else if let Ok(number) = entry.context[..].try_into().map(u64::from_be_bytes) {
                lock(&store.state).numbers.push(number);
                self.writers.remove(&number).map(|writer| writer.send(()));
            }
        }
    }

    /// Tells the transport of the members, as the guide asks. A host stays while any group names it.
    fn follow_members(&mut self) {
        let Way::Raftwire(network) = &self.way else { return };
        let ids = |state: &State| &state.voters | &state.learners;
        let own = ids(&lock(&self.raw.store().state));
        for id in own.difference(&self.peers) {
            network.set_peer(*id, address_of(*id)).expect("a valid address");
        }
        for id in self.peers.difference(&own) {
            if !self.states.iter().any(|state| ids(&state.lock()).contains(id)) {
                network.transport().forget_peer(MemberId(*id));
            }
        }
        self.peers = own;
    }

    fn send(&mut self, messages: Vec<Message>) {
        match &mut self.way {
            Way::Tonic(plain) => messages.into_iter().for_each(|message| plain.send(message)),
            Way::Raftwire(network) => network.send_from(&self.raw, messages),
        }
    }
}

pub(super) fn members(state: &State) -> ConfState {
    ConfState::from((state.voters.clone(), state.learners.clone()))
}

/// Returns the entry without the received bytes, which a log on a disk does not keep either.
fn detached(mut entry: Entry) -> Entry {
    entry.context = entry.context.to_vec().into();
    entry.data = match entry.context.is_empty() {
        true => entry.data.to_vec().into(),
        false => Filler::of(&entry.data).expect("the bytes are unchanged").bytes(),
    };
    entry
}
