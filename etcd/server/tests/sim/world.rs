//! The simulated cluster with its disks, network and clients. All random choices come from one
//! seed.
//!
//! ```text
//! step:  faults ─ requests ─ arriving messages ─ half a turn or more of each member ─ checks
//! ```
//!
//! A run has some thousand steps with faults. After that all members must reach the same state
//! without faults.

use super::Verdict;
use super::judge::{Counts, Judge};
use super::log_view::LogView;
use super::network::{Arrived, Lost, Network};
use super::operator::Operator;
use super::plan::{Guard, Plan};
use super::process::{End, Input, Output, Process, State};
use fastrand::Rng;
use raftwire::raftpb::{Message, MessageType, RaftMessage};
use raftwire_consensus::{PeerChange, StateMachine};
use raftwire_etcd::kv::Applier;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// How many entries the ledger may lag behind a member's commit index.
const LEDGER_LAG: u64 = 12;
const AUDIT_STEPS: u64 = 100;

pub(crate) struct World {
    pub(super) plan: Plan,
    pub(super) random: Rng,
    /// The current step. The caller reads it after a panic.
    pub(super) step: Arc<AtomicU64>,
    pub(super) processes: BTreeMap<u64, Process>,
    pub(super) network: Network,
    pub(super) judge: Judge,
    pub(super) operator: Operator,
    /// The removed members that each member knows.
    pub(super) removed: BTreeMap<u64, BTreeSet<u64>>,
    /// The number of the operation at which each disk fails.
    pub(super) disk_faults: BTreeMap<u64, u64>,
    pub(super) next_id: u64,
    pub(super) is_healed: bool,
    /// An FNV-1a hash of all events. Equal runs have equal hashes.
    pub(crate) trace: u64,
    pub(super) is_verbose: bool,
}

impl World {
    pub(crate) fn new(
        seed: u64,
        ignore_syncs: bool,
        step: Arc<AtomicU64>,
        is_verbose: bool,
    ) -> Self {
        let mut random = Rng::with_seed(seed);
        Self::with_plan(Plan::of(&mut random, ignore_syncs), random, step, is_verbose)
    }

    pub(super) fn with_plan(
        plan: Plan,
        random: Rng,
        step: Arc<AtomicU64>,
        is_verbose: bool,
    ) -> Self {
        if is_verbose {
            eprintln!("{plan:?}");
        }
        #[allow(clippy::disallowed_methods, reason = "the network never uses the time")]
        let network = Network::new(Instant::now());
        let mut world = Self {
            operator: Operator::new(plan.founders),
            plan,
            random,
            step,
            processes: BTreeMap::new(),
            network,
            judge: Judge::default(),
            removed: BTreeMap::new(),
            disk_faults: BTreeMap::new(),
            next_id: 0,
            is_healed: false,
            trace: 0xcbf2_9ce4_8422_2325,
            is_verbose,
        };
        for id in 1..=world.plan.founders {
            world.add_process(id, false);
        }
        world
    }

    /// Runs the whole simulation.
    pub(crate) fn run(&mut self) -> Verdict<Counts> {
        while self.now() < self.plan.steps {
            self.cause_faults()?;
            self.ask();
            self.run_step()?;
        }
        self.recover()?;
        self.force_survivors()?;
        self.judge.ledger.finish()?;
        Ok(self.judge.counts)
    }

    pub(super) fn now(&self) -> u64 {
        self.step.load(Ordering::Relaxed)
    }

    pub(super) fn chance(&mut self, of_a_million: u32) -> bool {
        self.random.u32(..1_000_000) < of_a_million
    }

    pub(super) fn log(&self, line: std::fmt::Arguments<'_>) {
        if self.is_verbose {
            eprintln!("{:6} {line}", self.now());
        }
    }

