//! Tests the expiry times of leases, and the order in which candidates win an election.

use super::calls::*;
use super::failover::under_load;
use super::{roles, run_on_three, run_seeds};
use crate::cluster::{Client, Host, until, within};
use crate::machine::drive::Area;
use crate::machine::scheduler::now;
use crate::machine::{ms, network, up_to};
use crate::plan::Plan;
use crate::scenario::operator::{await_health, move_leader, stop_all};
use crate::scenario::outages::hang;
use crate::scenario::with_cluster;
use futures_util::future::join_all;
use prost::Message;
use raftwire_etcd::messages::*;
use raftwire_mvcc::KeyValue;
use std::assert_matches;
use tokio::task::spawn_local;
use tokio::time::sleep;

#[test]
#[ignore = "it is slow without optimisation"]
fn each_of_many_leases_ends_within_a_second_of_its_time() {
    run_on_three(2, "", async |cluster, _| {
        // The calls do not ask for keys. So they need no extra threads, although many run at the same time.
        let time_left = async |client: &mut Client, id| {
            let request = LeaseTimeToLiveRequest { id, keys: false };
            client
                .call::<LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", &request)
                .await
                .unwrap()
                .ttl
        };
        let live = async |id: i64| {
            let (client, key) = (&mut Client::new(cluster), id.to_string());
            if id % 3 == 0 {
                // Reuse the id of a revoked lease. The new lease must not inherit its expiry time.
                grant(client, id, 2).await;
                revoke(client, id).await;
            }
            grant(client, id, 4).await;
            put(client, &key, id).await.unwrap();
            if id % 4 == 0 {
                sleep(up_to(ms(3000))).await;
                assert_eq!(renew(client, id).await.unwrap(), 4);
            }
            sleep(ms(2500)).await;
            assert_eq!(time_left(client, id).await, 1);
            sleep(ms(1000)).await;
            assert!(exists(client, &key).await, "lease {id} has ended too early");
            sleep(ms(1500)).await;
            assert!(!exists(client, &key).await, "lease {id} ends too late");
            assert_eq!((renew(client, id).await.unwrap(), time_left(client, id).await), (0, -1));
        };
        // Add a long lease, which must not delay the short ones. Renewing it waits until the leader has started lease timers.
        grant(&mut Client::new(cluster), 1000, 600).await;
        renew(&mut Client::new(cluster), 1000).await.unwrap();
        // Use more leases than the 100 that the leader revokes in one batch.
        join_all((1..250).map(live)).await;
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn the_end_of_a_lease_waits_for_one_commit_and_no_read() {
    run_on_three(4, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let client = &mut Client::at(cluster, leader.number);
        for host in &followers {
            network::with(|it| it.distances.insert(host.number, ms(500)));
        }
        sleep(ms(2000)).await;
        let begin = now();
        grant(client, 1, 4).await;
        let commit = now() - begin;
        assert!(commit >= ms(500), "{commit:?}");
        assert_eq!(renew(client, 1).await.unwrap(), 4);
        sleep(ms(4000) + commit + ms(250)).await;
        assert_eq!(lease(client, 1).await.ttl, -1);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn an_expiry_that_waits_for_the_log_spares_the_next_lease_with_its_id() {
    run_seeds(2, |_| {
        with_cluster(Plan::quiet(1), async |cluster| {
            let [client, writer] =
                &mut [(); 2].map(|()| Client { patience: ms(8000), ..Client::new(cluster) });
            grant(client, 7, 2).await;
            assert_eq!(renew(client, 7).await.unwrap(), 2);
            sleep(ms(1500)).await;
            // The store reports an expired lease again after 3 s.
            hang(roles(cluster).0, Area::Log, ms(5000));
            let reuse = async {
                sleep(ms(1500)).await;
                grant(client, 7, 60).await;
            };
            tokio::join!(reuse, write(writer)).1.unwrap();
            sleep(ms(1000)).await;
            assert_eq!(renew(client, 7).await.unwrap(), 60);
        });
    });
}

/// Grants the leases from 1 to `count`, each for 4 s.
async fn grant_many(client: &mut Client, count: i64) {
    let connection = client.connect().await.unwrap();
    let grant = async |id| {
        connection.call::<()>("Lease/LeaseGrant", &LeaseGrantRequest { id, ttl: 4 }).await.unwrap()
    };
    for first in (1..=count).step_by(500) {
        join_all((first..first + 500).map(grant)).await;
    }
}

#[test]
#[ignore = "it is slow without optimisation"]
fn revocations_delay_a_write_by_one_sync_at_most() {
    // Use large log segments and short thread pauses. Otherwise they would delay writes more than the revocations do.
    run_seeds(2, |_| {
        let mut plan = Plan { segment_bytes: 4 << 20, ..Plan::quiet(3) };
        plan.interruptions.time_max = ms(1) / 100;
        with_cluster(plan, async |cluster| {
            let client = &mut Client::at(cluster, roles(cluster).0.number);
            grant_many(client, 10_000).await;
            for host in cluster.hosts() {
                host.drive.0.with(|it| (it.sync_time, it.sync_delay) = (ms(0), ms(3)));
            }
            sleep(ms(2800)).await;
            let mut p95_of_writes = async || {
                let (end, mut times) = (now() + ms(900), Vec::new());
                while now() < end {
                    let begin = now();
                    write(client).await.unwrap();
                    times.push(now() - begin);
                    sleep(ms(3) + up_to(ms(6))).await;
                }
                times.sort_unstable();
                times[times.len() * 95 / 100]
            };
            let (calm, storm) = (p95_of_writes().await, p95_of_writes().await);
            // If the leader did not wait for an idle log, a write would take up to two syncs longer.
            assert!(storm < calm + ms(7) / 2, "{calm:?} before, {storm:?} in the storm");
            let left: LeaseLeasesResponse = client.call("Lease/LeaseLeases", &()).await.unwrap();
            assert_eq!(left.leases.len(), 0);
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_storm_of_expired_leases_ends_soon_and_spares_a_renewed_one() {
    const LEASES: i64 = 10_000;
    run_on_three(1, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let client = &mut Client::at(cluster, leader.number);
        grant_many(client, LEASES).await;
        sleep(ms(2500)).await;
        assert_eq!(renew(client, LEASES).await.unwrap(), 4);
        // At etcd's pace, the leases would need 10 s.
        let effect = Box::pin(under_load(cluster, &followers, sleep(ms(2000)))).await;
        assert!(effect.new_terms == 0 && effect.slowest_request < ms(100), "{effect:?}");
        let left: LeaseLeasesResponse = client.call("Lease/LeaseLeases", &()).await.unwrap();
        assert_eq!((left.leases.len(), left.leases[0].id), (1, LEASES));
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_forwarded_renewal_does_not_wait_for_a_sync_of_the_leaders_log() {
    run_on_three(4, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let [writer, renewer] =
            &mut [leader, followers[0]].map(|it| Client::at(cluster, it.number));
        grant(writer, 1, 3).await;
        renew(renewer, 1).await.unwrap();
        // Meanwhile the follower sends the leader requests of other kinds.
        sleep(ms(2500)).await;
        hang(leader, Area::Log, ms(800));
        let renewals = async {
            for _ in 0..5 {
                sleep(ms(100)).await;
                assert_eq!(within(ms(100), "to renew", renew(renewer, 1)).await.unwrap(), 3);
            }
        };
        tokio::join!(renewals, write(writer)).1.unwrap();
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_lease_survives_a_leader_whose_log_hangs() {
    run_on_three(4, "", async |cluster, _| {
        let (leader, followers) = roles(cluster);
        let [old, other] = &mut [leader, followers[0]].map(|it| Client::at(cluster, it.number));
        grant(old, 1, 3).await;
        put(old, "leased", 1).await.unwrap();
        let mut watch = old.connect().await.unwrap().requiring_leader().watch_key("leased").await;
        hang(leader, Area::Log, ms(12_000));
        let keep_alive = async {
            for _ in 0..30 {
                assert_eq!(renew(other, 1).await.unwrap(), 3);
                sleep(ms(500)).await;
            }
        };
        tokio::join!(keep_alive, async {
            write(old).await.unwrap_err();
            let end = within(ms(5000), "to end the watch", watch.next::<()>()).await;
            assert_refused(end, "no leader");
            // By the clock of the old leader, the lease has then expired.
            sleep(ms(2000)).await;
            renew(old, 1).await.unwrap_err();
        });
        assert_eq!(renew(old, 1).await.unwrap(), 3);
        // Write first. If the old leader has wrongly proposed to revoke the lease, that entry is then applied too.
        write(old).await.unwrap();
        assert!(exists(old, "leased").await);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_checkpoint_survives_a_change_of_the_leader_unless_the_lease_was_renewed() {
    run_on_three(3, "--feature-gates=LeaseCheckpoint=true", async |cluster, seed| {
        let client = &mut Client::new(cluster);
        for id in [1, 2] {
            grant(client, id, 1000).await;
        }
        // The first checkpoint is due after 300 s. It is in the database 10 s later.
        sleep(ms(315_000)).await;
        renew(client, 2).await.unwrap();
        match seed % 3 {
            0 => move_leader(cluster, roles(cluster).1[0].number).await.unwrap(),
            1 => stop_all(cluster).await,
            _ => cluster.hosts().into_iter().for_each(Host::lose_power),
        }
        await_health(cluster).await;
        let client = &mut Client::new(cluster);
        let left = [lease(client, 1).await.ttl, lease(client, 2).await.ttl];
        assert_matches!(left, [690..710, 995..1005]);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn an_election_passes_over_candidates_that_have_left() {
    run_on_three(6, "", async |cluster, _| {
        let (client, mut calls) = (&mut Client::new(cluster), Vec::new());
        let connection = client.connect().await.unwrap();
        let queue_has = async |count| {
            let has_count =
                async || Client::new(cluster).read("e/", "e0").await.unwrap().count == count;
            until(ms(1000), "for the queue to change", has_count).await;
        };
        // A candidate's key contains its lease id. Descending ids check that the queue is ordered by age, not by key.
        for lease in (1..=5).rev() {
            grant(client, lease, 60).await;
            let request =
                CampaignRequest { name: "e".into(), lease, value: lease.to_string().into() };
            calls.push(spawn_local(async move {
                let mut client = Client { patience: ms(10_000), ..Client::new(cluster) };
                let won = client.call("v3electionpb.Election/Campaign", &request).await;
                won.map(|it: CampaignResponse| it.leader)
            }));
            queue_has(6 - lease).await;
        }
        let request = LeaderRequest { name: "e".into() };
        let mut leaders =
            connection.stream("v3electionpb.Election/Observe", &request).await.unwrap();
        let mut observed = async || {
            let next = within(ms(500), "to observe", leaders.next::<LeaderResponse>()).await;
            KeyValue::decode(next.unwrap().unwrap().kv).unwrap().value
        };
        assert_eq!(observed().await, "5");

        let [first, canceled, expired, second, third] = calls.try_into().unwrap();
        canceled.abort();
        revoke(client, 3).await;
        queue_has(3).await;
        let leader = first.await.unwrap().unwrap();
        let proclaim = ProclaimRequest { leader: leader.clone(), value: "new".into() };
        must_succeed(client, "v3electionpb.Election/Proclaim", proclaim).await;
        assert_eq!(observed().await, "new");
        move_leader(cluster, roles(cluster).1[0].number).await.unwrap();
        assert!(!second.is_finished());

        must_succeed(client, "v3electionpb.Election/Resign", ResignRequest { leader }).await;
        second.await.unwrap().unwrap();
        assert_refused(expired.await.unwrap(), "not leader");
        assert!(observed().await == "2" && !third.is_finished());
        revoke(client, 2).await;
        third.await.unwrap().unwrap();
        assert_eq!(observed().await, "1");
    });
}
