//! A log in memory, and the state that its snapshots have.

use crate::{Shared, State, copy, lock};
use raft::eraftpb::{ConfState, Entry, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use std::sync::{Arc, MutexGuard};

/// All clones are the same store. The node applies the entries, and keeps the public fields of the [`Log`] current.
#[derive(Clone)]
pub struct Store<S> {
    pub state: Shared<S>,
    log: Shared<Log>,
}

#[derive(Clone, Default)]
pub struct Log {
    pub hard_state: HardState,
    pub members: ConfState,
    pub applied: u64,
    /// The index and the term before the first entry.
    start: (u64, u64),
    entries: Vec<Entry>,
}

impl<S: State> Store<S> {
    pub fn new(state: S) -> Self {
        Self { state: Arc::new(state.into()), log: Shared::default() }
    }

    /// Returns the store of a process that starts with this one's disk.
    pub fn after_restart(&self) -> Self {
        Self { state: copy(&self.state), log: copy(&self.log) }
    }

    pub fn log(&self) -> MutexGuard<'_, Log> {
        lock(&self.log)
    }

    pub fn append(&self, entry: Entry) {
        let log = &mut *self.log();
        log.entries.truncate(log.position(entry.index));
        log.entries.push(entry);
    }

    pub fn install(&self, snapshot: &Snapshot) {
        lock(&self.state).restore(&snapshot.data);
        let meta = snapshot.get_metadata();
        self.log().begin_after(meta.index, meta.term, meta.get_conf_state().clone());
    }

    /// Drops the applied entries.
    pub fn compact(&self) {
        let applied = self.log().applied;
        let (term, log) = (self.term(applied).expect("an applied entry"), &mut *self.log());
        log.entries.drain(..log.position(applied + 1));
        log.start = (applied, term);
    }
}

impl Log {
    /// Replaces all entries by a snapshot.
    pub fn begin_after(&mut self, index: u64, term: u64, members: ConfState) {
        (self.start, self.applied, self.members) = ((index, term), index, members);
        (self.hard_state.commit, self.hard_state.term) = (index, self.hard_state.term.max(term));
        self.entries.clear();
    }

    fn position(&self, index: u64) -> usize {
        usize::try_from(index - self.start.0 - 1).expect("a short log")
    }
}

impl<S: State> Storage for Store<S> {
    fn initial_state(&self) -> raft::Result<RaftState> {
        let log = self.log();
        Ok(RaftState::new(log.hard_state.clone(), log.members.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        bytes_max: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        let (log, bytes_max) = (self.log(), bytes_max.into());
        if low <= log.start.0 {
            return Err(StorageError::Compacted.into());
        }
        let high = if bytes_max == Some(0) { high.min(low + 1) } else { high };
        let mut entries = log.entries[log.position(low)..log.position(high)].to_vec();
        raft::util::limit_size(&mut entries, bytes_max);
        Ok(entries)
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        let log = self.log();
        if index <= log.start.0 {
            return (index == log.start.0)
                .then_some(log.start.1)
                .ok_or(StorageError::Compacted.into());
        }
        Ok(log.entries.get(log.position(index)).ok_or(StorageError::Unavailable)?.term)
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.log().start.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        let log = self.log();
        Ok(log.start.0 + log.entries.len() as u64)
    }

    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        let (mut snapshot, applied) = (Snapshot::default(), self.log().applied);
        snapshot.data = lock(&self.state).to_snapshot().into();
        let meta = snapshot.mut_metadata();
        (meta.index, meta.term) = (applied, self.term(applied)?);
        meta.set_conf_state(self.log().members.clone());
        Ok(snapshot)
    }
}
