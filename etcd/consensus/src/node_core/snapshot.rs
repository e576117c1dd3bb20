//! Takes snapshots, sends them to followers, and installs the snapshots of a leader.
//!
//! ```text
//! many entries were applied
//!     ─▶ job: commit the state, write the snapshot file
//!     ─▶ write the record to the log, drop old segments and entries
//! a follower needs entries that were dropped
//!     ─▶ offer: keep the state of this moment
//!     ─▶ job, only if the data is long: encode it
//!     ─▶ raft sends the message, and the caller sends the state
//!     ─▶ the transfer ends: drop the state, because it keeps resources of the state machine
//! a leader sent a snapshot
//!     ─▶ job: load the state, write the snapshot file ─▶ raft accepts the message
//!     ─▶ install: write the record to the log, replace the state
//! ```

use super::job::{JobKind, LoadedState};
use super::transfers::Transfers;
use super::{NodeCore, NodeError, PeerChange};
use crate::membership::Members;
use crate::milestone::Milestone;
use crate::state_machine::StateMachine;
use raftwire::raftpb::{Entry, Message, Snapshot, SnapshotMetadata};
use raftwire_raft::Position;
use raftwire_storage::snap::ReceivedState;
use raftwire_storage::wal::{SEGMENT_BYTES, SnapshotRecord};
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tracing::info;

/// How long a snapshot stays if it is never sent.
const SENT_TIME_MAX: Duration = Duration::from_secs(30);

/// Decides when the next snapshot is due.
#[derive(Debug, Default)]
pub(super) struct SnapshotSchedule {
    /// The bytes of the entries that were applied since the last snapshot.
    pub(super) log_bytes: u64,
    /// The bytes of the entries that were applied from the start until the last snapshot.
    earlier_log_bytes: u64,
    /// Whether a job is writing a snapshot.
    is_writing: bool,
    /// Whether the caller has asked for a snapshot.
    is_requested: bool,
}

/// A log of this size needs a snapshot even if it has few entries, because a restart reads the
/// whole log into memory.
const LARGE_LOG_BYTES: u64 = 2 * SEGMENT_BYTES;

impl SnapshotSchedule {
    fn applied_bytes(&self) -> u64 {
        self.earlier_log_bytes + self.log_bytes
    }

    /// Returns whether a snapshot is due `entries` after the last one.
    fn is_due(&self, entries: u64, entries_min: u64) -> bool {
        let entries_min = if self.is_requested { 1 } else { entries_min.max(1) };
        !self.is_writing && (entries >= entries_min || self.log_bytes >= LARGE_LOG_BYTES)
    }
}

/// The snapshots that this member sends to followers.
pub(super) struct SentSnapshots<T> {
    /// The snapshot that followers get now.
    current: Option<CurrentSnapshot<T>>,
    pub(super) transfers: Transfers,
    /// Whether a job encodes the data of the current snapshot. Raft does not have that snapshot yet.
    is_encoding: bool,
}

struct CurrentSnapshot<T> {
    index: u64,
    state: Arc<T>,
    /// The ticks since the snapshot was made.
    ticks: u32,
    /// Whether a transfer of it has ended. Raft then no longer has it.
    is_withdrawn: bool,
}

impl<T> Default for SentSnapshots<T> {
    fn default() -> Self {
        Self { current: None, transfers: Transfers::default(), is_encoding: false }
    }
}

impl<T> SentSnapshots<T> {
    /// Returns the index of the snapshot that followers get now.
    pub(super) fn offered(&self) -> Option<u64> {
        self.current.as_ref().filter(|current| !current.is_withdrawn).map(|current| current.index)
    }
}

/// The snapshot of a leader that is being loaded or installed.
pub(super) enum IncomingSnapshot<S: StateMachine> {
    None,
    /// A job loads the state.
    Loading,
    /// The job has loaded the state. The message no longer contains the members.
    Loaded {
        message: Box<Message>,
        state: LoadedState<S>,
    },
    /// Raft accepted the message. The next turn installs the state.
    Accepted(LoadedState<S>),
}

