//! Work that another thread does: slow requests, batches of requests, commits of the state machine, snapshots,
//! reads of the log, and dropping large states.
//!
//! ```text
//! NodeCore::take_job ──▶ Job::run, on another thread ──▶ NodeCore::finish_job
//! ```

use super::snapshot_dir::SnapshotDir;
use super::{NodeCore, NodeError};
use crate::membership::{MEMBERS_MAX, Members};
use crate::request_ids::RequestIds;
use crate::state_machine::{Answers, Committed, StateMachine};
use crate::trace::Recorder;
use bytes::Bytes;
use raftwire::MemberId;
use raftwire::raftpb::{ConfState, Entry, EntryType, Message, Snapshot, SnapshotMetadata};
use raftwire_raft::Position;
use raftwire_storage::snap::ReceivedState;
use raftwire_storage::wal::EntryRead;
use std::any::Any;
use std::io;
use std::sync::Arc;

/// Work for another thread. See [`NodeCore::take_job`].
pub struct Job<S: StateMachine>(pub(super) JobKind<S>);

pub(super) enum JobKind<S: StateMachine> {
    /// Applies one slow request, or a batch of requests up to the next slow one.
    Apply { machine: Arc<S>, batch: Batch, ids: Arc<RequestIds>, replayed: u64 },
    /// Commits the state.
    Commit { machine: Arc<S> },
    /// Commits the state, and writes a snapshot file.
    Save {
        machine: Arc<S>,
        metadata: SnapshotMetadata,
        encode: Box<dyn FnOnce() -> Bytes + Send>,
        dir: SnapshotDir,
    },
    /// Encodes the data of a snapshot for followers.
    Encode { metadata: SnapshotMetadata, encode: Box<dyn FnOnce() -> Bytes + Send> },
    /// Loads the snapshot that a leader sent, and writes its file.
    Load { machine: Arc<S>, message: Message, state: ReceivedState, dir: SnapshotDir },
    /// Reads the entries from the index `first` on, for a follower.
    Read { to: MemberId, first: u64, read: EntryRead },
    /// Drops states.
    Drop(Vec<Box<dyn Send>>),
}

/// The entries that a job applies.
pub(super) struct Batch {
    pub(super) first: Entry,
    pub(super) further: Vec<Entry>,
    pub(super) recorder: Recorder,
}

/// The entries that a job has applied.
pub(super) struct AppliedBatch<O> {
    pub(super) up_to: Option<AppliedUpTo>,
    pub(super) outcomes: Vec<(u64, O)>,
    /// Whether the job's thread goes on with the next entry.
    pub(super) is_continued: bool,
}

/// The last entry of a call of [`apply`], and the bytes of all its requests.
#[derive(Clone, Copy)]
pub(super) struct AppliedUpTo {
    pub(super) last: Position,
    pub(super) bytes: u64,
}

/// The result of a [`Job`], for [`NodeCore::finish_job`].
pub struct FinishedJob<S: StateMachine>(JobResult<S>);

enum JobResult<S: StateMachine> {
    Applied(AppliedBatch<S::Outcome>),
    Committed,
    Saved { metadata: SnapshotMetadata },
    Encoded(Snapshot),
    Loaded { message: Message, state: Box<LoadedState<S>> },
    NotLoaded { message: Message, error: io::Error },
    Read { to: MemberId, first: u64, entries: io::Result<Vec<Entry>> },
    Dropped,
}

/// The state and the members of a leader's snapshot.
pub(super) struct LoadedState<S: StateMachine> {
    pub(super) state: S::Loaded,
    pub(super) volatile: Box<dyn Any + Send>,
    pub(super) members: Members,
    pub(super) file: ReceivedState,
}

impl<S: StateMachine> std::fmt::Debug for Job<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self.0 {
            JobKind::Apply { .. } => "Job(apply)",
            JobKind::Commit { .. } => "Job(commit)",
            JobKind::Save { .. } => "Job(save)",
            JobKind::Encode { .. } => "Job(encode)",
            JobKind::Load { .. } => "Job(load)",
            JobKind::Read { .. } => "Job(read)",
            JobKind::Drop(..) => "Job(drop)",
        })
    }
}

