//! The store of the v2 API. The database does not have it: a start loads it from the snapshot, and replays the log.
//!
//! Each member keeps it, also without `--enable-v2`, because the snapshots of all members must have its keys.

use super::cluster_version::ClusterVersion;
use super::entry::{self, LoggedRequest};
use super::request::Operation;
use super::{v2_members, v2_request};
use crate::mutex::lock;
use raftwire::MemberId;
use raftwire_consensus::{Committed, Members};
use raftwire_v2::{Event, Release, Request, Store};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

/// The store behind its lock.
///
/// Lists and dumps walk the tree without the lock. But a recursive delete holds it for all keys that it removes. So does
/// a write while it copies the map of a directory that a list or a dump still has.
#[derive(Debug, Default)]
pub(crate) struct V2Store {
    store: Mutex<Store>,
    /// The time from which new events count their TTLs, in nanoseconds since 1970. It changes no key.
    now: AtomicI64,
    /// Counts the requests of the v2 API, and the snapshots that have replaced the store.
    pub(crate) changes: Changes,
}

/// A count, and the tasks that wait until it rises.
#[derive(Debug, Default)]
pub(crate) struct Changes(Mutex<(u64, Vec<Waker>)>);

impl Changes {
    pub(crate) fn count(&self) -> u64 {
        lock(&self.0).0
    }

    pub(crate) fn add(&self) {
        let (count, wakers) = &mut *lock(&self.0);
        *count += 1;
        wakers.drain(..).for_each(Waker::wake);
    }

    pub(crate) fn poll_above(&self, seen: u64, cx: &Context<'_>) -> Poll<()> {
        let (count, wakers) = &mut *lock(&self.0);
        if *count > seen {
            return Poll::Ready(());
        }
        if !wakers.iter().any(|known| known.will_wake(cx.waker())) {
            wakers.push(cx.waker().clone());
        }
        Poll::Pending
    }
}

impl V2Store {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Store> {
        lock(&self.store)
    }

    pub(crate) fn set_time(&self, now: i64) {
        self.now.store(now, Ordering::Relaxed);
    }

    /// Applies a request. `version` returns that of the cluster, for a store that has none.
    pub(super) fn apply(
        &self,
        request: &Request,
        version: impl FnOnce() -> ClusterVersion,
    ) -> Option<Result<Arc<Event>, raftwire_v2::Error>> {
        // The releases differ only in updates. During a replay, only the store has the version of that time.
        let release = match request.prev_exist {
            Some(true) => {
                let stored = v2_members::version(&self.lock());
                stored.unwrap_or_else(version).v2_release()
            }
            _ => Release::V3_5,
        };
        let answer = self.lock().apply(request, release, self.now.load(Ordering::Relaxed));
        self.changes.add();
        answer
    }

    /// Writes the members into the v2 store after they have changed.
    pub(super) fn set_members(&self, members: &Members) {
        let mut store = self.lock();
        for request in v2_members::changes(&store, members) {
            store.apply(&request, Release::V3_5, 0);
        }
    }

    /// Writes a new version or the attributes of a member into the v2 store. Other operations do not concern this store.
    pub(super) fn follow(&self, operation: &Operation) {
        let Some(request) = v2_request::old_form(operation) else { return };
        let mut store = self.lock();
        match operation {
            // A removed member may have published itself too late.
            Operation::MemberAttributes(set)
                if !v2_members::has_member(&store, MemberId(set.member_id)) => {}
            _ => drop(store.apply(&request, Release::V3_5, 0)),
        }
    }

    /// Applies an entry that the database has already.
    pub(crate) fn replay(
        &self,
        committed: Committed<'_>,
        version: impl FnOnce() -> ClusterVersion,
    ) {
        committed.members.inspect(|members| self.set_members(members));
        match committed.request.and_then(entry::read_for_v2) {
            Some(LoggedRequest::V2(request)) => drop(self.apply(&request, version)),
            Some(LoggedRequest::Operation(operation)) => self.follow(&operation),
            _ => {}
        }
    }
}
