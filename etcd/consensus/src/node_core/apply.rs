//! Applies committed entries: requests to the state machine, membership changes to raft.

use super::job::{AppliedBatch, AppliedUpTo, Batch, Job, JobKind, apply, committed, is_slow};
use super::{NodeCore, NodeError, PeerChange};
use crate::change_rules::ChangeApplier;
use crate::conf_change::CommittedChange;
use crate::membership::{ChangeKind, ChangeRefused, MemberChange};
use crate::state_machine::{Answers, Committed, StateMachine};
use raftwire::MemberId;
use raftwire::raftpb::{Entry, EntryType};
use raftwire::transport::PeerUrl;
use raftwire_raft::Position;
use tracing::{info, warn};

/// How many entries a turn applies. Messages are handled between two turns.
const ENTRIES_PER_TURN: u64 = 1024;
/// How many committed entries a turn may leave unapplied. To keep this limit, a turn applies more
/// than [`ENTRIES_PER_TURN`]. Otherwise a follower with a slow disk would receive more entries in
/// each turn than it applies.
const ENTRIES_WAITING_MAX: u64 = 16 * ENTRIES_PER_TURN;
/// How many entries of a batch the member's own thread checks for slow requests. The job checks all.
const NEAR_ENTRIES: u64 = 8;
/// The maximum number of requests that the thread of a slow request applies after it.
/// If the slow request takes long, their prepared jobs are discarded, so keep this number small.
const JOBS_BEHIND_MAX: u64 = 256;

impl<S: StateMachine> NodeCore<S> {
    /// Lets a [job](Self::take_job) apply the committed requests whenever at least `entries` of them wait.
    ///
    /// The turns go on meanwhile. By default, jobs apply only slow requests.
    pub fn apply_batches_from(&mut self, entries: u64) {
        self.batch_entries_min = entries.max(1);
    }

    /// Applies committed requests, up to the next membership change or slow request.
    ///
    /// Call it between [`begin_turn`](Self::begin_turn) and [`persist`](Self::persist), so that
    /// clients need not wait for another fsync.
    ///
    /// # Errors
    ///
    /// [`NodeError::State`] and [`NodeError::Conflict`].
    pub fn apply_requests(&mut self) -> Result<(), NodeError> {
        self.confirm_state()?;
        if !self.can_apply() || self.has_batch() {
            return Ok(());
        }
        let end = self.end_of_turn();
        self.recorder.committed(end);
        let (machine, durable_index) = (&*self.machine, self.durable_index);
        let requests = self.raft.log().range(self.applied.index + 1..=end).take_while(|entry| {
            entry.entry_type == EntryType::NORMAL && !is_slow(machine, durable_index, entry)
        });
        let outcomes = &mut self.updates.applied;
        let answers = Answers { ids: &self.ids, replayed: self.replayed, outcomes };
        if let Some(up_to) = apply(machine, durable_index, requests.map(committed), answers)? {
            self.recorder.applied(up_to.last.index);
            self.advance(up_to);
        }
        Ok(())
    }

    /// Takes note of entries that the state machine has applied.
    fn advance(&mut self, AppliedUpTo { last, bytes }: AppliedUpTo) {
        self.applied = last;
        self.snapshot_schedule.log_bytes += bytes;
        self.find_readable();
    }

    /// Fails if the last entry in the state is not the one that the cluster has committed.
    fn confirm_state(&mut self) -> Result<(), NodeError> {
        let (log, index) = (self.raft.log(), self.durable_index);
        match self.unconfirmed_term.take_if(|_| log.committed() >= index) {
            Some(term) if log.term(index).is_some_and(|committed| committed != term) => {
                Err(NodeError::Conflict { index })
            }
            _ => Ok(()),
        }
    }

    /// Ends a turn: applies more committed requests, and the next membership change.
    ///
    /// # Errors
    ///
    /// [`NodeError::Gap`], [`NodeError::Change`] and [`NodeError::State`].
    pub fn end_turn(&mut self) -> Result<(), NodeError> {
        self.apply_requests()?;
        if self.can_apply() {
            let entry = self.next_entry()?;
            if entry.entry_type != EntryType::NORMAL {
                let entry = entry.clone();
                // A member that skipped the change would count other voters than its peers.
                let change = CommittedChange::read(&entry)
                    .map_err(|error| NodeError::Change { index: entry.index, error })?;
                self.applied = Position::from(&entry);
                self.apply_change(&entry, &change);
                // The state machine must see every index.
                let changed = Committed { members: Some(&self.members), ..committed(&entry) };
                let outcomes = &mut self.updates.applied;
                let answers = Answers { ids: &self.ids, replayed: self.replayed, outcomes };
                apply(&*self.machine, self.durable_index, [changed].into_iter(), answers)?;
                self.find_readable();
            }
        }
        self.report_applied();
        Ok(())
    }

