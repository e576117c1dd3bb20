//! The requests about leases.

use crate::error::Error;
use crate::lease::LeaseClock;
use crate::read::Source;
use crate::schema;
use crate::store::Store;
use bytes::Bytes;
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
    /// Grants a lease, and returns its time to live in seconds.
    ///
    /// # Errors
    ///
    /// The id is 0 or in use, or the time to live is too long.
    pub fn grant_lease(&self, id: i64, ttl: i64, now: Duration) -> Result<i64, Error> {
        let ttl_min = self.shared.options.lease_ttl_min;
        let state = &mut *self.shared.write();
        let lease = state.leases.grant(id, ttl, ttl_min)?;
        state.unsaved.set(schema::LEASE, bucket_key(id), Some(lease.record(id).into()));
        if let Some(clock) = &mut *self.shared.clock() {
            clock.set(id, now.saturating_add(Duration::from_secs(lease.seconds())));
        }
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
        let revision = self.writer().change(|changes| {
            let lease = changes.state().leases.remove(id).ok_or(Error::LeaseNotFound)?;
            changes.delete_lease(id, lease, self.shared.options.large_lease_keys);
            changes.state().unsaved.set(schema::LEASE, bucket_key(id), None);
            Ok(changes.revision())
        })?;
        if let Some(clock) = &mut *self.shared.clock() {
            clock.remove(id);
        }
        Ok(revision)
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
        if persist {
            state.unsaved.set(schema::LEASE, bucket_key(id), Some(lease.record(id).into()));
        }
    }

    /// Returns those of the leases that have a [checkpoint](Self::checkpoint_lease).
    #[must_use]
    pub fn checkpointed_leases(&self, ids: &[i64]) -> Vec<i64> {
        let leases = &self.shared.read().leases;
        let has_one = |id: &i64| leases.get(*id).is_some_and(|lease| lease.remaining_ttl > 0);
        ids.iter().copied().filter(has_one).collect()
    }

    /// Starts the time of all leases, because this member became the leader.
    ///
    /// Each lease lives `extension` longer, because its client could not renew it during the election.
    pub fn start_leases(&self, now: Duration, extension: Duration) {
        self.start_leases_in(0, now, extension);
    }

    /// Does what [`start_leases`](Self::start_leases) does, and records the term of the leader.
    pub fn start_leases_in(&self, term: u64, now: Duration, extension: Duration) {
        let state = self.shared.read();
        let leases = state.leases.iter().map(|(id, lease)| (id, lease.seconds()));
        let mut clock = LeaseClock::start(leases, now, extension);
        clock.term = term;
        *self.shared.clock() = Some(clock);
    }

    /// Returns the term in which this member counts the time of the leases. Only a leader does that.
    #[must_use]
    pub fn lease_term(&self) -> Option<u64> {
        self.shared.clock().as_ref().map(|clock| clock.term)
    }

    /// Returns whether a quorum must confirm the leader of `term` before it answers a renewal.
    ///
    /// # Errors
    ///
    /// The time of the leases does not run in this term.
    pub fn must_confirm_leases(&self, term: u64, now: Duration) -> Result<bool, Error> {
        let mut clock = self.shared.clock();
        let clock = clock.as_mut().filter(|clock| clock.term == term).ok_or(Error::NotPrimary)?;
        Ok(clock.must_confirm(now))
    }

    /// Records that a quorum has confirmed the leader of `term`, who asked at the time `asked`.
    ///
    /// `valid_for` must be shorter than the time in which the others can elect another leader.
    pub fn confirm_leases(&self, term: u64, asked: Duration, valid_for: Duration) {
        if let Some(clock) = self.shared.clock().as_mut().filter(|clock| clock.term == term) {
            clock.confirm(asked, valid_for);
        }
    }

    /// Stops the time of all leases, because another member is the leader.
    pub fn stop_leases(&self) {
        *self.shared.clock() = None;
    }

    /// Renews a lease, and returns its time to live in seconds.
    ///
    /// # Errors
    ///
    /// The lease does not exist or has expired, or this member is not the leader.
    pub fn renew_lease(&self, id: i64, now: Duration) -> Result<i64, Error> {
        let state = self.shared.read();
        let mut clock = self.shared.clock();
        let clock = clock.as_mut().ok_or(Error::NotPrimary)?;
        let lease = state.leases.get(id).ok_or(Error::LeaseNotFound)?;
        if clock.expiry(id).is_some_and(|expiry| expiry <= now) {
            return Err(Error::LeaseExpired);
        }
        clock.set(id, now.saturating_add(Duration::from_secs(lease.ttl.unsigned_abs())));
        Ok(lease.ttl)
    }

    /// Returns up to `count_max` expired leases, for the leader to revoke through the log.
    ///
    /// A lease that is not revoked is returned again after 3 seconds.
    #[must_use]
    pub fn expired_leases(&self, now: Duration, count_max: usize) -> Vec<i64> {
        let mut clock = self.shared.clock();
        clock.as_mut().map_or_else(Vec::new, |clock| clock.expired(now, count_max))
    }

    /// Returns the state of a lease.
    #[must_use]
    pub fn lease(&self, id: i64, with_keys: bool, now: Duration) -> Option<LeaseStatus> {
        let state = self.shared.read();
        let lease = state.leases.get(id)?;
        let expiry = self.shared.clock().as_ref().and_then(|clock| clock.expiry(id));
        Some(LeaseStatus {
            granted_ttl: lease.ttl,
            remaining: expiry.map(|expiry| expiry.saturating_sub(now)),
            keys: lease
                .keys
                .iter()
                .filter(|_| with_keys)
                .map(|key| Bytes::copy_from_slice(key))
                .collect(),
        })
    }

    /// Passes each key of a lease to `check`, which must not use the store. An unknown lease has no keys.
    ///
    /// # Errors
    ///
    /// The first error of `check`.
    pub fn check_lease_keys<E>(
        &self,
        id: i64,
        mut check: impl FnMut(&[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let state = self.shared.read();
        state
            .leases
            .get(id)
            .into_iter()
            .flat_map(|lease| lease.keys.iter())
            .try_for_each(|key| check(key))
    }

    /// Returns the ids of all leases.
    #[must_use]
    pub fn leases(&self) -> Vec<i64> {
        self.shared.read().leases.iter().map(|(id, _)| id).collect()
    }
}

fn bucket_key(id: i64) -> Bytes {
    Bytes::copy_from_slice(&id.to_be_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::{PutRequest, RangeRequest};
    use crate::store::tests::empty_store;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn only_the_leader_renews_leases() {
        let store = empty_store();
        assert_eq!(store.grant_lease(7, 1, SECOND).unwrap(), 2, "the shortest time to live");
        store.grant_lease(8, 10, SECOND).unwrap();
        assert!(matches!(store.renew_lease(7, SECOND), Err(Error::NotPrimary)));
        assert_eq!(store.lease(7, false, SECOND).unwrap().remaining, None);
        store.checkpoint_lease(8, 5, true);
        assert_eq!(store.checkpointed_leases(&[6, 7, 8]), [8]);

        store.start_leases(10 * SECOND, SECOND);
        store.grant_lease(9, 3, 10 * SECOND).unwrap();
        let remaining = |id| store.lease(id, false, 10 * SECOND).unwrap().remaining.unwrap();
        assert_eq!([7, 8, 9].map(remaining), [3, 6, 3].map(|seconds| seconds * SECOND));
        assert_eq!(store.renew_lease(8, 12 * SECOND).unwrap(), 10);
        assert_eq!(remaining(8), 12 * SECOND);
        assert_eq!(store.expired_leases(13 * SECOND, 9), [7, 9]);
        assert!(matches!(store.renew_lease(7, 13 * SECOND), Err(Error::LeaseExpired)));
        store.revoke_lease(7).unwrap();
        assert!(matches!(store.renew_lease(7, 13 * SECOND), Err(Error::LeaseNotFound)));
        assert_eq!(store.expired_leases(20 * SECOND, 9), [9]);
        store.stop_leases();
        assert!(store.expired_leases(99 * SECOND, 9).is_empty());
        assert_eq!(store.leases(), [8, 9]);
    }

    #[test]
    fn the_keys_of_a_large_lease_are_gone_at_once() {
        let store = empty_store();
        store.grant_lease(7, 9, SECOND).unwrap();
        let put = |number: i32, lease| {
            let put =
                PutRequest { key: format!("{number:05}").into(), lease, ..Default::default() };
            store.put(&put).unwrap();
        };
        (0..2000).for_each(|number| put(number, 7));
        put(0, 0);
        assert_eq!(store.lease(7, true, SECOND).unwrap().keys.len(), 1999);
        let count = |revision| {
            let (key, range_end) = ("0".into(), "1".into());
            let range = RangeRequest { key, range_end, revision, ..Default::default() };
            (store.range(&range).unwrap().count, store.running_hash(store.revision()))
        };
        let revoked = store.revoke_lease(7).unwrap();
        let hash = count(0).1;
        assert_eq!((count(0).0, count(revoked - 1).0), (1, 2000));
        // A new lease with the same id has nothing to do with it.
        store.grant_lease(7, 9, SECOND).unwrap();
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
