//! Tests that reset connections break no lease, and cause no election.

use super::calls::{exists, grant, put, status};
use super::failover::SEEDS;
use super::{assert_of_runs, roles, run_seeds};
use crate::clients::leases::{self, renew};
use crate::cluster::{Client, Cluster, Host, until};
use crate::machine::counts::Counted;
use crate::machine::scheduler::now;
use crate::machine::{ms, one_of, up_to};
use crate::plan::Plan;
use crate::reach::Seen;
use crate::scenario::operator::move_leader;
use crate::scenario::outages::{reject, restart_proxies, split};
use crate::scenario::with_cluster;
use std::time::Duration;
use tokio::time::sleep;

/// Pairs of a heartbeat interval and an election timeout, in milliseconds.
const TIMEOUTS: [(u64, u64); 4] = [(100, 1000), (500, 5000), (200, 1000), (100, 3000)];

fn timeouts(seed: u64) -> (u64, u64) {
    TIMEOUTS[usize::try_from(seed).unwrap() % TIMEOUTS.len()]
}

fn numbers(hosts: &[&Host]) -> Vec<u8> {
    hosts.iter().map(|host| host.number).collect()
}

async fn term(cluster: &'static Cluster) -> u64 {
    status(cluster, roles(cluster).0).await.raft_term
}

/// Cuts the leader on host 1 off, and renews a lease there for as long as that succeeds. The lease must live as promised.
async fn outlive_leader(cluster: &'static Cluster, election: Duration) {
    if roles(cluster).0.number != 1 {
        move_leader(cluster, 1).await.unwrap();
    }
    let others = numbers(&roles(cluster).1);
    let (old, other) = (&mut Client::at(cluster, 1), &mut Client::at(cluster, others[0]));
    // A member that was cut off first asks for votes as soon as another one may grant them.
    let early = &others[1..fastrand::usize(1..=others.len() / 2 + 1)];
    let lose_others = async {
        sleep(2 * election + up_to(election)).await;
        let ttl = Duration::from_secs(3 * election.as_secs());
        let (asked, seconds) = (now(), ttl.as_secs().cast_signed());
        grant(old, 1, seconds).await;
        cluster.ledger().leases.promise(1, asked, seconds);
        put(old, "lock", 1).await.unwrap();
        let own = async {
            loop {
                let asked = now();
                let Ok(promised @ 1..) = renew(old, 1, ttl).await else { return };
                cluster.ledger().leases.promise(1, asked, promised);
                sleep(ms(10)).await;
            }
        };
        let take_over = async {
            // A renewal at the new leader must not take away the time that covers later renewals at the old one.
            if fastrand::bool() {
                until(10 * election, "for a new leader", async || roles(cluster).0.number != 1)
                    .await;
                let _ = renew(other, 1, ttl).await;
            }
            while !other.read("lock", "").await.is_ok_and(|it| it.count == 0) {
                sleep(ms(20)).await;
            }
            cluster.ledger().leases.saw_end(1, now());
        };
        let work = Box::pin(async { tokio::join!(own, take_over) });
        match fastrand::u8(..3) {
            0 => split(&[1], &others, work).await,
            _ => reject(1, &others, work).await,
        }
    };
    split(&[1], early, lose_others).await;
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_lease_lives_as_long_as_a_leader_of_etcd_has_promised() {
    let runs = run_seeds(4 * SEEDS, |case| {
        let timeouts = timeouts(case.seed);
        let plan = Plan { etcd_host: Some(1), ..Plan::quiet(one_of(&[3, 3, 5])) };
        with_cluster(plan.with_timeouts(timeouts), async |cluster| {
            outlive_leader(cluster, ms(timeouts.1)).await;
        });
    });
    let has_renewed = runs.iter().all(|it| it.contains_key(Seen::RenewalWithoutQuorum.name()));
    assert_of_runs(has_renewed, "a run has renewed no lease without a quorum");
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_stand_in_for_etcd_renews_no_lease_of_the_next_leader() {
    run_seeds(2, |_| {
        // Turn off `checks_quorum`, so that the old leader still acts as leader after it is cut off.
        let plan = Plan { etcd_host: Some(1), checks_quorum: false, ..Plan::quiet(3) };
        with_cluster(plan, async |cluster| {
            if roles(cluster).0.number != 1 {
                move_leader(cluster, 1).await.unwrap();
            }
            sleep(ms(1000)).await;
            let renew_new_lease = async {
                until(ms(10_000), "for a new leader", async || roles(cluster).0.number != 1).await;
                let new = &mut Client::at(cluster, roles(cluster).0.number);
                let (id, ttl) = leases::grant(new).await.unwrap();
                renew(&mut Client::at(cluster, 1), id, ttl).await.unwrap_err();
            };
            reject(1, &[2, 3], Box::pin(renew_new_lease)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_lease_lives_as_long_as_a_leader_of_raftwire_has_promised() {
    run_seeds(8, |case| {
        let timeouts = timeouts(case.seed);
        with_cluster(Plan::quiet(3).with_timeouts(timeouts), async |cluster| {
            outlive_leader(cluster, ms(timeouts.1)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn proxies_that_restart_cause_no_election() {
    run_seeds(2 * SEEDS, |case| {
        let plan = Plan { has_proxies: true, ..Plan::quiet(one_of(&[3, 3, 5])) };
        with_cluster(plan.with_timeouts(timeouts(case.seed)), async |cluster| {
            let before = term(cluster).await;
            for hosts in [vec![roles(cluster).0], cluster.hosts()] {
                for _ in 0..3 {
                    sleep(ms(1000) + up_to(ms(1000))).await;
                    restart_proxies(&numbers(&hosts), sleep(ms(400))).await;
                }
            }
            sleep(ms(2000)).await;
            assert_eq!(term(cluster).await, before);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_lease_ends_while_connections_are_reset_again_and_again() {
    run_seeds(3 * SEEDS, |case| {
        let timeouts = timeouts(case.seed % 2);
        with_cluster(Plan::quiet(one_of(&[3, 3, 5])).with_timeouts(timeouts), async |cluster| {
            let (client, before) = (&mut Client::new(cluster), term(cluster).await);
            grant(client, 1, 8).await;
            put(client, "leased", 1).await.unwrap();
            for round in 1..=6 {
                sleep(ms(2000) + up_to(ms(100))).await;
                let ((leader, followers), outage) = (roles(cluster), sleep(ms(400)));
                match case.seed % 3 {
                    0 => restart_proxies(&numbers(&cluster.hosts()), outage).await,
                    _ => reject(leader.number, &numbers(&followers), outage).await,
                }
                sleep(ms(2500)).await;
                assert!(round < 3 || !exists(client, "leased").await, "the lease does not end");
            }
            assert_eq!(term(cluster).await, before);
        });
    });
}
