//! A leader whose store is locked for long, as during the deletion of many keys.

use super::{LONG, ask, ask_renewal, ask_time_to_live, propose, renew, serve, start};
use futures_util::{FutureExt, StreamExt, stream};
use raftwire_etcd::messages::*;
use raftwire_etcd::parts::Operation;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::watch_request;
use raftwire_memberkit::{Cluster, Local, leased_put, until_true, wait};
use raftwire_mvcc::Store;
use raftwire_mvcc::messages::{DeleteRangeRequest, RangeRequest, WatchResponse};
use std::sync::mpsc::channel;
use std::thread::{self, Scope};
use std::time::Duration;
use tokio::sync::mpsc::unbounded_channel;

/// Keeps all writers out of the store until the result is dropped. The lease 1 must have a key.
fn lock<'scope>(scope: &'scope Scope<'scope, '_>, store: &'scope Store) -> impl Sized + use<> {
    let ((locked, is_locked), (unlock, is_unlocked)) = (channel(), channel::<()>());
    scope.spawn(move || {
        store.check_lease_keys(1, |_| {
            locked.send(()).unwrap();
            is_unlocked.recv()
        })
    });
    is_locked.recv().unwrap();
    unlock
}

/// Makes the member commit its store now.
/// A later commit would wait for the lock that the test holds, and that would block the raft thread.
fn commit_now(member: &Local) {
    let node = member.node();
    until_true("a snapshot has all entries", || {
        node.snapshot_now();
        node.with_status(|status| status.snapshot_index == status.last_index)
    });
}

/// Returns a cluster whose store can be locked, and a client of its leader.
fn start_quietly() -> (Cluster<Local>, Client) {
    let (cluster, _) = start();
    let client = serve(&cluster[1], LONG);
    // No entry may be applied while the store is locked. So wait for the entry with the version, which the leader proposes by
    // itself.
    let has_version =
        || !ask(&cluster[1], "GET /version", b"").1.windows(11).any(|it| it == b"not_decided");
    until_true("a version", has_version);
    propose(&cluster[1], &Operation::Put(leased_put("key", 1)));
    until_true("a renewal", || ask_renewal(&cluster[1], 1).0 == 200);
    (cluster, client)
}

/// Gives the leader an entry that it cannot apply until the result is dropped. The followers go on.
fn hold_up<'scope>(
    scope: &'scope Scope<'scope, '_>,
    store: &'scope Store,
    cluster: &Cluster<Local>,
) -> impl Sized + use<> {
    let (follower, revision) = (&cluster[2], store.revision());
    propose(follower, &Operation::Put(leased_put("x", 0)));
    until_true("the leader has the key", || store.revision() > revision);
    commit_now(&cluster[1]);
    let locked = lock(scope, store);
    // The deletion of a range does not run on raft's thread.
    let range = DeleteRangeRequest { key: "x".into(), range_end: "y".into(), ..Default::default() };
    propose(follower, &Operation::DeleteRange(range));
    locked
}

#[test]
fn a_backlog_delays_no_renewal_and_hides_no_revocation() {
    let (cluster, at_leader) = start_quietly();
    let (at_follower, node) = (serve(&cluster[2], LONG), cluster[1].node());
    thread::scope(|scope| {
        let _held = hold_up(scope, node.machine().store(), &cluster);
        propose(&cluster[2], &Operation::LeaseRevoke(LeaseRevokeRequest { id: 2 }));
        let before = node.ticks();
        until_true("an election timeout has passed", || node.ticks() > before + 15);
        for client in [&at_leader, &at_follower] {
            assert_eq!(renew(client, &[2, 9, 1]).unwrap(), [(2, 0), (9, 0), (1, 6000)]);
        }
    });
}

#[test]
fn no_task_and_no_other_call_delays_a_renewal_while_the_store_is_locked() {
    let (cluster, client) = start_quietly();
    let node = cluster[1].node();
    let store = node.machine().store();
    let (sender, mut requests) = unbounded_channel();
    sender.send(watch_request("x", 0)).unwrap();
    let requests = stream::poll_fn(move |context| requests.poll_recv(context));
    let mut watch = wait(client.try_open::<_, WatchResponse>("Watch/Watch", requests)).unwrap();
    thread::scope(|scope| {
        let held = hold_up(scope, store, &cluster);
        until_true("the deletion waits", || store.is_locked_for_long());
        sender.send(watch_request("w", 0)).unwrap();
        let read = RangeRequest { key: "key".into(), serializable: true, ..Default::default() };
        let calls = [
            scope.spawn(|| wait(client.read(read)).is_ok()),
            scope.spawn(|| wait(client.put(leased_put("y", 0))).is_ok()),
            scope.spawn(|| wait(client.watch("z").map(|_| true))),
        ];
        // Each task of the member reads the store within three seconds.
        let end = node.ticks() + 3000 / u64::try_from(node.config().tick.as_millis()).unwrap();
        while node.ticks() < end {
            assert_eq!(renew(&client, &[1]).unwrap(), [(1, 6000)]);
        }
        drop(held);
        assert!(calls.into_iter().all(|call| call.join().unwrap()));
    });
    for _ in 0..2 {
        until_true("a watch is created", || wait(watch.message()).unwrap().unwrap().created);
    }
}

#[test]
fn a_renewal_counts_although_an_earlier_answer_of_its_stream_waits() {
    let (cluster, at_leader) = start_quietly();
    let (at_follower, node) = (serve(&cluster[2], LONG), cluster[1].node());
    let (store, term) = (node.machine().store(), node.status().term);
    let end_of = |id| store.lease_time(term, id, || Duration::ZERO).unwrap().1;
    // The older leases may have extra time from the election, which hides a renewal.
    for id in [5, 6] {
        propose(&cluster[1], &Operation::LeaseGrant(LeaseGrantRequest { id, ttl: 9000 }));
    }
    for (client, new) in [(at_leader, 3), (at_follower, 4)] {
        let (sender, mut ids) = unbounded_channel();
        let requests = stream::poll_fn(move |context| ids.poll_recv(context));
        let requests = requests.map(|id| LeaseKeepAliveRequest { id });
        let mut responses = thread::scope(|scope| {
            let held = hold_up(scope, store, &cluster);
            propose(&cluster[2], &Operation::LeaseGrant(LeaseGrantRequest { id: new, ttl: 8000 }));
            sender.send(new).unwrap();
            let responses = scope.spawn(|| wait(client.try_open("Lease/LeaseKeepAlive", requests)));
            // The lease 5 may share the batch that waits. The lease 6 comes later for certain.
            for id in [5, 6] {
                let before = end_of(id);
                sender.send(id).unwrap();
                until_true("the lease lives longer", || end_of(id) > before);
            }
            drop(held);
            responses.join().unwrap().unwrap()
        });
        for expected in [(new, 8000), (5, 9000), (6, 9000)] {
            let renewed: LeaseKeepAliveResponse = wait(responses.message()).unwrap().unwrap();
            assert_eq!((renewed.id, renewed.ttl), expected);
        }
    }
}

#[test]
fn forwarded_requests_stop_neither_raft_nor_renewals() {
    let (cluster, _client) = start_quietly();
    let node = cluster[1].node();
    let tick = || {
        let before = node.ticks();
        until_true("raft ticks", || node.ticks() > before + 2);
    };
    commit_now(&cluster[1]);
    thread::scope(|scope| {
        let _locked = lock(scope, node.machine().store());
        // New readers wait behind a writer.
        scope.spawn(|| node.machine().store().wake_watches());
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
