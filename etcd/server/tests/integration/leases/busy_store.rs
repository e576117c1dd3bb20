//! A leader whose store is locked for long, as during the deletion of many keys.

use super::{LONG, ask, ask_renewal, ask_time_to_live, propose, serve, start};
use crate::support::{leased_put, until_true};
use raftwire_etcd::kv::Operation;
use raftwire_mvcc::Store;
use std::sync::mpsc::channel;
use std::thread::{self, Scope};

/// Keeps all readers out of the store until the result is dropped. The lease 1 must have a key.
fn lock<'scope>(scope: &'scope Scope<'scope, '_>, store: &'scope Store) -> impl Sized + use<> {
    let ((locked, is_locked), (unlock, is_unlocked)) = (channel(), channel::<()>());
    scope.spawn(move || {
        store.check_lease_keys(1, |_| {
            locked.send(()).unwrap();
            is_unlocked.recv()
        })
    });
    is_locked.recv().unwrap();
    // New readers wait behind a writer.
    scope.spawn(|| store.wake_watches());
    unlock
}

#[test]
fn forwarded_requests_stop_neither_raft_nor_renewals() {
    let (cluster, _) = start();
    let _client = serve(&cluster[1], LONG);
    // No entry may be applied while the store is locked. So wait for the entry with the version, which the leader proposes by
    // itself.
    let has_version =
        || !ask(&cluster[1], "GET /version", b"").1.windows(11).any(|it| it == b"not_decided");
    until_true("a version", has_version);
    propose(&cluster[1], &Operation::Put(leased_put("key", 1)));
    until_true("a renewal", || ask_renewal(&cluster[1], 1).0 == 200);
    let node = cluster[1].server().node;
    let tick = || {
        let before = node.ticks();
        until_true("raft ticks", || node.ticks() > before + 2);
    };
    thread::scope(|scope| {
        let _locked = lock(scope, node.machine().store());
        tick();
        scope.spawn(|| ask_time_to_live(&cluster[1], 1));
        scope.spawn(|| ask(&cluster[1], "GET /raftwire/running-hash/1", b""));
        scope.spawn(|| ask(&cluster[1], "GET /members/hashkv", b"{}"));
        for _ in 0..3 {
            let renewal = scope.spawn(|| ask_renewal(&cluster[1], 1).0);
            tick();
            until_true("the renewal has an answer", || renewal.is_finished());
            assert_eq!(renewal.join().unwrap(), 200);
        }
    });
}
