//! A member on this crate.

use super::node::{Input, Node, Outcome, Settings, Status, Turn, ids};
use raftwire::MemberId;
use raftwire::raftpb::{
    ConfChangeV2, ConfState, Dialect, Entry, EntryType, HardState, Message, Snapshot,
    SnapshotMetadata, Wire as _,
};
use raftwire_raft::{Config, Position, Raft, Role, StepError, StoredState, Write};
use std::collections::VecDeque;

/// A deliberate bug. The simulation must find it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Bug {
    #[default]
    None,
    /// A restarted member does not know for whom it voted.
    ForgetsVote,
    /// A leader commits entries of older terms once a quorum has them.
    CommitsOldTerms,
    /// Several voters change at once, without a joint change.
    SkipsJoint,
}

pub(crate) struct Ours {
    config: Config,
    pub(crate) is_async: bool,
    bug: Bug,
    pub(crate) raft: Raft,
    pub(crate) stored: Stored,
    is_broken: bool,
    /// The hard state of the last write.
    hard_state: HardState,
    /// Messages for the next turn.
    outbox: Vec<Message>,
    pub(crate) writes: VecDeque<PendingWrite>,
    applies: VecDeque<Vec<Entry>>,
    /// The entries up to this index are applied or on their way.
    applying: u64,
}

pub(crate) struct Stored {
    hard_state: HardState,
    snapshot: SnapshotMetadata,
    pub(crate) compacted: Position,
    pub(crate) entries: Vec<Entry>,
    /// The last applied entry, and the configuration after it.
    applied: SnapshotMetadata,
}

pub(crate) struct PendingWrite {
    write: Write,
    entries: Vec<Entry>,
    snapshot: Option<SnapshotMetadata>,
    pub(crate) answers: Vec<Message>,
    is_stored: bool,
}

impl PendingWrite {
    fn answers_to_others(&self, own: MemberId) -> impl Iterator<Item = Message> {
        self.answers.iter().filter(move |answer| answer.to != own).cloned()
    }
}

impl Ours {
    pub(crate) fn new(id: u64, settings: &Settings, bug: Bug) -> Self {
        let config = Config {
            dialect: settings.dialect,
            election_ticks: settings.election_ticks,
            message_bytes_max: settings.message_bytes_max,
            committed_bytes_max: settings.committed_bytes_max,
            uncommitted_bytes_max: settings.uncommitted_bytes_max,
            inflight_messages_max: settings.inflight_messages_max,
            inflight_bytes_max: settings.inflight_bytes_max,
            check_quorum: settings.check_quorum,
            pre_vote: settings.pre_vote,
            forward_proposals: settings.forward_proposals,
            step_down_on_removal: settings.step_down_on_removal,
            lease_reads: settings.lease_reads,
            ..Config::new(MemberId(id))
        };
        let is_founder = settings.voters.contains(&id) || settings.learners.contains(&id);
        let founding = SnapshotMetadata {
            conf_state: ConfState {
                voters: ids(&settings.voters),
                learners: ids(&settings.learners),
                ..ConfState::default()
            },
            index: 1,
            term: 1,
        };
        let snapshot = if is_founder { founding } else { SnapshotMetadata::default() };
        Self { bug, ..Self::start(config, snapshot, settings.is_async) }
    }

    /// Starts a member with a snapshot.
    pub(crate) fn start(config: Config, snapshot: SnapshotMetadata, is_async: bool) -> Self {
        let stored = Stored {
            hard_state: HardState::default(),
            applied: snapshot.clone(),
            compacted: Position { index: snapshot.index, term: snapshot.term },
            entries: Vec::new(),
            snapshot,
        };
        let raft = stored.start(&config);
        Self {
            hard_state: raft.hard_state(),
            raft,
            applying: stored.snapshot.index,
            config,
            is_async,
            bug: Bug::None,
            is_broken: false,
            stored,
            outbox: Vec::new(),
            writes: VecDeque::new(),
            applies: VecDeque::new(),
        }
    }

