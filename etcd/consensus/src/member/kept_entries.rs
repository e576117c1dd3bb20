//! Decides which applied entries stay in memory for followers that are behind.
//!
//! No member needs entries that all of them have. A leader tells their index in the field `index` of its
//! heartbeats, which etcd neither sets nor reads. So under a leader of etcd, a member keeps all that its
//! settings allow.

use super::Member;
use crate::config::CATCH_UP_ENTRIES;
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire_raft::Role;
use tracing::warn;

/// This many bytes of entries stay in memory even if all members have them. A member that joins a young cluster then
/// needs no snapshot.
const KEPT_BYTES_MIN: u64 = 2 << 20;

impl<S: StateMachine> Member<S> {
    /// Drops the entries that no member needs. The search visits many entries, so it runs only once per tick.
    ///
    /// Drops nothing if the operator has raised the number of entries above the default.
    pub(super) fn find_unneeded(&mut self) {
        if self.raft.role() == Role::Leader {
            self.everywhere = self.raft.members().iter().map(|it| it.matched).min().unwrap_or(0);
        }
        if self.config.catch_up_entries > CATCH_UP_ENTRIES {
            return;
        }
        self.unneeded = self.raft.log().index_within(KEPT_BYTES_MIN).min(self.everywhere);
        self.compact();
    }

    /// Drops applied entries from memory. A follower that still needs them gets a snapshot.
    pub(super) fn compact(&mut self) {
        let mut index =
            self.applied.index.saturating_sub(self.config.catch_up_entries).max(self.unneeded);
        let members = self.raft.members();
        // A follower that gets a snapshot needs the entries after it.
        let matched = |id: MemberId| {
            let member = members.iter().find(|member| member.id == id);
            member.map_or(u64::MAX, |member| member.matched)
        };
        let pending = self.sent_snapshots.pending(&self.config);
        let pending = pending.filter(|(to, sent)| matched(*to) < *sent);
        index = pending
            .map(|(_, sent)| sent)
            .chain(self.sent_snapshots.offered())
            .fold(index, u64::min);
        // Waiting for a slow follower is cheaper than sending it a snapshot.
        if self.raft.role() == Role::Leader {
            let active = members.iter().filter(|member| member.is_active && member.matched > 0);
            index = active.map(|member| member.matched).fold(index, u64::min);
        }
        // The limit in bytes holds even if a follower needs the entries.
        let index_min =
            self.raft.log().index_within(self.config.catch_up_bytes).min(self.applied.index);
        if index_min > index && self.raft.role() == Role::Leader {
            self.warn_of_slow_followers(index_min);
        }
        self.raft.compact(index.max(index_min).max(self.unreplayable).min(self.applied.index));
    }

    /// Names the followers whose next entry is still in memory, but is dropped with those up to `index`.
    fn warn_of_slow_followers(&self, index: u64) {
        let dropped = self.raft.log().first_index()..=index;
        for follower in self.raft.members().iter().filter(|it| dropped.contains(&it.next)) {
            warn!(
                peer = %follower.id,
                "kept-bytes" = self.config.catch_up_bytes,
                "dropped entries that a slow follower lacks; it will need a snapshot"
            );
        }
    }
}