    /// Returns the index up to which entries may be applied: they are committed, and on this
    /// member's disk.
    fn last_applicable(&self) -> u64 {
        self.raft.log().committed().min(self.raft.log().persisted())
    }

    /// Returns the last entry that a turn or a job may apply now.
    fn end_of_turn(&self) -> u64 {
        let last = self.last_applicable();
        let usual = self.applied.index + ENTRIES_PER_TURN;
        last.min(usual.max(last.saturating_sub(ENTRIES_WAITING_MAX)))
    }

    /// Returns whether so many requests wait that a job applies them.
    fn has_batch(&self) -> bool {
        self.last_applicable().saturating_sub(self.applied.index) >= self.batch_entries_min
            && self.applied.index >= self.durable_index
            && self.unconfirmed_term.is_none()
            && self.next_entry().is_ok_and(|entry| entry.entry_type == EntryType::NORMAL)
    }

    /// Returns whether the next committed entry can be applied now, by a turn or by a job.
    fn can_apply(&self) -> bool {
        !self.is_applying && self.last_applicable() > self.applied.index
    }

    /// Returns whether a turn can apply the next committed entry.
    pub(super) fn can_apply_here(&self) -> bool {
        let is_slow = |entry| is_slow(&*self.machine, self.durable_index, entry);
        self.can_apply() && !self.has_batch() && !self.next_entry().is_ok_and(is_slow)
    }

    fn next_entry(&self) -> Result<&Entry, NodeError> {
        let index = self.applied.index + 1;
        self.raft.log().entry(index).ok_or(NodeError::Gap { index })
    }

    /// Tells raft what is applied, and drops entries that no follower needs.
    fn report_applied(&mut self) {
        if self.raft.log().applied() < self.applied.index {
            self.raft.applied(self.applied.index);
        }
        self.compact();
    }

    /// Returns a job for the next request if it is slow, or for a batch of requests.
    pub(super) fn apply_job(&mut self) -> Option<JobKind<S>> {
        if !self.can_apply() {
            return None;
        }
        let first = self.next_entry().ok()?;
        let end = match is_slow(&*self.machine, self.durable_index, first) {
            true => first.index,
            false => self.has_batch().then(|| self.end_of_turn())?,
        };
        self.recorder.committed(end);
        let further = self.raft.log().range(first.index..=end).skip(1);
        // The job stops before a slow request. So look for one in the first entries, and clone none after it.
        let is_near_and_slow = |entry: &Entry| {
            entry.index < first.index + NEAR_ENTRIES && is_slow(&*self.machine, 0, entry)
        };
        let further =
            further.take_while(|it| it.entry_type == EntryType::NORMAL && !is_near_and_slow(it));
        let (first, further) = (first.clone(), further.cloned().collect());
        let batch = Batch { first, further, recorder: self.recorder.clone() };
        self.is_applying = true;
        let (machine, ids) = (self.machine.clone(), self.ids.clone());
        Some(JobKind::Apply { machine, batch, ids, replayed: self.replayed })
    }

    /// If `job` applies a single request, returns a job for each later request, up to the last slow request.
    ///
    /// The thread of `job` runs these jobs in order, and may stop early.
    /// It calls [`continues`](super::FinishedJob::continues) on each result except the last.
    pub(crate) fn jobs_behind(&self, job: &Job<S>) -> Vec<Job<S>> {
        let JobKind::Apply { machine, batch, ids, replayed } = &job.0 else { return Vec::new() };
        if job.is_batch() {
            return Vec::new();
        }
        let end = self.last_applicable().min(batch.first.index + JOBS_BEHIND_MAX);
        let entries = self.raft.log().range(batch.first.index..=end).skip(1);
        let mut entries =
            Vec::from_iter(entries.take_while(|it| it.entry_type == EntryType::NORMAL));
        while entries.pop_if(|entry| !is_slow(&**machine, 0, entry)).is_some() {}
        entries.last().inspect(|last| self.recorder.committed(last.index));
        let job = |entry: &Entry| {
            let batch = Batch {
                first: entry.clone(),
                further: Vec::new(),
                recorder: self.recorder.clone(),
            };
            Job(JobKind::Apply {
                machine: machine.clone(),
                batch,
                ids: ids.clone(),
                replayed: *replayed,
            })
        };
        entries.into_iter().map(job).collect()
    }