impl<S: StateMachine> std::fmt::Debug for FinishedJob<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FinishedJob").finish_non_exhaustive()
    }
}

impl<S: StateMachine> FinishedJob<S> {
    /// Removes and returns the outcomes of the applied requests. The caller must send them to the clients.
    pub(crate) fn take_outcomes(&mut self) -> Vec<(u64, S::Outcome)> {
        match &mut self.0 {
            JobResult::Applied(batch) => std::mem::take(&mut batch.outcomes),
            _ => Vec::new(),
        }
    }

    /// Tells the member that the next of its [`jobs_behind`](NodeCore::jobs_behind) runs now.
    pub(crate) const fn continues(&mut self) {
        if let JobResult::Applied(batch) = &mut self.0 {
            batch.is_continued = true;
        }
    }
}

impl<S: StateMachine> Job<S> {
    /// Returns whether the job applies several requests.
    pub(crate) fn is_batch(&self) -> bool {
        matches!(&self.0, JobKind::Apply { batch, .. } if !batch.further.is_empty())
    }

    #[cfg(test)]
    pub(crate) fn is_save(&self) -> bool {
        matches!(self.0, JobKind::Save { .. })
    }

    /// Runs the job.
    ///
    /// # Errors
    ///
    /// The state machine or a snapshot file fails. The member must end.
    pub fn run(self) -> Result<FinishedJob<S>, NodeError> {
        Ok(FinishedJob(match self.0 {
            JobKind::Apply { machine, batch, ids, replayed } => {
                let Batch { first, further, recorder } = &batch;
                let further = further.iter().take_while(|entry| !is_slow(&*machine, 0, entry));
                let entries = std::iter::once(first).chain(further).map(committed);
                let mut outcomes = Vec::new();
                let answers = Answers { ids: &ids, replayed, outcomes: &mut outcomes };
                // A job gets no entry that the state has already.
                let up_to = apply(&*machine, 0, entries, answers)?;
                up_to.inspect(|it| recorder.applied(it.last.index));
                JobResult::Applied(AppliedBatch { up_to, outcomes, is_continued: false })
            }
            JobKind::Commit { machine } => {
                machine.commit().map_err(NodeError::State)?;
                JobResult::Committed
            }
            JobKind::Save { machine, metadata, encode, dir } => {
                let _timer = dir.times.save.start_timer();
                let data = dir.times.encode.observe_closure_duration(encode);
                let snapshot = Snapshot { data: Some(data), metadata };
                machine.commit().map_err(NodeError::State)?;
                dir.save(&snapshot)?;
                JobResult::Saved { metadata: snapshot.metadata }
            }
            JobKind::Encode { metadata, encode } => {
                JobResult::Encoded(Snapshot { data: Some(encode()), metadata })
            }
            JobKind::Load { machine, mut message, state, dir } => {
                match load(&*machine, &mut message, state, &dir) {
                    Ok(state) => JobResult::Loaded { message, state: Box::new(state) },
                    // With its old state the member would have less protection than the cluster.
                    Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                        let text = format!("the leader sent a snapshot: {error}");
                        return Err(NodeError::State(io::Error::new(error.kind(), text)));
                    }
                    Err(error) => JobResult::NotLoaded { message, error },
                }
            }
            JobKind::Read { to, first, read } => JobResult::Read { to, first, entries: read.run() },
            JobKind::Drop(states) => {
                drop(states);
                JobResult::Dropped
            }
        }))
    }
}

