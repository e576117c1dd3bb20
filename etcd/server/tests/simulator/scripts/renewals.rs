//! What a renewal promises, what it waits for, and that only a failed leader prolongs leases.

use super::calls::{exists, grant, lease, put, renew, revoke, write};
use super::{roles, run_on_three, run_seeds};
use crate::cluster::{Client, Cluster, Host, until, within};
use crate::machine::drive::Area;
use crate::machine::scheduler::now;
use crate::machine::{ms, network, up_to};
use crate::plan::Plan;
use crate::scenario::operator::{await_health, move_leader};
use crate::scenario::outages::{hang, reject, split};
use crate::scenario::with_cluster;
use raftwire_etcd::messages::{LeaseTimeToLiveRequest, LeaseTimeToLiveResponse};
use std::time::Duration;
use tokio::task::spawn_local;
use tokio::time::sleep;

fn delay_syncs(host: &Host, delay: Duration) {
    host.drive.0.with(|it| it.sync_delay = delay);
}

/// Begins a put every 100 ms, until the run ends.
fn keep_writing(cluster: &'static Cluster, host: &Host) {
    let client = Client::at(cluster, host.number);
    spawn_local(async move {
        loop {
            let mut client = client.clone();
            spawn_local(async move { write(&mut client).await });
            sleep(ms(100)).await;
        }
    });
}

