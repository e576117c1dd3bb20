//! Decides when the member makes the writes that no client waits for. Their times do not depend on the tick.
//!
//! The log makes an entry durable. A commit of the state machine only shortens the next start, so the state machine
//! says when it wants one. The commit index normally reaches the disk with the next entries. If none follow, it gets
//! a write of its own. Otherwise etcd's `--force-new-cluster` would drop the entries after the stored commit index.
//!
//! With a few steady writes in each second, that would double the syncs of the log. So the member then notes the index
//! in the log's witness, which needs no sync, and waits longer for the next entries.
//!
//! A member also writes to the witness which entries a follower [may commit early](super::distance).
//! If the member has not committed one after [`VOUCHED_DELAY`], it syncs the witness.
//! A follower may have answered that write. After a disaster, the witness shows the operator which member has it.

use super::{Member, NodeError};
use crate::state_machine::{CommitWaits, StateMachine};
use std::time::Duration;

/// After this time without a sync of the log, a new commit index gets a sync of its own.
const INDEX_DELAY: Duration = Duration::from_millis(50);
/// Replaces `INDEX_DELAY` during steady writes. A longer pause ends them.
const STEADY_DELAY: Duration = Duration::from_millis(300);
/// Writes are steady after this many pauses between the two delays. Each shorter pause counts against that.
const STEADY_PAUSES: u32 = 5;
/// The witness gets a sync if this member has noted a vouched entry, and has still not committed it after this time.
const VOUCHED_DELAY: Duration = Duration::from_millis(200);

/// All times count from the start of the member.
#[derive(Debug, Default)]
pub(super) struct LateWrites {
    now: Duration,
    /// Whether the caller sets the time. Otherwise each tick advances it.
    has_clock: bool,
    index: LateIndex,
    state: LateState,
}

#[derive(Debug, Default)]
struct LateIndex {
    /// The commit index in the log, and that in its witness.
    synced: u64,
    noted: u64,
    /// When the log needs a sync, if raft's commit index is above `synced`.
    due: Option<Duration>,
    /// The index that the witness named when this member last synced it.
    synced_note: u64,
    /// A noted entry that is not committed, and when the witness needs a sync because of it.
    vouched: Option<(u64, Duration)>,
    /// When entries were last written.
    written_at: Duration,
    steady_pauses: u32,
}

#[derive(Debug, Default)]
struct LateState {
    applied: u64,
    /// When the last commit began.
    committed_at: Duration,
    /// When the first entry after that commit was applied, and when the last one.
    first_at: Option<Duration>,
    last_at: Duration,
    /// When to ask the state machine again.
    due: Option<Duration>,
    /// Whether its last answer still holds.
    has_answer: bool,
    has_ticked: bool,
}

impl LateWrites {
    pub(super) fn new(synced: u64) -> Self {
        Self { index: LateIndex { synced, ..LateIndex::default() }, ..Self::default() }
    }

    /// Returns whether the log needs a sync for its commit index.
    pub(super) fn is_index_due(&self) -> bool {
        self.index.due.is_some_and(|due| due <= self.now)
    }

    /// Returns whether the witness needs a note of the commit index `committed`.
    pub(super) fn is_note_due(&self, committed: u64) -> bool {
        self.index.is_steady() && committed > self.index.synced.max(self.index.noted)
    }

    /// Returns whether the witness needs a sync. Without the sync, a power loss could erase the record of an answered write.
    pub(super) fn is_note_sync_due(&self) -> bool {
        self.index.vouched.is_some_and(|(_, due)| due <= self.now)
    }

    /// Notes that the log gets a new entry at `index`. It may replace one that a leader has vouched for.
    pub(super) fn replace_entry(&mut self, index: u64) {
        self.index.noted = self.index.noted.min(index - 1);
        self.index.synced_note = self.index.synced_note.min(index - 1);
    }

    /// Notes a sync of the log. `has_entries` is false if only the commit index has caused it.
    pub(super) fn synced_log(&mut self, committed: u64, has_entries: bool) {
        let index = &mut self.index;
        (index.synced, index.due) = (committed, None);
        if has_entries {
            let pause = self.now.saturating_sub(std::mem::replace(&mut index.written_at, self.now));
            index.steady_pauses = match pause {
                _ if pause > STEADY_DELAY => 0,
                _ if pause > INDEX_DELAY => (index.steady_pauses + 1).min(2 * STEADY_PAUSES),
                _ => index.steady_pauses.saturating_sub(1),
            };
        }
    }

