//! The times of leases, which only the leader counts.
//!
//! The clock has its own lock, and all that a renewal needs. So a renewal does not wait for a long write.
//!
//! Some methods take a function for the time, and call it once they have their lock. A time from before the wait
//! for a lock would shorten a lease, or renew one that has expired.

use crate::error::Error;
use crate::lease::{LeaseClock, spread};
use crate::read::KEYS_PER_LOCK;
use crate::store::Store;
use std::time::Duration;

/// The times of leases. Each call takes the time since a fixed moment.
impl Store {
    /// Starts the time of all leases, because this member became the leader of `term`.
    ///
    /// Each lease lives `extension` longer, because its client could not renew it during the election.
    /// Writes go on between the steps of this call.
    pub fn start_leases(&self, term: u64, now: impl Fn() -> Duration, extension: Duration) {
        let count = self.shared.read().leases.len();
        // From here on, grants and revocations reach the new clock.
        self.replace_clock(Some(LeaseClock::starting(term, count)));
        let ttl_min = self.lease_ttl_min();
        let times = spread(self.map_leases(|id, lease| (lease.seconds(ttl_min), id)), extension);
        for step in times.chunks(KEYS_PER_LOCK) {
            let (state, mut clock) = (self.shared.read(), self.shared.clock());
            let Ok(clock) = in_term(&mut clock, term) else { return };
            let now = now();
            clock.overlap_until = now.saturating_add(extension);
            for &(time, id) in step {
                if let Some(lease) = state.leases.get(id).filter(|_| clock.time(id).is_none()) {
                    clock.add(id, lease, now.saturating_add(time));
                }
            }
        }
        if let Ok(clock) = in_term(&mut self.shared.clock(), term) {
            clock.is_starting = false;
        }
    }

    /// Stops the time of all leases, because another member is the leader.
    pub fn stop_leases(&self) {
        self.replace_clock(None);
    }

    fn replace_clock(&self, new: Option<LeaseClock>) {
        let old = std::mem::replace(&mut *self.shared.clock(), new);
        // This takes a while with many leases, so it comes after the end of the lock.
        drop(old);
    }

    /// Returns the term in which this member counts the time of the leases. Only a leader does that.
    #[must_use]
    pub fn lease_term(&self) -> Option<u64> {
        self.shared.clock().as_ref().map(|clock| clock.term)
    }

    /// Renews a lease, and returns its time to live in seconds.
    ///
    /// A lease that [`expired_leases`](Self::expired_leases) has returned stays expired, whatever `now` is.
    ///
    /// # Errors
    ///
    /// The lease does not exist or has expired, or this member is not the leader of `term`.
    pub fn renew_lease(
        &self,
        term: u64,
        id: i64,
        now: impl FnOnce() -> Duration,
    ) -> Result<i64, Error> {
        in_term(&mut self.shared.clock(), term)?.renew(id, now())
    }

    /// Returns the seconds that a lease was granted, and the time that is left, for the leader of `term`.
    ///
    /// # Errors
    ///
    /// The lease does not exist, or this member is not that leader.
    pub fn lease_time(
        &self,
        term: u64,
        id: i64,
        now: impl FnOnce() -> Duration,
    ) -> Result<(i64, Duration), Error> {
        let mut clock = self.shared.clock();
        let clock = in_term(&mut clock, term)?;
        let (ttl, expiry) = clock.time(id).ok_or_else(|| clock.unknown())?;
        Ok((ttl, expiry.saturating_sub(now())))
    }

    /// Returns up to `count_max` expired leases, for the leader to revoke through the log.
    ///
    /// A lease that is not revoked is returned again after 3 seconds.
    #[must_use]
    pub fn expired_leases(&self, now: Duration, count_max: usize) -> Vec<i64> {
        let mut clock = self.shared.clock();
        clock.as_mut().map_or_else(Vec::new, |clock| clock.expired(now, count_max))
    }

    /// Returns the earliest time at which [`expired_leases`](Self::expired_leases) will return a lease, if none is renewed.
    #[must_use]
    pub fn next_expiry(&self) -> Option<Duration> {
        self.shared.clock().as_ref()?.next_expiry()
    }

    /// Returns whether a lease still waits for its revocation. A new lease with the same id does not.
    #[must_use]
    pub fn is_lease_reported(&self, id: i64) -> bool {
        self.shared.clock().as_ref().is_some_and(|clock| clock.is_reported(id))
    }
}

/// Returns the clock of the leases if it runs in `term`.
fn in_term(clock: &mut Option<LeaseClock>, term: u64) -> Result<&mut LeaseClock, Error> {
    clock.as_mut().filter(|clock| clock.term == term).ok_or(Error::NotPrimary)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::empty_store;
    use std::assert_matches;
    use std::cell::Cell;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_renewal_that_has_waited_does_not_revive_a_reported_lease() {
        let store = empty_store();
        store.start_leases(0, || Duration::ZERO, Duration::ZERO);
        store.grant_lease(7, 3, || Duration::ZERO).unwrap();
        assert_eq!(store.expired_leases(3 * SECOND, 9), [7]);
        assert_matches!(store.renew_lease(0, 7, || 2 * SECOND), Err(Error::LeaseExpired));
        assert!(store.is_lease_reported(7));
        store.revoke_lease(7).unwrap();
        store.grant_lease(7, 3, || 3 * SECOND).unwrap();
        assert!(!store.is_lease_reported(7));
    }

    #[test]
    fn a_renewal_keeps_the_time_that_an_election_has_added() {
        let store = empty_store();
        store.grant_lease(7, 3, || Duration::ZERO).unwrap();
        store.start_leases(5, || Duration::ZERO, 2 * SECOND);
        store.grant_lease(8, 3, || Duration::ZERO).unwrap();
        for (id, now, end) in [(7, 1, 5), (8, 1, 4), (7, 3, 6)] {
            store.renew_lease(5, id, || now * SECOND).unwrap();
            assert_eq!(store.lease_time(5, id, || Duration::ZERO).unwrap().1, end * SECOND);
        }
    }

    #[test]
    fn a_renewal_does_not_wait_for_a_write() {
        let store = empty_store();
        store.grant_lease(7, 3, || Duration::ZERO).unwrap();
        store.start_leases(5, || Duration::ZERO, Duration::ZERO);
        store.checkpoint_lease(7, 2, false);
        let _writing = store.shared.write();
        assert_eq!(store.renew_lease(5, 7, || SECOND).unwrap(), 3);
        assert_eq!(store.lease_time(5, 7, || 2 * SECOND).unwrap(), (3, 2 * SECOND));
        assert_eq!(store.checkpointed_leases(&[7, 8]), [7]);
        assert_matches!(store.renew_lease(5, 8, || SECOND), Err(Error::LeaseNotFound));
        assert_matches!(store.renew_lease(4, 7, || SECOND), Err(Error::NotPrimary));
    }

    #[test]
    fn each_lease_gets_its_time_from_the_step_that_starts_it() {
        let (store, steps) = (empty_store(), Cell::new(0));
        let last = KEYS_PER_LOCK as i64 + 1;
        (1..=last).for_each(|id| drop(store.grant_lease(id, 3, || Duration::ZERO)));
        store.start_leases(5, || 100 * steps.replace(steps.get() + 1) * SECOND, SECOND);
        let left = |id| store.lease_time(5, id, || Duration::ZERO).unwrap().1.as_secs();
        assert_eq!((left(1), left(last)), (4, 105));
    }
}
