//! The grants and revocations that a leader has in its log, and has not applied yet.
//!
//! A faster follower may already have applied them and answered the client. With this list, a renewal need not wait for other entries.

use crate::mutex::lock;
use crate::state::entry::LeaseEffect;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Debug, Default)]
pub(super) struct Unapplied {
    /// The index of the last applied entry. It is updated before the client that wrote the entry gets its answer.
    applied: AtomicU64,
    entries: Mutex<Entries>,
}

/// The entries of one term. All of them are also in the log in memory, so the size limit of the log bounds this list.
#[derive(Debug, Default)]
struct Entries {
    term: u64,
    by_lease: BTreeMap<i64, Indexes>,
    /// The index and the lease of each grant and revocation, oldest first.
    order: VecDeque<(u64, i64)>,
    /// The index of the last entry that may change alarms or permissions. Those decide whether a revocation is refused.
    rules: u64,
}

/// The log indexes of the last grant and the last revocation of a lease. 0 means that there is none.
#[derive(Clone, Copy, Debug, Default)]
struct Indexes {
    grant: u64,
    revocation: u64,
}

/// What the entries that are not applied yet will do to a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Forecast {
    Unchanged,
    /// An entry grants the lease, unless the lease already exists.
    Granted,
    /// The entry at this index revokes the lease, unless the current alarms or permissions forbid that.
    Revoked(u64),
    /// The result is unknown until the entries are applied.
    Open,
}

impl Unapplied {
    pub(super) fn set_applied(&self, index: u64) {
        self.applied.store(index, Ordering::Release);
    }

    /// Notes an entry that the leader of `term` appends.
    pub(super) fn add(&self, term: u64, index: u64, effect: LeaseEffect) {
        let entries = &mut *lock(&self.entries);
        if entries.term != term {
            *entries = Entries { term, ..Entries::default() };
        }
        entries.forget(self.applied.load(Ordering::Acquire));
        let (LeaseEffect::Grant(id) | LeaseEffect::Revocation(id)) = effect else {
            entries.rules = index;
            return;
        };
        let Indexes { grant, revocation } = entries.by_lease.entry(id).or_default();
        *(if effect == LeaseEffect::Grant(id) { grant } else { revocation }) = index;
        entries.order.push_back((index, id));
    }

    /// Call this before reading the store. Then each entry is either covered by this answer, or already applied to the store.
    pub(super) fn forecast(&self, term: u64, id: i64) -> Forecast {
        let entries = lock(&self.entries);
        let applied = self.applied.load(Ordering::Acquire);
        let indexes = entries.by_lease.get(&id).filter(|_| entries.term == term);
        let Indexes { grant, revocation } = indexes.copied().unwrap_or_default();
        match (grant > applied, revocation > applied) {
            (false, false) => Forecast::Unchanged,
            (true, false) => Forecast::Granted,
            (false, true) if entries.rules <= applied => Forecast::Revoked(revocation),
            (_, true) => Forecast::Open,
        }
    }
}

impl Entries {
    fn forget(&mut self, applied: u64) {
        while let Some(&(_, id)) = self.order.front().filter(|(index, _)| *index <= applied) {
            self.order.pop_front();
            if self.by_lease.get(&id).is_some_and(|it| it.grant.max(it.revocation) <= applied) {
                self.by_lease.remove(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LeaseEffect::{Grant, Revocation, Rules};

    #[test]
    fn a_fate_follows_the_entries_that_are_left() {
        let unapplied = Unapplied::default();
        for (index, effect) in (1..).zip([Revocation(7), Grant(7), Rules, Revocation(8)]) {
            unapplied.add(5, index, effect);
        }
        assert_eq!(
            unapplied.forecast(6, 7),
            Forecast::Unchanged,
            "those entries may have been replaced"
        );
        for (applied, expected) in [
            (0, [Forecast::Open, Forecast::Open]),
            (1, [Forecast::Granted, Forecast::Open]),
            (3, [Forecast::Unchanged, Forecast::Revoked(4)]),
            (4, [Forecast::Unchanged; 2]),
        ] {
            unapplied.set_applied(applied);
            assert_eq!([7, 8].map(|id| unapplied.forecast(5, id)), expected);
        }
        unapplied.add(5, 5, Grant(9));
        let entries = lock(&unapplied.entries);
        assert_eq!((entries.by_lease.len(), entries.order.len()), (1, 1));
    }
}
