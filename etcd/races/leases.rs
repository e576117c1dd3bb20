//! Renewals, expiries, and the start of the leases' clock.

use super::{explore, open, put_both};
use crate::Error;
use shuttle::sync::atomic::{AtomicU64, Ordering::SeqCst};
use shuttle::thread;
use std::assert_matches;
use std::time::Duration;

const TERM: u64 = 5;
const LEASE: i64 = 7;
const TTL: i64 = 3;
const ZERO: Duration = Duration::ZERO;

#[test]
fn a_lease_lives_for_its_whole_time_after_each_acknowledged_renewal() {
    explore(|| {
        let (store, seconds) = (open(&[]), AtomicU64::new(0));
        let now = || Duration::from_secs(seconds.load(SeqCst));
        store.start_leases(TERM, || ZERO, ZERO);
        store.grant_lease(LEASE, TTL, || ZERO).unwrap();
        // Returns the start time of the renewal, or `None` if the lease has already ended.
        let renew = || {
            let sent = now();
            match store.renew_lease(TERM, LEASE, now) {
                Ok(_) => Some(sent),
                Err(Error::LeaseExpired | Error::LeaseNotFound) => None,
                Err(error) => panic!("{error}"),
            }
        };
        thread::scope(|scope| {
            let clients = [(); 2].map(|()| scope.spawn(|| renew().max(renew())));
            while store.expired_leases(now(), 1).is_empty() {
                seconds.fetch_add(1, SeqCst);
            }
            store.revoke_lease(LEASE).unwrap();
            for client in clients {
                let renewed = client.join().unwrap().unwrap_or(ZERO);
                let lived = (now() - renewed).as_secs();
                assert!(lived >= TTL.unsigned_abs(), "the lease expired {lived} s after a renewal");
            }
        });
    });
}

#[test]
fn a_new_leader_counts_the_time_of_exactly_the_leases_that_exist() {
    explore(|| {
        let store = open(&[]);
        let grant = |id, ttl| assert_eq!(store.grant_lease(id, ttl, || ZERO).unwrap(), ttl);
        let [kept, revoked, granted_again, new] = [1, 2, 3, 4];
        [kept, revoked, granted_again].into_iter().for_each(|id| grant(id, TTL));
        thread::scope(|scope| {
            scope.spawn(|| store.start_leases(TERM, || ZERO, ZERO));
            scope.spawn(|| {
                // After `LeaseNotFound`, the client would give up its lease.
                let renewed = store.renew_lease(TERM, kept, || ZERO);
                assert_matches!(renewed, Ok(TTL) | Err(Error::NotPrimary));
                assert_eq!(store.checkpointed_leases(&[kept]), [0; 0]);
                assert!(store.lease(kept, true, ZERO).is_some());
            });
            grant(new, 20);
            store.revoke_lease(granted_again).unwrap();
            grant(granted_again, 10);
            store.revoke_lease(revoked).unwrap();
        });
        let left = |id| Some(store.lease_time(TERM, id, || ZERO).ok()?.1.as_secs());
        let expected = [Some(TTL.unsigned_abs()), None, Some(10), Some(20)];
        assert_eq!([kept, revoked, granted_again, new].map(left), expected);
    });
}

#[test]
fn no_renewal_succeeds_once_the_keys_are_deleted() {
    explore(|| {
        let store = open(&[]);
        store.start_leases(TERM, || ZERO, ZERO);
        store.grant_lease(LEASE, TTL, || ZERO).unwrap();
        let attached = put_both(&store, LEASE);
        thread::scope(|scope| {
            scope.spawn(|| store.revoke_lease(LEASE).unwrap());
            while store.revision() == attached {
                thread::yield_now();
            }
            let renewed = store.renew_lease(TERM, LEASE, || ZERO);
            assert_matches!(renewed, Err(Error::LeaseNotFound));
        });
    });
}