    pub(super) fn finish_apply_job(&mut self, mut batch: AppliedBatch<S::Outcome>) {
        self.is_applying = batch.is_continued;
        self.updates.applied.append(&mut batch.outcomes);
        if let Some(up_to) = batch.up_to {
            self.advance(up_to);
        }
        self.report_applied();
        self.step_snapshot();
    }

    fn apply_change(&mut self, entry: &Entry, committed: &CommittedChange) {
        let index = entry.index;
        let count = self.members.iter().count();
        let result = self.change_members(entry, committed);
        let has_grown = self.members.iter().count() > count;
        match &result {
            Ok(()) => {
                for change in &committed.changes {
                    self.report_change(change, has_grown && committed.changes.len() == 1);
                }
            }
            Err(refused) => warn!(index, "refused a membership change: {refused}"),
        }
        self.updates.changed.push((committed.request, result));
    }

    fn change_members(
        &mut self,
        entry: &Entry,
        committed: &CommittedChange,
    ) -> Result<(), ChangeRefused> {
        self.members.set_updated(None);
        let before = self.members.clone();
        let (machine, durable_index) = (&*self.machine, self.durable_index);
        let change_applier =
            ChangeApplier { machine, learners_max: self.learners_max, durable_index };
        change_applier.apply(&mut self.members, entry.index, committed)?;
        // Tell raft last, because raft accepts changes that `Members` refuses.
        if self.raft.apply_conf_change(entry).is_err() {
            self.members = before;
            return Err(ChangeRefused::Impossible);
        }
        if let [MemberChange::Update { id, .. }] = committed.changes[..] {
            self.members.set_updated(Some(id));
        }
        if committed.kind() == ChangeKind::Simple && committed.conf_change.changes.is_empty() {
            for id in self.members.leave_joint() {
                self.report_removed(id);
            }
        }
        Ok(())
    }

    /// Logs an applied change, and updates the peers of the transport.
    fn report_change(&mut self, change: &MemberChange, was_unknown: bool) {
        let (id, urls) = match change {
            MemberChange::AddVoter { id, urls } => {
                info!(member = %id, "added a voter");
                (*id, urls)
            }
            MemberChange::AddLearner { id, urls } => {
                info!(member = %id, "added a learner");
                (*id, urls)
            }
            MemberChange::Update { id, urls } => {
                info!(member = %id, "changed the addresses of a member");
                (*id, urls)
            }
            MemberChange::Promote { id } => {
                info!(member = %id, "promoted a learner to a voter");
                // This member may have refused the learner earlier, and then does not know its addresses.
                if was_unknown && let Some(known) = self.members.get(*id).cloned() {
                    warn!(member = %id, "the leader allows more learners than this member");
                    self.set_peer(*id, &known.urls);
                }
                return;
            }
            MemberChange::Remove { id } => {
                if self.members.is_removed(*id) {
                    self.report_removed(*id);
                }
                return;
            }
            MemberChange::Joint(_) | MemberChange::LeaveJoint => return,
        };
        // An address in a new entry is newer than the one in the configuration.
        if self.applied.index > self.replayed {
            self.config.members.retain(|founder| founder.id != id);
        }
        self.set_peer(id, urls);
    }

    fn report_removed(&mut self, id: MemberId) {
        info!(member = %id, "removed a member");
        self.updates.peers.push(PeerChange::Removed(id));
    }

    /// Sets the addresses of a peer. Addresses in the configuration replace those in the log.
    pub(super) fn set_peer(&mut self, id: MemberId, urls: &[PeerUrl]) {
        let configured = self.config.members.iter().find(|founder| founder.id == id);
        let urls = configured.map_or(urls, |founder| &founder.urls).to_vec();
        self.updates.peers.push(PeerChange::Set(id, urls));
    }
}
