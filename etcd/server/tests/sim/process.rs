//! The process of one member. It drives the member like the loop in `raftwire_consensus`.
//!
//! A turn may take several steps, as with a slow disk, and inputs wait meanwhile. Jobs run some
//! steps later, as on another thread.

use super::Verdict;
use super::losses::Waiting;
use fastrand::Rng;
use raftwire::MemberId;
use raftwire::raftpb::Message;
use raftwire_consensus::{
    FinishedJob, Job, Member, MemberChange, NodeConfig, NodeError, ProposeError, StartOptions,
    Status, Updates,
};
use raftwire_etcd::kv::{Applied, Applier};
use raftwire_storage::disk::Disk;
use raftwire_storage::snap::{ReceivedState, SnapError};
use raftwire_testkit::FaultDisk;
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tracing::{Span, debug_span};

/// The number of steps in a tick of a member.
pub(crate) const TICK_STEPS: u64 = 5;
/// How many ticks a removed member keeps running, as in its real loop.
const REMOVED_TICKS: u64 = 5;
/// A member that makes more turns in one step is in an endless loop.
const TURNS_MAX: usize = 200;

pub(crate) struct Process {
    pub(crate) config: NodeConfig,
    pub(crate) disk: FaultDisk,
    /// The number of starts.
    pub(crate) lives: u64,
    pub(crate) state: State,
    /// The maximum number of steps for a sync.
    pub(crate) sync_steps_max: u64,
    pub(crate) snapshot_steps_max: u64,
    /// The ticks between two commits of the database. 0 is the member's default pace.
    pub(crate) commit_ticks: u32,
    /// Shows the member's id in log lines.
    span: Span,
}

#[allow(clippy::large_enum_variant, reason = "a few, in a test")]
pub(crate) enum State {
    /// The process starts again in this step.
    Down {
        until: u64,
    },
    Running(Running),
    /// The cluster removed the member.
    Removed,
}

pub(crate) struct Running {
    pub(crate) member: Member<Applier>,
    pub(crate) status: Status,
    /// The process is paused until this step.
    pub(crate) paused_until: u64,
    /// The applied index at the last check.
    pub(crate) observed: u64,
    pub(crate) observed_snapshot: u64,
    /// The log on disk has all committed entries up to this index.
    pub(crate) logged: u64,
    next_tick: u64,
    /// The step at which the current slot of a succession ends. A slot takes one step.
    slot_end: Option<u64>,
    removed_ticks: u64,
    /// The step at which the disk is done, during a turn.
    sync_done: Option<u64>,
    inputs: VecDeque<Input>,
    pub(crate) waiting: Waiting,
    /// The jobs, with the step at which each runs.
    jobs: Vec<(Job<Applier>, u64)>,
    /// The results of jobs, with the step at which the member gets each.
    finished: Vec<(FinishedJob<Applier>, u64)>,
}

/// An input of a member.
pub(crate) enum Input {
    Message(Message),
    Snapshot(Message, ReceivedState),
    Unreachable(u64),
    /// The process of a peer seems to have ended.
    Gone(u64),
    SnapshotSent {
        peer: u64,
        is_received: bool,
    },
    Propose(Vec<(u64, bytes::Bytes)>),
    Read(u64),
    Change(u64, MemberChange),
    Campaign,
    Transfer(u64),
    HandOver(Vec<MemberId>),
    Finished(FinishedJob<Applier>),
    /// A peer says that this member was removed.
    Removed,
}

/// An output of a member.
pub(crate) enum Output {
    Sent(Message),
    /// The updates, with the applied index.
    Updates(Updates<Applied>, u64),
    Dropped(u64),
    /// The term of a proposal has ended without its outcome.
    Unanswered(u64, ProposeError),
    /// The member begins to write a snapshot, and will drop the log before it.
    SavesSnapshot,
    Change(u64, Result<(), ProposeError>),
}

/// Why a process ended.
pub(crate) enum End {
    Error(NodeError),
    Removed,
}

impl Process {
    pub(crate) fn new(config: NodeConfig, disk: FaultDisk) -> Self {
        let span = debug_span!("member", id = %config.id);
        let state = State::Down { until: 0 };
        let (sync_steps_max, snapshot_steps_max, commit_ticks) = (0, 0, 1);
        Self {
            config,
            disk,
            lives: 0,
            state,
            sync_steps_max,
            snapshot_steps_max,
            commit_ticks,
            span,
        }
    }

    pub(crate) fn wal_dir(&self) -> PathBuf {
        wal_dir(&self.config.dir)
    }