/// Renews the lease 1 and asks for its time, and does the same for an unknown lease.
async fn ask_about_leases(client: &mut Client, limit: Duration) {
    for (id, ttl) in [(1, 60), (2, 0)] {
        assert_eq!(within(limit, "to renew", renew(client, id)).await.unwrap(), ttl);
        let request = LeaseTimeToLiveRequest { id, keys: false };
        let time = client.call::<LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", &request);
        assert_eq!(within(limit, "for the time", time).await.unwrap().granted_ttl, ttl);
    }
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_leader_whose_connections_are_reset_renews_no_revoked_lease() {
    run_on_three(4, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let [old, other] = &mut [leader, followers[0]].map(|it| Client::at(cluster, it.number));
        grant(old, 1, 60).await;
        sleep(ms(500) + up_to(ms(1000))).await;
        reject(leader.number, &[followers[0].number, followers[1].number], async {
            until(ms(3000), "for a leader", async || roles(cluster).0.number != leader.number)
                .await;
            revoke(other, 1).await;
            renew(old, 1).await.unwrap_err();
        })
        .await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_short_lease_lives_as_promised_although_the_members_have_other_minimums() {
    run_seeds(2, |case| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let leader = cluster.hosts()[0];
            leader.add_flag("--election-timeout=5000");
            leader.kill();
            await_health(cluster).await;
            move_leader(cluster, 1).await.unwrap();
            // The leader raises a lease to 8 s, and the followers to 2 s.
            let (granter, told) = if case.seed % 2 == 0 { (1, 8) } else { (2, 2) };
            let client = &mut Client::at(cluster, 2);
            grant(&mut Client::at(cluster, granter), 1, 1).await;
            put(client, "leased", 1).await.unwrap();
            let end = now() + ms(told * 1000);
            assert_eq!(renew(client, 1).await.unwrap().unsigned_abs(), told);
            move_leader(cluster, 2).await.unwrap();
            sleep(end - now() - ms(100)).await;
            assert!(exists(client, "leased").await);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_key_lives_as_promised_although_the_leader_has_longer_timeouts() {
    run_seeds(6, |case| {
        // In some runs, one follower acts like etcd, and does not report its election timeout.
        let plan = Plan { etcd_host: (case.seed % 3 == 2).then_some(3), ..Plan::quiet(3) };
        with_cluster(plan, async |cluster| {
            let leader = cluster.hosts()[0];
            leader.add_flag("--election-timeout=5000");
            leader.add_flag(
                ["", "--heartbeat-interval=500", ""][usize::try_from(case.seed % 3).unwrap()],
            );
            leader.kill();
            await_health(cluster).await;
            move_leader(cluster, 1).await.unwrap();
            let [old, other] = &mut [1, 2].map(|host| Client::at(cluster, host));
            grant(old, 1, 8).await;
            put(old, "leased", 1).await.unwrap();
            sleep(ms(1000)).await;
            let own = async {
                loop {
                    let asked = now();
                    let Ok(ttl @ 1..) = renew(old, 1).await else { return };
                    cluster.ledger().leases.promise(1, asked, ttl);
                    sleep(ms(50)).await;
                }
            };
            let take_over = async {
                while !other.read("leased", "").await.is_ok_and(|it| it.count == 0) {
                    sleep(ms(50)).await;
                }
                cluster.ledger().leases.saw_end(1, now());
            };
            let work = Box::pin(async { tokio::join!(own, take_over) });
            if case.seed % 2 == 0 {
                hang(leader, Area::Log, ms(30_000));
                keep_writing(cluster, leader);
                work.await;
            } else {
                split(&[1], &[2, 3], work).await;
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_leader_answers_about_leases_at_once_however_far_its_followers_are() {
    run_on_three(2, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let client = &mut Client::at(cluster, leader.number);
        grant(client, 1, 60).await;
        put(client, "leased", 1).await.unwrap();
        // With random delays, both followers could be silent for an election timeout. The leader would then have to wait.
        for distance in [130, 700, 1300, 1900, 2500] {
            for host in &followers {
                network::with(|it| it.distances.insert(host.number, ms(distance)));
            }
            for _ in 0..20 {
                ask_about_leases(client, ms(50)).await;
                assert_eq!(within(ms(50), "for the keys", lease(client, 1)).await.keys.len(), 1);
                sleep(ms(200)).await;
            }
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_leader_answers_about_leases_at_once_however_slowly_its_followers_sync() {
    run_on_three(1, "--heartbeat-interval=500 --election-timeout=5000", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let client = &mut Client::at(cluster, leader.number);
        grant(client, 1, 60).await;
        sleep(ms(1000)).await;
        followers.iter().for_each(|host| delay_syncs(host, ms(2000)));
        keep_writing(cluster, leader);
        for _ in 0..40 {
            ask_about_leases(client, ms(50)).await;
            sleep(ms(200)).await;
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn an_answer_about_a_lease_waits_for_no_whole_sync_of_the_leader() {
    run_seeds(4, |case| {
        // A new segment takes several syncs in a row, which would cause an election.
        with_cluster(Plan { segment_bytes: 4 << 20, ..Plan::quiet(3) }, async |cluster| {
            let (leader, followers) = roles(cluster);
            let host = if case.seed % 2 == 0 { leader } else { followers[0] };
            let (sync, limit) = if case.seed % 4 < 2 { (1300, 450) } else { (800, 50) };
            let client = &mut Client::at(cluster, host.number);
            grant(client, 1, 60).await;
            ask_about_leases(client, ms(500)).await;
            delay_syncs(leader, ms(sync));
            keep_writing(cluster, leader);
            for _ in 0..30 {
                ask_about_leases(client, ms(limit)).await;
                sleep(up_to(ms(600))).await;
            }
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_fault_that_the_leader_outlasts_prolongs_no_lease() {
    for fault in ["slow log", "hung database", "reset"] {
        run_on_three(1, "--backend-batch-interval=100ms", async move |cluster, _| {
            let (leader, followers) = roles(cluster);
            let client = &mut Client::at(cluster, followers[0].number);
            grant(client, 1, 10).await;
            let end = now() + ms(11_000);
            put(client, "leased", 1).await.unwrap();
            keep_writing(cluster, leader);
            sleep(ms(3000)).await;
            let others = [followers[0].number, followers[1].number];
            match fault {
                "slow log" => delay_syncs(leader, ms(80)),
                "hung database" => hang(leader, Area::State, ms(5000)),
                _ => reject(leader.number, &others, sleep(ms(400))).await,
            }
            sleep(end - now()).await;
            assert!(!exists(client, "leased").await, "the lease lives on after a {fault}");
        });
    }
}
