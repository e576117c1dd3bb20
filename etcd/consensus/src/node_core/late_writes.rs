//! Decides when the member makes the writes that no client waits for. Their times do not depend on the tick.
//!
//! The log makes an entry durable. The state machine says when it wants a commit, which shortens the next start
//! and brings a copy of its file up to date. The commit index normally reaches the disk with the next entries. If none follow, it gets
//! a write of its own. Otherwise etcd's `--force-new-cluster` would drop the entries after the stored commit index.
//!
//! With a few steady writes in each second, that would double the syncs of the log. So the member then waits longer for
//! the next entries.

use super::NodeCore;
use crate::state_machine::{CommitWaits, StateMachine};
use std::time::Duration;

/// After this time without a sync of the log, a new commit index gets a sync of its own.
const INDEX_DELAY: Duration = Duration::from_millis(50);
/// Replaces `INDEX_DELAY` during steady writes. A longer pause ends them.
const STEADY_DELAY: Duration = Duration::from_millis(300);
/// Writes are steady after this many pauses between the two delays. Each shorter pause counts against that.
const STEADY_PAUSES: u32 = 5;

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
    /// The commit index in the log.
    synced: u64,
    /// When the log needs a sync, if raft's commit index is above `synced`.
    due: Option<Duration>,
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

impl<S: StateMachine> NodeCore<S> {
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
        [index.due, state.due].into_iter().flatten().min()
    }

    pub(super) fn tick_late_writes(&mut self) {
        let late = &mut self.late_writes;
        late.state.has_ticked = true;
        if !late.has_clock {
            let now = late.now.saturating_add(self.config.tick);
            late.advance(now, self.raft.log().committed(), self.applied.index);
        }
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
            assert!(late.index.is_steady() || late.index.due == Some(now + INDEX_DELAY));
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