    fn advance(&mut self, now: Duration, committed: u64, applied: u64) {
        let Self { index, state, .. } = self;
        self.now = now;
        if committed > index.synced && index.due.is_none() {
            let delay = if index.is_steady() { STEADY_DELAY } else { INDEX_DELAY };
            index.due = Some(now.saturating_add(delay));
        }
        index.vouched.take_if(|(entry, _)| *entry <= committed);
        if index.noted > committed.max(index.synced_note) && index.vouched.is_none() {
            index.vouched = Some((index.noted, now.saturating_add(VOUCHED_DELAY)));
        }
        if std::mem::replace(&mut state.applied, applied) != applied {
            state.first_at.get_or_insert(now);
            (state.last_at, state.has_answer) = (now, false);
        }
        state.has_answer &= state.due.take_if(|due| *due <= now).is_none();
    }
}

impl LateIndex {
    fn is_steady(&self) -> bool {
        self.steady_pauses >= STEADY_PAUSES
    }
}

impl<S: StateMachine> Member<S> {
    /// Tells the member the time since its start. Call it before [`take_job`](Self::take_job).
    pub(crate) fn set_time(&mut self, now: Duration) {
        self.raft.set_time(now);
        self.distance.set_time(now);
        self.late_writes.has_clock = true;
        self.late_writes.advance(now, self.raft.log().committed(), self.applied.index);
    }

    /// Returns when [`set_time`](Self::set_time) is needed at the latest. An idle member returns `None`.
    pub(crate) fn next_late_write(&self) -> Option<Duration> {
        let LateWrites { index, state, .. } = &self.late_writes;
        [index.due, index.vouched.map(|(_, due)| due), state.due].into_iter().flatten().min()
    }

    pub(super) fn tick_late_writes(&mut self) {
        let late = &mut self.late_writes;
        late.state.has_ticked = true;
        if !late.has_clock {
            let now = late.now.saturating_add(self.config.tick);
            late.advance(now, self.raft.log().committed(), self.applied.index);
        }
    }

    /// Notes the commit index in the log's witness, and syncs the witness, if these are due.
    pub(super) fn note_commit(&mut self) -> Result<(), NodeError> {
        let index = self.raft.log().committed();
        if self.late_writes.is_note_due(index) {
            self.note_in_witness(index)?;
        }
        if self.late_writes.is_note_sync_due() {
            self.wal.sync_note()?;
            let late = &mut self.late_writes.index;
            (late.synced_note, late.vouched) = (late.noted, None);
        }
        Ok(())
    }

    /// Notes that a client may have got an answer for the entries up to `index`.
    pub(super) fn note_in_witness(&mut self, index: u64) -> Result<(), NodeError> {
        self.late_writes.index.noted = index;
        Ok(self.wal.note_commit(index, self.raft.log().term(index).unwrap_or(0))?)
    }

    /// Returns whether the state machine wants a commit now.
    pub(super) fn wants_commit(&mut self) -> bool {
        let LateWrites { now, state, .. } = &mut self.late_writes;
        // A job that applies entries may hold the state's locks for long.
        if self.is_applying || state.has_answer && !state.has_ticked {
            return false;
        }
        let delay = self.machine.commit_delay(CommitWaits {
            since_commit: now.saturating_sub(state.committed_at),
            since_first: now.saturating_sub(state.first_at.unwrap_or(*now)),
            since_last: now.saturating_sub(state.last_at),
            has_ticked: std::mem::take(&mut state.has_ticked),
        });
        (state.due, state.has_answer) = (delay.map(|delay| now.saturating_add(delay)), true);
        state.first_at = state.first_at.filter(|_| delay.is_some());
        delay == Some(Duration::ZERO)
    }

    /// Notes that a job commits the state.
    pub(super) fn begin_commit(&mut self) {
        let LateWrites { now, state, .. } = &mut self.late_writes;
        self.is_committing = true;
        (state.committed_at, state.first_at) = (*now, None);
        (state.due, state.has_answer) = (None, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes an entry after each pause. Returns how often the commit index got a sync of its own.
    fn index_syncs(pauses_ms: &[u64]) -> usize {
        let (mut late, mut now, mut syncs) = (LateWrites::default(), Duration::ZERO, 0);
        for (index, pause) in (1..).zip(pauses_ms) {
            late.synced_log(index - 1, true);
            late.advance(now, index, 0);
            assert!(late.is_note_due(index) || late.index.due == Some(now + INDEX_DELAY));
            now += Duration::from_millis(*pause);
            late.advance(now, index, 0);
            if late.is_index_due() {
                late.synced_log(index, false);
                syncs += 1;
            }
        }
        syncs
    }

    #[test]
    fn only_steady_writes_defer_the_sync_of_the_commit_index() {
        let syncs = [1, 200, 400].map(|pause| index_syncs(&[pause; 100]));
        assert_eq!(syncs, [0, 5, 100]);
        assert_eq!(index_syncs(&[&[200; 100][..], &[400, 60]].concat()), 7);
        assert_eq!(index_syncs(&[&[200; 100][..], &[1; 20], &[60]].concat()), 6);
    }
}
