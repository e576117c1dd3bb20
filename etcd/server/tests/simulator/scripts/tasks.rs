//! Tasks of a member that take too long for a random run, or that need an operator.

use super::{roles, run_seeds, status, write};
use crate::cluster::{Client, Cluster, Host, retry, within};
use crate::machine::{ms, up_to};
use crate::plan::{Mix, Plan};
use crate::scenario::ending::start_alone;
use crate::scenario::operator::await_health;
use crate::scenario::outages::keep_down;
use crate::scenario::{with_cluster, with_judges};
use raftwire_etcd::messages::{
    DowngradeAction, DowngradeRequest, LeaseGrantRequest, LeaseKeepAliveRequest,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use tokio::time::sleep;

async fn seconds_left(cluster: &'static Cluster, id: i64) -> i64 {
    let request = LeaseTimeToLiveRequest { id, keys: false };
    let lease: LeaseTimeToLiveResponse =
        Client::new(cluster).call("Lease/LeaseTimeToLive", &request).await.unwrap();
    lease.ttl
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_checkpoint_of_a_lease_survives_a_loss_of_power_unless_the_lease_was_renewed() {
    run_seeds(2, |_| {
        with_cluster(
            Plan::quiet(3).with_flags("--feature-gates=LeaseCheckpoint=true"),
            async |cluster| {
                let mut client = Client::new(cluster);
                for id in [1, 2] {
                    client
                        .command("Lease/LeaseGrant", &LeaseGrantRequest { id, ttl: 1000 })
                        .await
                        .unwrap();
                }
                // The first checkpoint is due after 300 s.
                sleep(ms(310_000)).await;
                client
                    .command("Lease/LeaseKeepAlive", &LeaseKeepAliveRequest { id: 2 })
                    .await
                    .unwrap();
                cluster.hosts().into_iter().for_each(Host::lose_power);
                await_health(cluster).await;
                let left = [seconds_left(cluster, 1).await, seconds_left(cluster, 2).await];
                assert!(matches!(left, [690..710, 995..1005]), "{left:?}");
            },
        );
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_downgrade_ends_although_its_leader_loses_power() {
    run_seeds(4, |_| {
        let clients = Mix { keys: 2, watches: 1, leases: 1, ..Mix::default() };
        with_judges(Plan { clients, ..Plan::quiet(3) }, async |cluster| {
            for version in ["3.6.0", "3.5.0"] {
                let request = DowngradeRequest {
                    action: DowngradeAction::Enable.into(),
                    version: version.into(),
                };
                // The cluster refuses until it has a version, and the last downgrade has ended.
                let enable = async || {
                    Client::new(cluster).command("Maintenance/Downgrade", &request).await.ok()
                };
                within(ms(20_000), "to begin a downgrade", retry(enable)).await;
                sleep(up_to(ms(1000))).await;
                keep_down(roles(cluster).0, Host::lose_power, ms(500)).await;
                await_health(cluster).await;
                for host in cluster.hosts() {
                    let is_ready = async || {
                        (status(cluster, host).await.storage_version == version).then_some(())
                    };
                    within(ms(20_000), "to lower the storage version", retry(is_ready)).await;
                }
            }
            // Within 5 s, the leader writes a log entry that ends the downgrade. All members must apply it before they stop.
            sleep(ms(6000)).await;
        });
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_forced_start_keeps_a_write_from_half_a_second_before_a_loss_of_power() {
    run_seeds(10, |_| {
        with_cluster(Plan::quiet(3), async |cluster| {
            // Wait for the first database commit. The next write is then only in the raft log, which this test checks.
            sleep(ms(1000) + up_to(ms(1000))).await;
            write(&mut Client::new(cluster)).await.unwrap();
            sleep(ms(500)).await;
            cluster.hosts().into_iter().for_each(Host::lose_power);
            let (survivor, mut others) = (cluster.any_host(), cluster.hosts());
            others.retain(|host| host.number != survivor.number);
            let _held: Vec<_> = others.into_iter().map(Host::hold).collect();
            start_alone(cluster, survivor, survivor.drive.disk()).await;
        });
    });
}