    /// Receives the state of a snapshot, as the member's transport does.
    pub(crate) fn receive_state(&self, mut state: &[u8]) -> Result<ReceivedState, SnapError> {
        let dir = self.config.dir.join("member").join("snap");
        ReceivedState::receive(Arc::new(self.disk.clone()), &dir, &mut state)
    }

    pub(crate) fn running(&mut self) -> Option<&mut Running> {
        match &mut self.state {
            State::Running(running) => Some(running),
            _ => None,
        }
    }

    pub(crate) const fn is_running(&self) -> bool {
        matches!(self.state, State::Running(_))
    }

    /// Starts the process.
    pub(crate) fn open(&mut self, step: u64, random: &mut Rng) -> Result<(), NodeError> {
        let _entered = self.span.enter();
        self.lives += 1;
        self.config.election_seed = Some(random.u64(..));
        let disk: Arc<dyn Disk> = Arc::new(self.disk.clone());
        let mut options = StartOptions::default();
        options.answers_each_request = true;
        let open = |dir: &Path| {
            let applier = Applier::open(disk.clone(), dir, Default::default())?;
            Ok(applier.with_commit_interval(self.config.tick * self.commit_ticks))
        };
        let mut member = Member::open_with(self.config.clone(), &options, open, &disk, self.lives)?;
        // In every second life, jobs apply the batches of requests.
        if (self.lives + self.config.id.0).is_multiple_of(2) {
            member.apply_batches_from(3);
        }
        let mut status = Status::default();
        member.update_status(&mut status);
        self.state = State::Running(Running {
            member,
            status,
            paused_until: 0,
            observed: u64::MAX,
            observed_snapshot: 0,
            logged: 0,
            removed_ticks: 0,
            next_tick: step + random.u64(1..=TICK_STEPS),
            slot_end: None,
            sync_done: None,
            inputs: VecDeque::new(),
            waiting: Waiting::default(),
            jobs: Vec::new(),
            finished: Vec::new(),
        });
        Ok(())
    }

    /// Simulates one step.
    pub(crate) fn run(
        &mut self,
        step: u64,
        random: &mut Rng,
        outputs: &mut Vec<Output>,
    ) -> Verdict<Option<End>> {
        let _entered = self.span.enter();
        let (sync, snapshot) = (self.sync_steps_max, self.snapshot_steps_max);
        let State::Running(running) = &mut self.state else { return Ok(None) };
        if running.paused_until > step {
            return Ok(None);
        }
        for _ in 0..TURNS_MAX {
            match running.make_half_turn(step, (sync, snapshot), random, outputs) {
                Ok(true) => {}
                Ok(false) => return Ok(None),
                Err(end) => return Ok(Some(end)),
            }
        }
        Err(format!("member {} makes turns without end", self.config.id))
    }