    fn restart(&mut self) {
        if self.bug == Bug::ForgetsVote {
            self.stored.hard_state.vote = MemberId(0);
        }
        self.stored.applied = self.stored.snapshot.clone();
        self.raft = self.stored.start(&self.config);
        self.outbox.clear();
        self.writes.clear();
        self.applies.clear();
        self.applying = self.raft.log().applied();
    }

    fn compact(&mut self, index: u64) {
        let applied = self.raft.log().applied();
        if self.stored.hard_state.commit < applied {
            return;
        }
        if applied > self.stored.snapshot.index {
            let term = self.stored.term(applied);
            let conf_state = self.stored.applied.conf_state.clone();
            self.stored.snapshot = SnapshotMetadata { conf_state, index: applied, term };
        }
        if index > self.stored.compacted.index {
            let count = index - self.stored.compacted.index;
            let dropped = self.stored.entries.drain(..usize::try_from(count).unwrap());
            self.stored.compacted = Position::from(&dropped.last().unwrap());
        }
        self.raft.compact(index);
    }

    /// Returns the committed entries that are not on their way to the state machine.
    fn next_committed(&mut self) -> Vec<Entry> {
        if self.raft.received_snapshot().is_some() {
            return Vec::new();
        }
        let log = self.raft.log();
        self.applying = self.applying.max(log.applied());
        let last = match self.is_async {
            true => log.committed().min(log.persisted()),
            false => log.committed(),
        };
        let mut left = self.config.committed_bytes_max;
        let mut entries: Vec<Entry> = Vec::new();
        for entry in log.range(self.applying + 1..=last) {
            let bytes = entry.encoded_len(self.config.dialect) as u64;
            if bytes > left && !entries.is_empty() {
                break;
            }
            left = left.saturating_sub(bytes);
            entries.push(entry.clone());
        }
        self.applying = entries.last().map_or(self.applying, |entry| entry.index);
        entries
    }

    fn apply(&mut self, entries: &[Entry]) -> Vec<ConfState> {
        let mut states = Vec::new();
        for entry in entries {
            (self.stored.applied.index, self.stored.applied.term) = (entry.index, entry.term);

            if entry.entry_type == EntryType::NORMAL {
                continue;
            }
            if self.bug == Bug::SkipsJoint && entry.entry_type == EntryType::CONF_CHANGE_V2 {
                let data = entry.data.clone().unwrap_or_default();
                for change in ConfChangeV2::decode(&data).unwrap().changes {
                    let single = ConfChangeV2 { changes: vec![change], ..ConfChangeV2::default() };
                    let data = Some(single.encode(Dialect::V3_6).into());
                    let _ = self.raft.apply_conf_change(&Entry { data, ..entry.clone() });
                }
            } else {
                self.is_broken |= self.raft.apply_conf_change(entry).is_err();
            }
            states.push(self.raft.conf_state().clone());
            self.stored.applied.conf_state = self.raft.conf_state().clone();
            self.raft.offer_snapshot(Some(self.stored.newest()));
        }
        self.raft.offer_snapshot(Some(self.stored.newest()));
        states
    }

    /// Returns the answers that waited for the write.
    fn finish(&mut self, pending: PendingWrite) -> Vec<Message> {
        if pending.snapshot.is_some() {
            self.raft.offer_snapshot(Some(self.stored.newest()));
        }
        let answers = pending.answers_to_others(self.config.id).count();
        self.raft.take_messages(&mut self.outbox);
        self.raft.finish_write(pending.write);
        let mut sent = Vec::new();
        self.raft.take_messages(&mut sent);
        self.outbox.extend(sent.drain(answers..));
        sent
    }

