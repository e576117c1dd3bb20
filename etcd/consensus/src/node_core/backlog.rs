//! Tracks the followers that catch up, and reads their entries from the log on disk.
//!
//! | a follower's backlog | when |
//! |---|---|
//! | begins | it is sent a snapshot, or it takes entries but is far behind |
//! | ends | it has caught up, or was silent for [`SILENCE_MAX`] |
//!
//! Meanwhile the leader [keeps](super::kept_entries) the entries that the follower lacks.

use super::NodeCore;
use super::job::JobKind;
use crate::config::CATCH_UP_ENTRIES;
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire::raftpb::Entry;
use raftwire_raft::{Progress, ProgressState, Role};
use std::io;
use std::time::Duration;
use tracing::warn;

/// How many bytes of entries may be on their way to a follower.
///
/// They must fit into the transport's queue. After an overflow, raft sends all of them again.
pub(super) const WINDOW_BYTES: u64 = 32 << 20;

/// A probe keeps its entries up to this size, which saves a round trip after an election.
pub(super) const PROBE_BYTES_MAX: usize = 8 << 10;

/// How long the leader keeps entries for a follower that does not answer.
///
/// etcd waits as long. A follower that runs etcd may be silent while it installs a snapshot.
const SILENCE_MAX: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct Backlogs {
    followers: Vec<Backlog>,
    /// The followers for which a job reads entries.
    reading: Vec<MemberId>,
    /// The size of the state machine's data. The value does not decrease while a follower catches up,
    /// because that follower's snapshot may date from when the data was larger.
    pub(super) state_bytes: u64,
}

#[derive(Debug)]
struct Backlog {
    of: MemberId,
    /// The index of the last snapshot that the follower was sent, or 0.
    snapshot: u64,
    silent_ticks: u32,
}

impl Backlogs {
    pub(super) fn begin(&mut self, of: MemberId, snapshot: u64) {
        self.followers.retain(|it| it.of != of);
        self.followers.push(Backlog { of, snapshot, silent_ticks: 0 });
    }

    /// Returns the index after which the backlog of a follower begins, if it has one.
    pub(super) fn start_of(&self, follower: &Progress) -> Option<u64> {
        let backlog = self.followers.iter().find(|it| it.of == follower.id)?;
        Some(backlog.snapshot.max(follower.matched))
    }
}

impl<S: StateMachine> NodeCore<S> {
    pub(super) fn tick_backlogs(&mut self) {
        let members = if self.raft.role() == Role::Leader { self.raft.members() } else { &[] };
        let is_behind = |it: &Progress, entries| {
            it.matched + 1 < self.raft.log().first_index()
                || self.applied.index.saturating_sub(it.matched) > entries
        };
        let backlogs = &mut self.backlogs;
        backlogs.followers.retain_mut(|backlog| {
            let Some(it) = members.iter().find(|it| it.id == backlog.of) else { return false };
            let is_alive = it.is_active || it.state == ProgressState::Snapshot;
            backlog.silent_ticks =
                if is_alive { 0 } else { backlog.silent_ticks.saturating_add(1) };
            backlog.silent_ticks <= self.config.ticks_in(SILENCE_MAX)
                && is_behind(it, self.config.catch_up_entries)
        });
        for it in members.iter().filter(|it| it.is_active && it.state == ProgressState::Replicate) {
            if is_behind(it, CATCH_UP_ENTRIES) && backlogs.start_of(it).is_none() {
                backlogs.begin(it.id, 0);
            }
        }
        let earlier = if backlogs.followers.is_empty() { 0 } else { backlogs.state_bytes };
        backlogs.state_bytes = self.machine.state_bytes().max(earlier);
    }

    pub(super) fn read_job(&mut self) -> Option<JobKind<S>> {
        let reading = &mut self.backlogs.reading;
        let (to, indexes) = self.raft.wanted_entries().find(|(to, _)| !reading.contains(to))?;
        reading.push(to);
        let read = self.wal.read_later(&indexes, WINDOW_BYTES / 2);
        Some(JobKind::Read { to, first: indexes.start, read })
    }

    pub(super) fn finish_read_job(
        &mut self,
        to: MemberId,
        first: u64,
        entries: io::Result<Vec<Entry>>,
    ) {
        self.backlogs.reading.retain(|it| *it != to);
        let error = match entries.map(|entries| self.raft.send_unloaded(to, entries)) {
            Ok(true) => return,
            Ok(false) => io::Error::other("the log no longer has them"),
            Err(error) => error,
        };
        warn!(peer = %to, first, "cannot read entries for a follower; it will need a snapshot: {error}");
        self.raft.compact(first);
    }
}