    /// Stops the process between two turns.
    pub(crate) fn stop(&mut self, until: u64, by_closing: bool) -> Result<(), NodeError> {
        match std::mem::replace(&mut self.state, State::Down { until }) {
            State::Running(running) if by_closing => running.member.close(),
            State::Removed => {
                self.state = State::Removed;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Crashes the machine. The disk loses some of the unsynced writes.
    pub(crate) fn crash(&mut self, until: u64) {
        // The disk crashes first, because dropping the member writes to it.
        let after = self.disk.crash();
        if !matches!(self.state, State::Removed) {
            self.state = State::Down { until };
        }
        self.disk = after;
    }
}

pub(crate) fn wal_dir(dir: &Path) -> PathBuf {
    dir.join("member").join("wal")
}

impl Running {
    pub(crate) fn push(&mut self, input: Input) {
        self.inputs.push_back(input);
    }

    /// Returns whether a turn waits for the disk.
    pub(crate) const fn is_in_turn(&self) -> bool {
        self.sync_done.is_some()
    }

    /// Returns whether the member has no work.
    pub(crate) fn is_settled(&self) -> bool {
        self.sync_done.is_none() && !self.member.has_work()
    }

    /// Makes half a turn. Returns whether there may be more work.
    fn make_half_turn(
        &mut self,
        step: u64,
        (sync, snapshot): (u64, u64),
        random: &mut Rng,
        outputs: &mut Vec<Output>,
    ) -> Result<bool, End> {
        for (job, _) in self.jobs.extract_if(.., |(_, at)| *at <= step) {
            let finished = job.run().map_err(End::Error)?;
            self.finished.push((finished, step + random.u64(0..=snapshot)));
        }
        if self.sync_done.take_if(|at| *at <= step).is_some() {
            self.finish_turn(outputs)?;
        }
        if self.sync_done.is_some() {
            return Ok(false);
        }
        let had_input = self.take_inputs(step, random, outputs)?;
        while let Some(job) = self.member.take_job() {
            if job.is_save() {
                outputs.push(Output::SavesSnapshot);
            }
            // Take the job in a later step. A snapshot lets the member drop entries, and the ledger
            // must read them first.
            self.jobs.push((job, step + 1 + random.u64(0..=snapshot)));
        }
        if self.member.has_work() {
            let member = &mut self.member;
            member.begin_turn(&mut |message| outputs.push(Output::Sent(message.clone())));
            member.apply_requests().map_err(End::Error)?;
            self.take_updates(outputs);
            self.sync_done = Some(step + random.u64(0..=sync));
            return Ok(true);
        }
        self.send_commit_notices(outputs);
        Ok(had_input)
    }

    fn send_commit_notices(&mut self, outputs: &mut Vec<Output>) {
        self.member.send_commit_notices(&mut |message| outputs.push(Output::Sent(message.clone())));
    }

    fn finish_turn(&mut self, outputs: &mut Vec<Output>) -> Result<(), End> {
        let mut sent = Vec::new();
        let persisted = self.member.persist(&mut |message| sent.push(message.clone()));
        let is_silent = sent.is_empty();
        outputs.extend(sent.into_iter().map(Output::Sent));
        if let Err(error) = persisted {
            assert!(is_silent, "a member sends messages after a disk error: {error}");
            return Err(End::Error(error));
        }
        self.member.end_turn().map_err(End::Error)?;
        self.take_updates(outputs);
        // The turn wrote all entries.
        self.logged = self.status.commit;
        Ok(())
    }

    fn take_updates(&mut self, outputs: &mut Vec<Output>) {
        self.member.update_status(&mut self.status);
        let updates = self.member.take_updates();
        let verdicts = self.waiting.answer(&updates, &self.member);
        outputs.push(Output::Updates(updates, self.status.applied));
        outputs.extend(verdicts);
    }

    fn take_inputs(
        &mut self,
        step: u64,
        random: &mut Rng,
        outputs: &mut Vec<Output>,
    ) -> Result<bool, End> {
        let mut any = false;
        if self.next_tick <= step {
            // Missed ticks are not repeated.
            self.next_tick = step + TICK_STEPS;
            if self.member.is_removed() {
                self.removed_ticks += 1;
                if self.removed_ticks > REMOVED_TICKS {
                    return Err(End::Removed);
                }
            }
            self.send_commit_notices(outputs);
            self.member.tick();
            any = true;
        }
        for (finished, _) in self.finished.extract_if(.., |(_, at)| *at <= step) {
            // The result comes from another thread, so its order is random.
            let at = random.usize(0..=self.inputs.len());
            self.inputs.insert(at, Input::Finished(finished));
        }
        while let Some(input) = self.inputs.pop_front() {
            self.take(input, outputs)?;
            any = true;
        }
        if self.slot_end.take_if(|at| *at <= step).is_some() {
            self.member.end_slot();
            any = true;
        }
        self.slot_end = self.member.slot().map(|_| step + 1);
        Ok(any)
    }

    fn take(&mut self, input: Input, outputs: &mut Vec<Output>) -> Result<(), End> {
        let member = &mut self.member;
        match input {
            Input::Message(message) => member.receive(message).map_err(End::Error)?,
            Input::Snapshot(message, state) => {
                member.receive_snapshot(message, state).map_err(End::Error)?;
            }
            Input::Unreachable(peer) => member.report_unreachable(MemberId(peer)),
            Input::Gone(peer) => member.report_gone(MemberId(peer)),
            Input::SnapshotSent { peer, is_received } => {
                member.report_snapshot(MemberId(peer), is_received);
            }
            Input::Propose(requests) => {
                let (ids, data): (Vec<_>, Vec<_>) = requests.into_iter().unzip();
                match member.propose(data) {
                    Ok(()) => ids.into_iter().for_each(|id| self.waiting.add(id, member)),
                    Err(_) => outputs.extend(ids.into_iter().map(Output::Dropped)),
                }
            }
            Input::Read(id) => member.read(id),
            Input::Change(id, change) => {
                let result = member.change(id, &change);
                if result.is_ok() {
                    self.waiting.add(id, member);
                }
                outputs.push(Output::Change(id, result));
            }
            Input::Campaign => member.campaign(),
            Input::Transfer(to) => member.transfer_leader(MemberId(to)),
            Input::HandOver(candidates) => member.hand_over(&candidates),
            Input::Finished(finished) => member.finish_job(finished).map_err(End::Error)?,
            Input::Removed => return Err(End::Removed),
        }
        Ok(())
    }
}
