//! A leader revokes many expired leases only as fast as a member of etcd can follow.

#![allow(clippy::disallowed_methods, reason = "the test checks a lower bound for a time")]

use futures_util::future::join_all;
use raftwire_etcd::messages::LeaseLeasesResponse;
use raftwire_memberkit::Program::{Etcd, Raftwire};
use raftwire_memberkit::{Cluster, ETCD_TIMING, until_true, wait};
use rustix::process::Signal;
use std::time::{Duration, Instant};

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn the_leader_keeps_the_pace_of_etcd_and_waits_once_for_a_member_that_hangs() {
    let cluster = Cluster::mixed(&[Raftwire, Raftwire, Etcd("3.7")], "3.7", &ETCD_TIMING);
    cluster.lead(1);
    let (client, end) = (cluster[1].ready().client(), Instant::now() + Duration::from_secs(8));
    for first in (1..=4000).step_by(200) {
        let ttl = i64::try_from((end - Instant::now()).as_secs()).unwrap() + 1;
        wait(join_all((first..first + 200).map(async |id| client.grant(id, ttl).await.unwrap())));
    }
    let count = |at| cluster[at].ask::<LeaseLeasesResponse>("Lease/LeaseLeases", &()).leases.len();
    until_true("the first leases end", || count(1) < 4000);
    cluster[3].signal(Signal::STOP);
    until_true("all leases end", || count(1) == 0);
    // The leader needs 4 s to revoke the leases, and waits 5 s for the paused member.
    assert!(end.elapsed() > Duration::from_secs(7), "{:?}", end.elapsed());
    cluster[3].signal(Signal::CONT);
    for left in (0..4000).step_by(500).rev() {
        until_true("etcd catches up", || count(3) <= left);
    }
}