impl<S: StateMachine> NodeCore<S> {
    /// Makes a snapshot if raft has asked for one, because a follower needs it.
    ///
    /// Raft asks again if this call does not make it, and also sends it only when it asks again.
    /// Returns a job if the data is long.
    pub(super) fn offer_snapshot(&mut self) -> Option<JobKind<S>> {
        let index = self.applied.index;
        // Under load a job applies entries most of the time. Raft's request for a snapshot waits until that job has ended.
        let is_busy = self.is_applying || self.sent_snapshots.is_encoding;
        if is_busy || !self.raft.take_snapshot_request() || !self.is_state_exact() {
            return None;
        }
        let state = Arc::new(self.machine.snapshot());
        let current = CurrentSnapshot { index, state, ticks: 0, is_withdrawn: false };
        let older = self.sent_snapshots.current.replace(current);
        self.drop_later(older.map(|older| older.state));
        let metadata = self.applied_metadata();
        let encode = self.machine.encode_members(&self.members);
        if self.machine.is_slow_to_encode() {
            // The state of the older snapshot is gone. The new state keeps the entries after it in memory.
            self.raft.offer_snapshot(None);
            self.sent_snapshots.is_encoding = true;
            return Some(JobKind::Encode { metadata, encode });
        }
        let data = Some(encode());
        self.raft.offer_snapshot(Some(Snapshot { data, metadata }));
        None
    }

    pub(super) fn finish_encode_job(&mut self, snapshot: Snapshot) {
        self.sent_snapshots.is_encoding = false;
        // Raft has asked again meanwhile. That request must not replace this snapshot.
        self.raft.take_snapshot_request();
        self.raft.offer_snapshot(Some(snapshot));
    }

    /// Returns whether the state machine is at the last applied entry. After a restart it is
    /// ahead, until the log has been replayed.
    fn is_state_exact(&self) -> bool {
        !self.is_applying && self.applied.index >= self.durable_index.max(1)
    }

    /// Writes a snapshot to disk soon. It covers at least the entries that are applied now.
    pub fn snapshot_now(&mut self) {
        let index = self.applied.index.max(self.durable_index);
        self.snapshot_schedule.is_requested |= self.is_applying || index > self.snapshot.index;
    }

    /// Returns the state that belongs to a `MsgSnap` of this member. The caller sends it behind the
    /// message.
    ///
    /// Returns `None` if there is a newer snapshot. Report the message as lost then.
    #[must_use]
    pub fn sent_state(&self, message: &Message) -> Option<Arc<S::Snapshot>> {
        let index = message.snapshot.as_ref()?.metadata.index;
        let current = self.sent_snapshots.current.as_ref()?;
        (current.index == index).then(|| current.state.clone())
    }

    /// Returns a count that grows by the memory that each applied entry takes.
    pub(crate) fn applied_bytes(&self) -> u64 {
        let headers = self.applied.index.saturating_mul(size_of::<Entry>() as u64);
        headers.saturating_add(self.snapshot_schedule.applied_bytes())
    }

    /// Returns to how many followers a snapshot is on its way.
    pub(crate) fn snapshot_receivers(&self) -> usize {
        self.sent_snapshots.transfers.sending().count()
    }

    fn applied_metadata(&self) -> SnapshotMetadata {
        let Position { index, term } = self.applied;
        SnapshotMetadata { conf_state: self.raft.conf_state().clone(), index, term }
    }

    /// Returns whether a job may commit the state: no other one does, and no leader's state waits to replace it.
    fn may_commit(&self) -> bool {
        !self.is_committing && !matches!(self.incoming_snapshot, IncomingSnapshot::Loaded { .. })
    }

    fn is_save_due(&self) -> bool {
        let entries = self.applied.index.saturating_sub(self.snapshot.index);
        self.snapshot_schedule.is_due(entries, self.config.snapshot_entries)
            && !self.machine.keeps_log()
    }

    pub(super) fn finish_commit_job(&mut self) {
        self.is_committing = false;
        self.step_snapshot();
    }

    /// Returns a job that writes a snapshot file, if one is due.
    pub(super) fn save_job(&mut self) -> Option<JobKind<S>> {
        if !self.may_commit() || !self.is_save_due() || !self.is_state_exact() {
            return None;
        }
        self.begin_commit();
        let earlier_log_bytes = self.snapshot_schedule.applied_bytes();
        self.snapshot_schedule =
            SnapshotSchedule { earlier_log_bytes, is_writing: true, ..Default::default() };
        let encode = self.machine.encode_members(&self.members);
        let (machine, dir) = (self.machine.clone(), self.snapshot_dir.clone());
        Some(JobKind::Save { machine, metadata: self.applied_metadata(), encode, dir })
    }

    /// Returns a job that commits the state, if the state machine wants that.
    pub(super) fn commit_job(&mut self) -> Option<JobKind<S>> {
        if !self.may_commit() || !self.wants_commit() {
            return None;
        }
        self.begin_commit();
        Some(JobKind::Commit { machine: self.machine.clone() })
    }

