//! Decides which applied entries stay for followers that are behind.
//!
//! The newest of them stay in memory, and the others [only on disk](super::backlog).
//!
//! No member needs entries that all of them have. A leader tells their index in the field `index` of its
//! heartbeats, which etcd neither sets nor reads. So under a leader of etcd, a member keeps all that its
//! settings allow.

use super::NodeCore;
use crate::config::CATCH_UP_ENTRIES;
use crate::state_machine::StateMachine;
use raftwire_raft::{Progress, ProgressState, Role};
use tracing::warn;

/// This many bytes of entries stay in memory even if all members have them. A member that joins a young cluster then
/// needs no snapshot.
const KEPT_BYTES_MIN: u64 = 2 << 20;

/// The kept log may be this many times as large as the state. Beyond that, a snapshot is cheaper.
///
/// Assume that the link is faster than the clients' writes. The entries written during a snapshot's transfer are then
/// smaller than the snapshot. The factor leaves as much again for the writes during its installation.
const LOG_PER_STATE: u64 = 2;

impl<S: StateMachine> NodeCore<S> {
    /// Drops the entries that no member needs. The search visits many entries, so it runs only once per tick.
    ///
    /// Drops nothing if the operator has raised the number of entries above the default.
    pub(super) fn find_unneeded(&mut self) {
        if self.raft.role() == Role::Leader {
            self.everywhere = self.raft.members().iter().map(|it| it.matched).min().unwrap_or(0);
        }
        self.tick_backlogs();
        if self.config.catch_up_entries <= CATCH_UP_ENTRIES {
            self.unneeded = self.raft.log().index_within(KEPT_BYTES_MIN).min(self.everywhere);
            self.compact();
        }
        let floor = self.raft.log().floor();
        let starts = self.raft.members().iter().filter_map(|it| self.backlogs.start_of(it));
        let needed = starts.filter(|start| *start >= floor).min();
        self.wal.keep_readable(floor + 1, needed.map(|start| start + 1));
    }

    /// Drops applied entries from memory, and decides which of them followers still get from the disk.
    pub(super) fn compact(&mut self) {
        let (log, applied) = (self.raft.log(), self.applied.index);
        let usual = applied.saturating_sub(self.config.catch_up_entries).max(self.unneeded);
        let awaited = self.raft.members().iter().filter_map(|it| self.awaited_after(it));
        let wanted = awaited.chain(self.sent_snapshots.offered()).fold(usual, u64::min);
        // The limits in bytes hold even if a follower needs the entries.
        let unloaded = log.index_within(self.config.catch_up_bytes).min(applied);
        let readable = self.wal.first_readable(self.kept_bytes_max());
        let lost = readable.map_or(unloaded, |first| unloaded.min(first.saturating_sub(1)));
        if lost > wanted {
            self.warn_of_slow_followers(lost);
        }
        self.raft.compact(wanted.max(lost).max(self.unreplayable).min(applied));
        self.raft.unload(unloaded);
    }

    /// Returns the index after which this leader keeps the entries for a follower.
    ///
    /// Waiting for a slow follower is cheaper than sending it a snapshot. If the operator has lowered the number
    /// of kept entries, the leader does not wait for a follower that is unreachable, and neither does etcd.
    fn awaited_after(&self, follower: &Progress) -> Option<u64> {
        let is_lowered = self.config.catch_up_entries < CATCH_UP_ENTRIES;
        let is_awaited =
            follower.is_active && !(is_lowered && follower.state == ProgressState::Probe);
        let matched = (is_awaited && follower.matched > 0).then_some(follower.matched);
        let index = self.backlogs.start_of(follower).or(matched)?;
        (self.raft.role() == Role::Leader && index >= self.raft.log().floor()).then_some(index)
    }

    fn kept_bytes_max(&self) -> u64 {
        let on_disk = self.backlogs.state_bytes.saturating_mul(LOG_PER_STATE);
        on_disk.saturating_add(self.config.catch_up_bytes)
    }

    /// Names the followers that wait for entries up to `index`.
    fn warn_of_slow_followers(&self, index: u64) {
        let is_hit = |it: &&Progress| self.awaited_after(it).is_some_and(|after| after < index);
        for follower in self.raft.members().iter().filter(is_hit) {
            warn!(
                peer = %follower.id,
                "kept-bytes" = self.kept_bytes_max(),
                "dropped entries that a slow follower lacks; it will need a snapshot"
            );
        }
    }
}
