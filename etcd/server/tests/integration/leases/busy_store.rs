//! A leader whose store is locked for long, as during the deletion of many keys.

use super::{LONG, ask, ask_renewal, ask_time_to_live, propose, serve, start};
use crate::support::until;
use raftwire_etcd::kv::Operation;
use raftwire_mvcc::Store;
use raftwire_mvcc::messages::PutRequest;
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
    until("a version", || has_version().then_some(()));
    let put = PutRequest { key: "key".into(), lease: 1, ..Default::default() };
    propose(&cluster[1], &Operation::Put(put));
    until("a renewal", || (ask_renewal(&cluster[1], 1).0 == 200).then_some(()));
    let node = cluster[1].server().node;
    let tick = || {
        let before = node.ticks();
        until("raft ticks", || (node.ticks() > before + 2).then_some(()));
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
            until("the renewal has an answer", || renewal.is_finished().then_some(()));
            assert_eq!(renewal.join().unwrap(), 200);
        }
    });
}