    /// Drops the log that a new snapshot covers.
    pub(super) fn finish_save_job(&mut self, metadata: &SnapshotMetadata) -> Result<(), NodeError> {
        self.snapshot_schedule.is_writing = false;
        // Meanwhile the member may have installed a newer snapshot of a leader.
        if metadata.index > self.snapshot.index {
            self.record_snapshot(metadata)?;
            info!("snapshot-index" = metadata.index, "saved snapshot");
            (self.observe)(Milestone::SavedSnapshot);
        }
        self.finish_commit_job();
        Ok(())
    }

    /// Writes the record that makes a snapshot file usable, and drops the log before it.
    fn record_snapshot(&mut self, metadata: &SnapshotMetadata) -> Result<(), NodeError> {
        let SnapshotMetadata { conf_state, index, term } = metadata.clone();
        self.wal.append_snapshot(&SnapshotRecord { index, term, conf_state: Some(conf_state) });
        self.wal.sync()?;
        self.wal.release_to(index)?;
        self.snapshot_dir.purge(metadata)?;
        self.snapshot = Position { index, term };
        Ok(())
    }

    pub(super) fn record_sent_snapshot(&mut self, message: &Message) {
        let index = message.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index);
        self.backlogs.begin(message.to, index);
        self.begin_transfer(message.to, index);
    }

    /// Stops offering the snapshot at `index`. The next attempt gets a new one, so no follower can keep a state alive.
    pub(super) fn withdraw_snapshot(&mut self, index: u64) {
        let sent = &mut self.sent_snapshots;
        if let Some(current) = &mut sent.current
            && current.index == index
            && !sent.is_encoding
        {
            current.is_withdrawn = true;
            self.raft.offer_snapshot(None);
            self.age_sent_state(0);
        }
    }

    pub(super) fn tick_snapshots(&mut self) {
        self.snapshot_dir.tick(self.snapshot, self.config.tick);
        self.tick_transfers();
        self.age_sent_state(1);
    }

    /// Adds `ticks` to the age of a state that no follower is getting. Drops the state if it is old or withdrawn.
    fn age_sent_state(&mut self, ticks: u32) {
        let sent = &mut self.sent_snapshots;
        if let Some(current) = &mut sent.current
            && sent.transfers.sending().all(|index| index != current.index)
            && !sent.is_encoding
        {
            current.ticks = current.ticks.saturating_add(ticks);
            if current.is_withdrawn || current.ticks > self.config.ticks_in(SENT_TIME_MAX) {
                let state = sent.current.take().map(|current| current.state);
                self.drop_later(state);
                self.raft.offer_snapshot(None);
            }
        }
    }

    /// Keeps a snapshot of a leader for the next job.
    ///
    /// It replaces a snapshot that waits for its job.
    pub(super) fn keep_snapshot(&mut self, message: Message, state: ReceivedState) {
        let unused = match self.check_need(message) {
            Some(message) => {
                let older = self.received_snapshot.replace((Box::new(message), state));
                older.map(|(_, state)| state)
            }
            None => Some(state),
        };
        self.drop_later(unused);
    }

    /// Lets a job drop a state.
    pub(super) fn drop_later(&mut self, state: Option<impl Send + 'static>) {
        self.unused_states.extend(state.map(|state| Box::new(state) as Box<dyn Send>));
    }

    pub(super) fn drop_job(&mut self) -> Option<JobKind<S>> {
        if self.is_dropping || self.unused_states.is_empty() {
            return None;
        }
        self.is_dropping = true;
        Some(JobKind::Drop(std::mem::take(&mut self.unused_states)))
    }

    /// Returns the message if the member needs its snapshot. Otherwise raft only answers the
    /// leader.
    fn check_need(&mut self, message: Message) -> Option<Message> {
        if self.raft.needs_snapshot(&message) {
            return Some(message);
        }
        // Raft answers the leader, or refuses the snapshot.
        let _ = self.step(message);
        None
    }

    /// Returns whether the member has a leader's snapshot that raft has not accepted yet. Until
    /// raft accepts it, the log cannot take the entries after the snapshot.
    pub(super) fn awaits_snapshot(&self) -> bool {
        self.received_snapshot.is_some()
            || matches!(
                self.incoming_snapshot,
                IncomingSnapshot::Loading | IncomingSnapshot::Loaded { .. }
            )
    }

    pub(super) fn load_job(&mut self) -> Option<JobKind<S>> {
        let IncomingSnapshot::None = self.incoming_snapshot else { return None };
        // The file of an unused state may have the name that the next one gets.
        if self.is_dropping || !self.unused_states.is_empty() {
            return None;
        }
        // Meanwhile the member may have installed the same snapshot.
        let (received, state) = self.received_snapshot.take()?;
        let Some(message) = self.check_need(*received) else {
            self.drop_later(Some(state));
            return None;
        };
        self.incoming_snapshot = IncomingSnapshot::Loading;
        let (machine, dir) = (self.machine.clone(), self.snapshot_dir.clone());
        Some(JobKind::Load { machine, message, state, dir })
    }

    pub(super) fn finish_load_job(&mut self, message: Message, state: LoadedState<S>) {
        self.incoming_snapshot = IncomingSnapshot::Loaded { message: Box::new(message), state };
        self.step_snapshot();
    }

    /// Passes the message with a leader's snapshot to raft, once a job has loaded the state.
    ///
    /// The message waits while a job applies a request or commits, because the state cannot be replaced then.
    pub(super) fn step_snapshot(&mut self) {
        if self.is_applying || self.is_committing {
            return;
        }
        match std::mem::replace(&mut self.incoming_snapshot, IncomingSnapshot::None) {
            IncomingSnapshot::Loaded { message, state } => {
                let _ = self.step(*message);
                // Raft refuses a snapshot that is older than its log.
                if self.raft.received_snapshot().is_some() {
                    self.incoming_snapshot = IncomingSnapshot::Accepted(state);
                } else {
                    self.drop_later(Some(state));
                }
            }
            other => self.incoming_snapshot = other,
        }
    }

    pub(super) fn refuse_snapshot(&mut self, message: &Message, error: &io::Error) {
        self.incoming_snapshot = IncomingSnapshot::None;
        self.log_refusal(message, error);
    }

    /// Replaces the log and the state with a leader's snapshot. The snapshot's file is on disk
    /// already.
    pub(super) fn install(&mut self) -> Result<(), NodeError> {
        let received = self.raft.received_snapshot();
        let metadata = received.map(|snapshot| snapshot.metadata.clone()).unwrap_or_default();
        let index = metadata.index;
        let incoming = std::mem::replace(&mut self.incoming_snapshot, IncomingSnapshot::None);
        let IncomingSnapshot::Accepted(loaded) = incoming else {
            return Err(NodeError::Gap { index });
        };
        // With a record in the log, the restarted member installs the state if this one does not.
        loaded.file.keep();
        self.record_snapshot(&metadata)?;
        let old = self.machine.install(loaded.state).map_err(NodeError::State)?;
        self.drop_later(Some((old, self.machine.install_volatile(loaded.volatile))));
        self.machine.review(&loaded.members, std::iter::empty());
        info!(index, "installed a snapshot");
        (self.observe)(Milestone::InstalledSnapshot);
        self.set_members(loaded.members);
        (self.applied, self.losses.installed) = (self.snapshot, self.snapshot);
        // The old state may have been ahead of the snapshot.
        (self.durable_index, self.unconfirmed_term) = (self.durable_index.min(index), None);
        self.find_readable();
        Ok(())
    }

    /// Replaces the list of members with that of a snapshot, and updates the peers of the
    /// transport.
    fn set_members(&mut self, members: Members) {
        for (id, known) in members.iter() {
            self.set_peer(id, &known.urls);
        }
        let new_ids: Vec<_> = members.iter().map(|(id, _)| id).collect();
        let gone = self.members.iter().map(|(id, _)| id).filter(|id| !new_ids.contains(id));
        self.updates.peers.extend(gone.chain(members.removed()).map(PeerChange::Removed));
        self.members = members;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_due_after_many_entries_or_many_bytes() {
        let schedule = |log_bytes| SnapshotSchedule { log_bytes, ..Default::default() };
        assert!(!schedule(1 << 20).is_due(9, 10));
        assert!(schedule(1 << 20).is_due(10, 10));
        assert!(schedule(LARGE_LOG_BYTES).is_due(9, 10));
        let requested = SnapshotSchedule { is_requested: true, ..schedule(0) };
        assert!(requested.is_due(1, 10) && !requested.is_due(0, 10));
        assert!(!SnapshotSchedule { is_writing: true, ..schedule(1 << 20) }.is_due(10, 10));
    }
}
