//! Decides when the member makes the writes that no client waits for.
//!
//! The log makes an entry durable. A commit of the state machine only shortens the next start, so the state machine
//! says when it wants one. The commit index normally reaches the disk with the next entries. If none follow, it gets
//! a write of its own, because a [forced start](super::force) drops the entries behind it.

use super::Member;
use crate::state_machine::StateMachine;

/// After this many ticks without a sync of the log, a new commit index gets a sync of its own.
const INDEX_TICKS_MAX: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct LateWrites {
    /// The ticks since the last commit of the state began.
    state_ticks: u32,
    /// Whether a tick has passed since the state machine was last asked.
    has_ticked: bool,
    /// The commit index that a start would find.
    synced_index: u64,
    /// For how many ticks raft's commit index has been above `synced_index`.
    index_ticks: u32,
}

impl LateWrites {
    pub(super) fn new(synced_index: u64) -> Self {
        Self { synced_index, ..Self::default() }
    }

    /// Adds a tick. `committed` is raft's commit index.
    pub(super) fn tick(&mut self, committed: u64) {
        (self.state_ticks, self.has_ticked) = (self.state_ticks.saturating_add(1), true);
        self.index_ticks += u32::from(committed > self.synced_index && !self.is_index_due());
    }

    /// Returns whether the log needs a sync for its commit index.
    pub(super) fn is_index_due(&self) -> bool {
        self.index_ticks >= INDEX_TICKS_MAX
    }

    pub(super) fn synced_log(&mut self, committed: u64) {
        (self.synced_index, self.index_ticks) = (committed, 0);
    }
}

impl<S: StateMachine> Member<S> {
    /// Asks the state machine whether a commit is due. It asks at most once in a tick.
    pub(super) fn wants_commit(&mut self) -> bool {
        let waited = self.config.tick.saturating_mul(self.late_writes.state_ticks);
        // A job that applies entries may hold the state's locks for long.
        !self.is_applying
            && std::mem::take(&mut self.late_writes.has_ticked)
            && self.machine.is_commit_due(waited)
    }

    /// Notes that a job commits the state.
    pub(super) fn begin_commit(&mut self) {
        (self.is_committing, self.late_writes.state_ticks) = (true, 0);
    }
}