    pub(crate) fn status(&self) -> Status {
        if self.is_broken {
            return Status::broken();
        }
        let raft = &self.raft;
        let HardState { term, vote, commit } = raft.hard_state();
        let number = |id: Option<MemberId>| id.map_or(0, |id| id.0);
        let role = match raft.role() {
            Role::Follower => 0,
            Role::Candidate => 1,
            Role::Leader => 2,
            Role::PreCandidate => 3,
        };
        let members = raft.members().iter().flat_map(|member| {
            let flags = u64::from(member.is_learner)
                | u64::from(member.is_active) << 1
                | u64::from(member.is_throttled) << 2;
            let state = member.state as u64;
            [member.id.0, member.matched, member.next, state, member.pending_snapshot, flags]
        });
        Status {
            term,
            vote: vote.0,
            commit,
            applied: raft.log().applied(),
            leader: number(raft.leader()),
            role,
            transferee: number(raft.transferee()),
            first_index: self.stored.compacted.index + 1,
            unfinished: [self.writes.len() as u64, self.applies.len() as u64],
            is_broken: false,
            members: if role == 2 { members.collect() } else { Vec::new() },
        }
    }

    /// Commits what a quorum has, although it may be of an older term.
    fn commit_old_terms(&self, messages: &mut [Message]) {
        let mut matched: Vec<_> = self.raft.members().iter().map(|it| it.matched).collect();
        matched.sort_unstable();
        let index = matched[(matched.len() - 1) / 2];
        for message in messages.iter_mut().filter(|message| !message.entries.is_empty()) {
            let last = message.index + message.entries.len() as u64;
            message.commit = message.commit.max(index.min(last));
        }
    }
}

impl Stored {
    fn start(&self, config: &Config) -> Raft {
        let stored = StoredState {
            hard_state: self.hard_state,
            conf_state: self.snapshot.conf_state.clone(),
            compacted: self.compacted,
            entries: self.entries.clone(),
            applied: self.snapshot.index,
        };
        let mut raft = Raft::new(config.clone(), stored).unwrap();
        raft.offer_snapshot(Some(self.newest()));
        raft
    }

    fn term(&self, index: u64) -> u64 {
        let offset = usize::try_from(index - self.compacted.index).unwrap();
        offset.checked_sub(1).map_or(self.compacted.term, |offset| self.entries[offset].term)
    }

    pub(crate) fn newest(&self) -> Snapshot {
        Snapshot { data: None, metadata: self.applied.clone() }
    }

    fn store(&mut self, pending: &PendingWrite) {
        if let Some(snapshot) = &pending.snapshot {
            self.compacted = Position { index: snapshot.index, term: snapshot.term };
            (self.applied, self.snapshot) = (snapshot.clone(), snapshot.clone());
            self.entries.clear();
        }
        if let Some(first) = pending.entries.first() {
            let keep = first.index - self.compacted.index - 1;
            self.entries.truncate(usize::try_from(keep).unwrap());
            self.entries.extend_from_slice(&pending.entries);
        }
        self.hard_state = pending.write.hard_state.unwrap_or(self.hard_state);
    }
}

impl Ours {
    pub(crate) fn act(&mut self, input: &Input) -> Outcome {
        let raft = &mut self.raft;
        match input {
            Input::Tick => raft.tick(),
            Input::Step(message) => {
                return match raft.step(message.clone()) {
                    Ok(()) => Outcome::Ok,
                    Err(StepError::Dropped) => Outcome::Dropped,
                    Err(StepError::UnknownMember(_)) => Outcome::Refused,
                    Err(error) => panic!("{error}: {message:?}"),
                };
            }
            Input::Campaign => raft.campaign(),
            Input::Read(context) => _ = raft.read_index(context.clone().into()),
            Input::TransferLeader(to) => raft.transfer_leader(MemberId(*to)),
            Input::Unreachable(peer) => raft.report_unreachable(MemberId(*peer)),
            Input::SnapshotSent(peer, is_sent) => raft.report_snapshot(MemberId(*peer), *is_sent),
            Input::ForgetLeader => raft.forget_leader(),
            Input::Compact(index) => self.compact(*index),
            Input::Restart => self.restart(),
        }
        Outcome::Ok
    }

