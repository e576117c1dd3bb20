//! A leader of etcd loses its peers, and still renews a lease. The key of that lease must not get a second owner.

#![allow(clippy::disallowed_methods, reason = "the test compares the times of two clients")]

use crate::support::links::Links;
use crate::support::process::wait;
use crate::support::site::{Program, Site, lead};
use crate::support::until;
use raftwire_etcd::messages::LeaseGrantRequest;
use raftwire_mvcc::messages::PutRequest;
use std::thread;
use std::time::{Duration, Instant};
use tokio::time::timeout;

const LEASE: i64 = 7;
const TTL: Duration = Duration::from_secs(4);

/// Starts three members behind proxies. The first one runs etcd, and leads.
fn start(release: &'static str, links: &mut Links) -> [Site; 3] {
    let mut sites = ["m1", "m2", "m3"].map(Site::new);
    let urls = [1, 2, 3].map(|number| links.url(number));
    let [first, second, third] = &urls;
    for ((number, site), url) in (1..).zip(&mut sites).zip(&urls) {
        links.reach(number, site.peer_address.parse().unwrap());
        site.flags.extend([
            format!("--initial-cluster=m1={first},m2={second},m3={third}"),
            format!("--initial-advertise-peer-urls={url}"),
            // On a busy machine etcd misses ticks, and leads for longer. Long timeouts leave room for that.
            "--heartbeat-interval=250".into(),
            "--election-timeout=2500".into(),
        ]);
        site.start(if number == 1 { Program::Etcd(release) } else { Program::Raftwire });
    }
    lead(&sites, 0);
    sites
}

fn lock_has_one_owner(release: &'static str) {
    let mut links = Links::new();
    let sites = start(release, &mut links);
    let grant = LeaseGrantRequest { id: LEASE, ttl: TTL.as_secs().cast_signed() };
    sites[0].call::<()>("Lease/LeaseGrant", grant).unwrap();
    sites[0].ask::<()>(
        "KV/Put",
        &PutRequest { key: "lock".into(), lease: LEASE, ..Default::default() },
    );
    let (owner, rival) = (sites[0].client(), sites[1].client());
    let ids = sites.each_ref().map(Site::id);
    wait(owner.renew(LEASE)).unwrap();

    let cut = Instant::now();
    // A proxy knows its own member by the number, and the dialing member by the id.
    links.isolate(1, ids);
    links.isolate(ids[0], [2, 3]);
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

#[test]
#[ignore = "needs etcd"]
fn a_lock_has_one_owner_beside_etcd_3_4() {
    lock_has_one_owner("3.4");
}

#[test]
#[ignore = "needs etcd"]
fn a_lock_has_one_owner_beside_etcd_3_5() {
    lock_has_one_owner("3.5");
}

#[test]
#[ignore = "needs etcd"]
fn a_lock_has_one_owner_beside_etcd_3_6() {
    lock_has_one_owner("3.6");
}

#[test]
#[ignore = "needs etcd"]
fn a_lock_has_one_owner_beside_etcd_3_7() {
    lock_has_one_owner("3.7");
}
