//! The requests about leases.

use crate::counts::Operations;
use crate::error::Error;
use crate::lease::Lease;
use crate::read::{KEYS_PER_LOCK, Source};
use crate::schema;
use crate::store::Store;
use bytes::Bytes;
use std::convert::Infallible;
use std::ops::Bound;
use std::time::Duration;

/// What a client can know about a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseStatus {
    /// The time to live that it was granted, in seconds.
    pub granted_ttl: i64,
    /// The time until it expires, if this member is the leader.
    pub remaining: Option<Duration>,
    /// The attached keys, if they were asked for.
    pub keys: Vec<Bytes>,
}

/// Leases.
///
/// All members grant and revoke the same leases. Only the leader knows the time, which each call takes
/// as the time since a fixed moment.
impl Store {
    /// Returns the minimum time for which this member keeps a lease, in seconds.
    #[must_use]
    pub fn lease_ttl_min(&self) -> i64 {
        self.shared.options.lease_ttl_min
    }

    /// Grants a lease, and returns its time to live in seconds. It calls `now` once it has the locks.
    ///
    /// # Errors
    ///
    /// The id is 0 or in use, or the time to live is too long.
    pub fn grant_lease(
        &self,
        id: i64,
        ttl: i64,
        now: impl FnOnce() -> Duration,
    ) -> Result<i64, Error> {
        let ttl_min = self.lease_ttl_min();
        let state = &mut *self.shared.write();
        let lease = state.leases.grant(id, ttl, ttl_min)?;
        state.unsaved.set(schema::LEASE, bucket_key(id), Some(lease.row(id).into()));
        if let Some(clock) = &mut *self.shared.clock() {
            clock.add(id, lease, now().saturating_add(Duration::from_secs(lease.seconds(ttl_min))));
        }
        self.shared.counts.granted.add(1);
        Ok(lease.ttl)
    }

    /// Deletes a lease and its keys. Returns the revision afterwards.
    ///
    /// Call [`clean_up`](Self::clean_up) afterwards.
    ///
    /// # Errors
    ///
    /// The lease does not exist.
    pub fn revoke_lease(&self, id: i64) -> Result<i64, Error> {
        self.writer().change(|changes| {
            let lease = changes.state().leases.remove(id).ok_or(Error::LeaseNotFound)?;
            // No renewal may succeed once a watch has seen the deletions.
            if let Some(clock) = &mut *self.shared.clock() {
                clock.remove(id);
            }
            self.shared.counts.revoked.add(1);
            self.shared
                .counts
                .add(Operations { deletes: lease.keys.len() as u64, ..Operations::default() });
            changes.delete_lease(id, lease, self.shared.options.large_lease_keys);
            changes.state().unsaved.set(schema::LEASE, bucket_key(id), None);
            Ok(changes.revision())
        })
    }

    /// Sets how long a lease lives after the next election. 0 is its full time to live.
    ///
    /// A leader that logs this for a lease must log 0 when the lease is renewed.
    ///
    /// Only clusters of etcd 3.6 or newer `persist` it. Does nothing if the lease does not exist.
    pub fn checkpoint_lease(&self, id: i64, remaining_ttl: i64, persist: bool) {
        let state = &mut *self.shared.write();
        let Some(lease) = state.leases.get_mut(id) else { return };
        lease.remaining_ttl = remaining_ttl;
        if let Some(clock) = &mut *self.shared.clock() {
            clock.set_checkpoint(id, remaining_ttl > 0);
        }
        if persist {
            state.unsaved.set(schema::LEASE, bucket_key(id), Some(lease.row(id).into()));
        }
    }

    /// Returns those of the leases that have a [checkpoint](Self::checkpoint_lease).
    #[must_use]
    pub fn checkpointed_leases(&self, ids: &[i64]) -> Vec<i64> {
        if let Some(clock) = self.shared.clock().as_ref().filter(|clock| !clock.is_starting) {
            return ids.iter().copied().filter(|id| clock.has_checkpoint(*id)).collect();
        }
        let leases = &self.shared.read().leases;
        let has_one = |id: &i64| leases.get(*id).is_some_and(|lease| lease.remaining_ttl > 0);
        ids.iter().copied().filter(has_one).collect()
    }

    /// Returns the state of a lease.
    ///
    /// Its keys are read as by [`check_lease_keys`](Self::check_lease_keys).
    #[must_use]
    pub fn lease(&self, id: i64, with_keys: bool, now: Duration) -> Option<LeaseStatus> {
        let mut keys = Vec::new();
        if with_keys {
            let Ok(()) = self.check_lease_keys(id, |key| {
                keys.push(Bytes::copy_from_slice(key));
                Ok::<_, Infallible>(())
            });
        }
        let state = self.shared.read();
        let granted_ttl = state.leases.get(id)?.ttl;
        let time = self.shared.clock().as_ref().and_then(|clock| clock.time(id));
        let remaining = time.map(|(_, expiry)| expiry.saturating_sub(now));
        Some(LeaseStatus { granted_ttl, remaining, keys })
    }

    /// Returns whether a lease has so many keys that a look at each takes about a millisecond or longer.
    #[must_use]
    pub fn has_large_lease(&self) -> bool {
        self.shared.read().leases.has_large()
    }