    pub(crate) fn take_turn(&mut self, crashes: bool) -> Turn {
        let mut turn = Turn { committed: self.next_committed(), ..Turn::default() };
        turn.messages.append(&mut self.outbox);
        self.raft.take_messages(&mut turn.messages);
        let reads = self.raft.drain_reads();
        turn.reads = reads.map(|read| (read.index, read.context.to_vec())).collect();
        let held = self.raft.held_answers().len();
        if let Some(write) = self.raft.begin_write() {
            turn.must_sync = write.must_sync;
            turn.hard_state = write.hard_state.unwrap_or_default();
            self.hard_state = self.raft.hard_state();
            turn.entries = self.raft.written_entries(&write).cloned().collect();
            let received = self.raft.received_snapshot().filter(|_| write.has_snapshot);
            let snapshot = received.map(|snapshot| snapshot.metadata.clone());
            turn.snapshot = snapshot.as_ref().map_or(0, |snapshot| snapshot.index);
            let answers = self.raft.held_answers().skip(held).cloned().collect();
            let entries = turn.entries.clone();
            let pending = PendingWrite { write, entries, snapshot, answers, is_stored: false };
            self.writes.push_back(pending);
        }
        if self.is_async {
            if !turn.committed.is_empty() {
                self.applies.push_back(turn.committed.clone());
            }
        } else {
            let pending = self.writes.pop_front();
            if let Some(pending) = &pending {
                turn.messages.extend(pending.answers_to_others(self.config.id));
            }
            if !crashes {
                if let Some(pending) = &pending {
                    self.stored.store(pending);
                }
                turn.conf_states = self.apply(&turn.committed);
                if let Some(pending) = pending {
                    self.finish(pending);
                }
                if let Some(last) = turn.committed.last() {
                    self.raft.applied(last.index);
                }
            }
        }
        if self.bug == Bug::CommitsOldTerms && self.raft.role() == Role::Leader {
            self.commit_old_terms(&mut turn.messages);
        }
        turn.status = self.status();
        turn
    }

    /// Returns whether a turn would do anything.
    pub(crate) fn has_turn(&mut self) -> bool {
        let applying = self.applying;
        let has_committed = !self.next_committed().is_empty();
        self.applying = applying;
        let raft = &self.raft;
        !self.outbox.is_empty()
            || has_committed
            || raft.has_messages()
            || raft.has_reads()
            || raft.must_write()
            || raft.hard_state() != self.hard_state
    }

    /// Stores the oldest write, without telling the member.
    pub(crate) fn store_oldest_write(&mut self) {
        let pending = &mut self.writes[0];
        if !std::mem::replace(&mut pending.is_stored, true) {
            self.stored.store(pending);
        }
    }

    pub(crate) fn finish_oldest_write(&mut self) -> Vec<Message> {
        self.store_oldest_write();
        let pending = self.writes.pop_front().unwrap();
        self.finish(pending)
    }

    pub(crate) fn apply_oldest(&mut self) -> Vec<ConfState> {
        let entries = self.applies.pop_front().unwrap();
        let states = self.apply(&entries);
        self.raft.applied(entries.last().unwrap().index);
        states
    }
}

impl Node for Ours {
    fn has_entry(&self, index: u64, term: u64) -> bool {
        let log = self.raft.log();
        index < log.first_index() || log.term(index) == Some(term)
    }

    fn input(&mut self, input: &Input, timeout: u32) -> (Outcome, Status) {
        self.raft.set_election_timeout(timeout);
        (self.act(input), self.status())
    }

    fn turn(&mut self, crashes: bool, timeout: u32) -> Turn {
        self.raft.set_election_timeout(timeout);
        let turn = self.take_turn(crashes);
        if self.is_broken { Turn { status: Status::broken(), ..Turn::default() } } else { turn }
    }

    fn finish_write(&mut self, timeout: u32) -> (Vec<Message>, Status) {
        self.raft.set_election_timeout(timeout);
        (self.finish_oldest_write(), self.status())
    }

    fn finish_apply(&mut self, timeout: u32) -> (Vec<ConfState>, Status) {
        self.raft.set_election_timeout(timeout);
        let states = self.apply_oldest();
        (if self.is_broken { Vec::new() } else { states }, self.status())
    }
}