    pub(super) fn hash_event(&mut self, numbers: &[u64]) {
        for byte in numbers.iter().flat_map(|number| number.to_le_bytes()) {
            self.trace = (self.trace ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
    }

    /// Simulates one step.
    pub(super) fn run_step(&mut self) -> Verdict {
        let step = self.step.fetch_add(1, Ordering::Relaxed) + 1;
        self.start_processes()?;
        for arrived in self.network.arrived(step)? {
            self.arrive(arrived)?;
        }
        let ids: Vec<_> = self.processes.keys().copied().collect();
        for id in ids {
            self.run_process(id)?;
        }
        if step.is_multiple_of(AUDIT_STEPS) {
            for id in self.running() {
                self.audit(id)?;
            }
        }
        Ok(())
    }

    pub(super) fn arrive(&mut self, arrived: Arrived) -> Verdict {
        let Arrived { from, to, message, state } = arrived;
        let head = message.head();
        self.hash_event(&[self.now(), from, to, head.message_type.0 as u64, head.term, head.index]);
        if self.removed.get(&to).is_some_and(|removed| removed.contains(&from)) {
            self.push(from, Input::Removed);
            return Ok(());
        }
        if state.is_some() && self.processes.contains_key(&to) {
            self.provoke_disk_fault(to);
        }
        let is_running = self.processes.get(&to).is_some_and(Process::is_running);
        match state {
            _ if !is_running => {
                self.tell_lost(from, to, Lost { any: true, snapshot: state.is_some() });
            }
            None => self.push(to, Input::Message(message)),
            Some(state) => {
                let received = self.processes[&to].receive_state(&state);
                // The response may be lost.
                let is_received = received.is_ok() && self.random.u32(..10) > 0;
                self.push(from, Input::SnapshotSent { peer: to, is_received });
                match received {
                    Ok(received) => self.push(to, Input::Snapshot(message, received)),
                    // The member survives a disk error here, but not the crash of its machine.
                    Err(error) if self.processes[&to].disk.has_crashed() => {
                        return self.ended(to, &error.to_string(), true);
                    }
                    Err(_) => {}
                }
            }
        }
        Ok(())
    }

    pub(super) fn run_process(&mut self, id: u64) -> Verdict {
        let step = self.now();
        let mut outputs = Vec::new();
        let Some(process) = self.processes.get_mut(&id) else { return Ok(()) };
        let end = process.run(step, &mut self.random, &mut outputs)?;
        // Check this before the outputs cause another disk fault.
        let has_disk_fault = self.has_failed_disk(id);
        for output in outputs {
            self.take(id, output)?;
        }
        match end {
            None => self.check_member(id),
            Some(End::Removed) => {
                self.log(format_args!("{id} ends: it was removed"));
                self.audit(id)?;
                if let Some(process) = self.processes.get_mut(&id) {
                    process.state = State::Removed;
                }
                self.after_end(id);
                Ok(())
            }
            Some(End::Error(error)) => self.ended(id, &error.to_string(), has_disk_fault),
        }
    }

    pub(super) fn take(&mut self, id: u64, output: Output) -> Verdict {
        match output {
            Output::Sent(mut message) => {
                if self.plan.without == Some(Guard::Term)
                    && message.message_type == MessageType::PROP
                {
                    message.term = 0;
                }
                self.send(id, &message)
            }
            Output::Unanswered(request, verdict) => self.take_verdict(request, verdict),
            Output::Dropped(request) => self.judge.ledger.drop_request(request),
            Output::Change(request, result) => {
                if result.is_err() {
                    self.operator.refused(request);
                }
                Ok(())
            }
            Output::SavesSnapshot => {
                self.provoke_disk_fault(id);
                self.audit(id)
            }
            Output::Updates(updates, applied) => {
                self.judge.updated(id, applied, &updates)?;
                for &(request, result) in &updates.changed {
                    self.hash_event(&[request, u64::from(result.is_ok())]);
                    match result {
                        Ok(()) => {
                            for new in self.operator.changed(request) {
                                self.add_process(new, true);
                            }
                        }
                        Err(_) => self.operator.refused(request),
                    }
                }
                for change in &updates.peers {
                    if let PeerChange::Removed(peer) = change {
                        self.removed.entry(id).or_default().insert(peer.0);
                    }
                }
                Ok(())
            }
        }
    }

    pub(super) fn send(&mut self, from: u64, message: &Message) -> Verdict {
        self.judge.sent(from, message)?;
        let (head, step) = (message.head(), self.now());
        let (to, snapshot) = (head.to.0, head.message_type == MessageType::SNAP);
        let state = match snapshot {
            true => self.sent_state(from, message)?,
            false => None,
        };
        let is_sent = (state.is_some() || !snapshot)
            && self.network.send(from, to, message, state, step, &mut self.random)?;
        if !is_sent {
            self.tell_lost(from, to, Lost { any: true, snapshot });
        }
        Ok(())
    }

    /// Returns the state that belongs to a `MsgSnap`, unless its sender already has a newer one.
    fn sent_state(&mut self, from: u64, message: &Message) -> Verdict<Option<Vec<u8>>> {
        let Some(running) = self.processes.get_mut(&from).and_then(Process::running) else {
            return Ok(None);
        };
        let Some(state) = running.member.sent_state(message) else { return Ok(None) };
        // The disk may fail, because this commits the state first.
        let mut bytes = Vec::new();
        let read =
            Applier::read_snapshot(&state).and_then(|(mut state, _)| state.read_to_end(&mut bytes));
        Ok(read.is_ok().then_some(bytes))
    }

    /// Checks the status and the state of a member after its turns.
    pub(super) fn check_member(&mut self, id: u64) -> Verdict {
        let is_readable = !self.has_failed_disk(id);
        let Some(running) = self.processes.get_mut(&id).and_then(Process::running) else {
            return Ok(());
        };
        let mut status = std::mem::take(&mut running.status);
        running.member.update_status(&mut status);
        let commit = status.commit;
        self.judge.has_status(id, &status)?;
        let is_new = status.applied != running.observed;
        let took_snapshot = status.snapshot_index > running.observed_snapshot;
        running.observed_snapshot = status.snapshot_index;
        running.observed = status.applied;
        running.status = status;
        if is_new && is_readable {
            self.judge.ledger.observe(id, running.member.machine())?;
        }
        if took_snapshot {
            self.provoke_disk_fault(id);
        }
        if commit >= self.judge.ledger.last_index() + LEDGER_LAG {
            self.audit(id)?;
        }
        Ok(())
    }

    /// Compares the log on a member's disk with the ledger.
    pub(super) fn audit(&mut self, id: u64) -> Verdict {
        let Some(process) = self.processes.get_mut(&id) else { return Ok(()) };
        if process.disk.has_crashed() {
            return Ok(());
        }
        let view = LogView::read(&process.disk, &process.wal_dir())?;
        let logged = process.running().map_or(0, |running| running.logged);
        let commit = view.hard_state.commit.max(logged);
        self.judge.ledger.take(id, &view, commit)
    }
}