    /// Passes each key of a lease to `check`, which must not use the store. An unknown lease has no keys.
    ///
    /// Writes go on after each 1000 keys. A key that is attached or detached meanwhile may be passed or not.
    ///
    /// # Errors
    ///
    /// The first error of `check`.
    pub fn check_lease_keys<E>(
        &self,
        id: i64,
        mut check: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut next: Option<Box<[u8]>> = None;
        loop {
            let state = self.shared.read();
            let Some(lease) = state.leases.get(id) else { return Ok(()) };
            let start = next.as_deref().map_or(Bound::Unbounded, Bound::Included);
            let mut keys = lease.keys.range::<[u8], _>((start, Bound::Unbounded));
            keys.by_ref().take(KEYS_PER_LOCK).try_for_each(|key| check(key))?;
            let Some(key) = keys.next() else { return Ok(()) };
            next = Some(key.clone());
        }
    }

    /// Returns the ids of all leases.
    #[must_use]
    pub fn leases(&self) -> Vec<i64> {
        self.map_leases(|id, _| id)
    }

    /// Returns something about each lease. Writes go on after each 1000 leases.
    pub(crate) fn map_leases<T>(&self, map: impl Fn(i64, &Lease) -> T) -> Vec<T> {
        let (mut all, mut last) = (Vec::new(), None);
        loop {
            all.reserve(KEYS_PER_LOCK);
            let (state, before) = (self.shared.read(), all.len());
            for (id, lease) in state.leases.after(last).take(KEYS_PER_LOCK) {
                all.push(map(id, lease));
                last = Some(id);
            }
            if all.len() - before < KEYS_PER_LOCK {
                return all;
            }
        }
    }
}

fn bucket_key(id: i64) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{empty_store, range};
    use crate::messages::{PutRequest, RangeRequest};
    use std::assert_matches;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn only_the_leader_renews_leases() {
        let store = empty_store();
        assert_eq!(store.grant_lease(7, 1, || SECOND).unwrap(), 2, "the shortest time to live");
        store.grant_lease(8, 10, || SECOND).unwrap();
        assert_matches!(store.renew_lease(0, 7, || SECOND), Err(Error::NotPrimary));
        assert_eq!(store.lease(7, false, SECOND).unwrap().remaining, None);
        store.checkpoint_lease(8, 5, true);
        assert_eq!(store.checkpointed_leases(&[6, 7, 8]), [8]);

        store.start_leases(0, || 10 * SECOND, SECOND);
        store.grant_lease(9, 3, || 10 * SECOND).unwrap();
        let remaining = |id| store.lease(id, false, 10 * SECOND).unwrap().remaining.unwrap();
        assert_eq!([7, 8, 9].map(remaining), [3, 6, 3].map(|seconds| seconds * SECOND));
        assert_eq!(store.renew_lease(0, 8, || 12 * SECOND).unwrap(), 10);
        assert_eq!(remaining(8), 12 * SECOND);
        assert_eq!(store.expired_leases(13 * SECOND, 9), [7, 9]);
        assert_matches!(store.renew_lease(0, 7, || 13 * SECOND), Err(Error::LeaseExpired));
        store.revoke_lease(7).unwrap();
        assert_matches!(store.renew_lease(0, 7, || 13 * SECOND), Err(Error::LeaseNotFound));
        assert_eq!(store.expired_leases(20 * SECOND, 9), [9]);
        store.stop_leases();
        assert!(store.expired_leases(99 * SECOND, 9).is_empty());
        assert_eq!(store.leases(), [8, 9]);
    }

    #[test]
    fn counts_a_lease_as_large_while_it_has_many_keys() {
        let store = empty_store();
        store.grant_lease(7, 9, || SECOND).unwrap();
        let put = |number: usize, lease| {
            let put = PutRequest { key: number.to_string().into(), lease, ..Default::default() };
            store.put(&put).unwrap();
            store.has_large_lease()
        };
        assert!(!(1..crate::lease::LARGE_KEYS).any(|number| put(number, 7)));
        assert_eq!([put(0, 7), put(0, 7), put(0, 0), put(0, 7)], [true, true, false, true]);
        store.revoke_lease(7).unwrap();
        assert!(!store.has_large_lease());
    }

    #[test]
    fn the_keys_of_a_large_lease_are_gone_at_once() {
        let store = empty_store();
        store.grant_lease(7, 9, || SECOND).unwrap();
        let put = |number: i32, lease| {
            let key = format!("{number:05}").into();
            store.put(&PutRequest { key, lease, ..Default::default() }).unwrap();
        };
        (0..2000).for_each(|number| put(number, 7));
        put(0, 0);
        assert_eq!(store.lease(7, true, SECOND).unwrap().keys.len(), 1999);
        let count = |revision| {
            let range = RangeRequest { revision, ..range("0", "1") };
            (store.range(&range).unwrap().count, store.running_hash(store.revision()))
        };
        let revoked = store.revoke_lease(7).unwrap();
        let hash = count(0).1;
        assert_eq!((count(0).0, count(revoked - 1).0), (1, 2000));
        // A new lease with the same id has nothing to do with it.
        store.grant_lease(7, 9, || SECOND).unwrap();
        put(5, 7);
        assert_eq!(store.lease(7, true, SECOND).unwrap().keys, ["00005"]);
        let after_put = count(0);
        assert_eq!((after_put.0, count(revoked).0), (2, 1));
        while store.clean_up() {}
        assert_eq!((count(0), count(revoked).0, count(revoked - 1).0), (after_put, 1, 2000));
        store.revoke_lease(7).unwrap();
        assert_eq!(count(0), (1, hash));
    }
}