/// Loads the state that a leader sent, and writes the snapshot file.
fn load<S: StateMachine>(
    machine: &S,
    message: &mut Message,
    mut file: ReceivedState,
    dir: &SnapshotDir,
) -> io::Result<LoadedState<S>> {
    let snapshot = message.snapshot.as_mut().ok_or_else(|| io::Error::other("it is missing"))?;
    // Raft does not need the members.
    let data = snapshot.data.take().unwrap_or_default();
    let metadata = snapshot.metadata.clone();
    let members = machine.decode_members(&data)?;
    // Otherwise this member would drop its peers, and tell them that they were removed.
    if members.iter().count() > MEMBERS_MAX {
        return Err(io::Error::other("it has too many members"));
    }
    let ConfState { voters, learners, voters_outgoing, .. } = &metadata.conf_state;
    let mut ids = voters.iter().chain(learners).chain(voters_outgoing);
    if ids.any(|id| members.iter().all(|(known, _)| known != *id)) {
        return Err(io::Error::other("it lacks members of the configuration"));
    }
    let volatile = machine.load_volatile(&data)?;
    let timer = dir.times.sync_received.start_timer();
    let path = file.save(metadata.index).map_err(io::Error::other)?;
    drop(timer);
    let state = machine.load(path, metadata.index)?;
    let snapshot = Snapshot { data: Some(data), metadata };
    dir.save(&snapshot).map_err(io::Error::other)?;
    Ok(LoadedState { state, volatile, members, file })
}

/// Passes entries to the state machine, on the member's thread or in a job.
///
/// The state has the entries up to `durable_index` already, so these are only replayed.
/// Returns `None` if there were no entries.
pub(super) fn apply<'a, S: StateMachine>(
    machine: &S,
    durable_index: u64,
    entries: impl Iterator<Item = Committed<'a>>,
    mut answers: Answers<'_, S::Outcome>,
) -> Result<Option<AppliedUpTo>, NodeError> {
    let (mut last, mut bytes) = (None, 0);
    let new = entries.filter(|entry| {
        last = Some(Position { index: entry.index, term: entry.term });
        bytes += entry.request.map_or(0, |request| request.len() as u64);
        if entry.index <= durable_index {
            machine.replay(*entry);
        }
        entry.index > durable_index
    });
    machine.apply(new, &mut answers).map_err(NodeError::State)?;
    Ok(last.map(|last| AppliedUpTo { last, bytes }))
}

/// Returns an entry as the state machine sees it.
pub(super) fn committed(entry: &Entry) -> Committed<'_> {
    let data = entry.data.as_ref().filter(|data| !data.is_empty());
    let request = data.filter(|_| entry.entry_type == EntryType::NORMAL);
    Committed { index: entry.index, term: entry.term, request, members: None }
}

/// Returns whether `entry` needs a job of its own. The state machine has the entries up to
/// `durable_index` already.
pub(super) fn is_slow(machine: &impl StateMachine, durable_index: u64, entry: &Entry) -> bool {
    entry.index > durable_index
        && committed(entry).request.is_some_and(|request| machine.is_slow(request))
}

impl<S: StateMachine> NodeCore<S> {
    /// Returns the next job. Call it after each turn and each [`finish_job`](Self::finish_job),
    /// until it returns `None`.
    pub fn take_job(&mut self) -> Option<Job<S>> {
        // The next turn replaces the state with a leader's snapshot. No job may change or save the
        // old state then.
        if self.raft.received_snapshot().is_some() {
            return None;
        }
        if let Some(job) = self.offer_snapshot() {
            return Some(Job(job));
        }
        // A snapshot is taken between two slow requests, however many of them wait.
        let job = self.load_job().or_else(|| self.save_job()).or_else(|| self.commit_job());
        job.or_else(|| self.apply_job())
            .or_else(|| self.read_job())
            .or_else(|| self.drop_job())
            .map(Job)
    }

    /// Takes the result of a job. Call [`take_updates`](Self::take_updates) afterwards, because the
    /// member may have no work for another turn.
    ///
    /// # Errors
    ///
    /// The log cannot be written.
    pub fn finish_job(&mut self, finished: FinishedJob<S>) -> Result<(), NodeError> {
        match finished.0 {
            JobResult::Applied(batch) => self.finish_apply_job(batch),
            JobResult::Committed => self.finish_commit_job(),
            JobResult::Saved { metadata } => self.finish_save_job(&metadata)?,
            JobResult::Encoded(snapshot) => self.finish_encode_job(snapshot),
            JobResult::Loaded { message, state } => self.finish_load_job(message, *state),
            JobResult::NotLoaded { message, error } => self.refuse_snapshot(&message, &error),
            JobResult::Read { to, first, entries } => self.finish_read_job(to, first, entries),
            JobResult::Dropped => self.is_dropping = false,
        }
        Ok(())
    }
}
