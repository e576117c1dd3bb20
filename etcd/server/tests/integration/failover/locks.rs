//! A leader of etcd loses its peers, and still renews a lease. The key of that lease must not get a second owner.

#![allow(clippy::disallowed_methods, reason = "the test compares the times of two clients")]

use raftwire_etcd::messages::LeaseGrantRequest;
use raftwire_memberkit::{Cluster, Program, leased_put, tests_with_etcd, until, wait};
use std::thread;
use std::time::{Duration, Instant};
use tokio::time::timeout;

const LEASE: i64 = 7;
const TTL: Duration = Duration::from_secs(4);

fn lock_has_one_owner(release: &'static str) {
    // On a busy machine etcd misses ticks, and leads for longer. Long timeouts leave room for that.
    let cluster =
        Cluster::linked(3, "http", &["--heartbeat-interval=250", "--election-timeout=2500"]);
    let cluster = cluster.run([Program::Etcd(release), Program::Raftwire, Program::Raftwire]);
    cluster.lead(1);
    let grant = LeaseGrantRequest { id: LEASE, ttl: TTL.as_secs().cast_signed() };
    cluster[1].call::<()>("Lease/LeaseGrant", grant).unwrap();
    cluster[1].ask::<()>("KV/Put", &leased_put("lock", LEASE));
    let (owner, rival) = (cluster[1].client(), cluster[2].client());
    wait(owner.renew(LEASE)).unwrap();

    let cut = Instant::now();
    cluster.links().isolate(1, [2, 3]);
    let (promised, taken) = thread::scope(|scope| {
        let taken = scope.spawn(|| {
            until("the lock is free", || {
                let found = wait(rival.range("lock", false)).ok()?;
                found.kvs.is_empty().then(Instant::now)
            })
        });
        let mut promised = cut;
        until("etcd steps down", || {
            let asked = Instant::now();
            let Ok(Ok(1..)) = wait(async { timeout(TTL, owner.renew(LEASE)).await }) else {
                return Some(());
            };
            promised = asked + TTL;
            None
        });
        (promised, taken.join().unwrap())
    });
    assert!(promised > cut + TTL, "etcd has renewed nothing after the cut");
    assert!(taken >= promised, "the lock had two owners for {:?}", promised - taken);
}

tests_with_etcd! {
    a_lock_has_one_owner_beside_etcd_3_4: lock_has_one_owner("3.4");
    a_lock_has_one_owner_beside_etcd_3_5: lock_has_one_owner("3.5");
    a_lock_has_one_owner_beside_etcd_3_6: lock_has_one_owner("3.6");
    a_lock_has_one_owner_beside_etcd_3_7: lock_has_one_owner("3.7");
}
