//! A member must recover each kind of state from its log, from its database, and from a leader's snapshot.

use super::calls::*;
use super::{assert_of_runs, clients, roles, run_seeds};
use crate::clients::maintenance::compact_at;
use crate::clients::users::add_user;
use crate::cluster::events::SENDING;
use crate::cluster::{Client, Cluster, Host, ROOT, http, peer_url, retry_within, within};
use crate::machine::counts::Counted;
use crate::machine::drive::Area;
use crate::machine::{ms, network};
use crate::plan::{Kind, Plan};
use crate::scenario::ending::stop_and_compare;
use crate::scenario::operator::{await_health, await_service, list, move_leader, stop_all};
use crate::scenario::outages::{crash_at, split};
use crate::scenario::{with_cluster, with_judges};
use crate::timeline::Counts;
use raftwire_etcd::messages::*;
use tokio::time::sleep;

/// The source from which a member must restore its state.
#[derive(Clone, Copy)]
enum Source {
    Log,
    Database,
    CleanStop,
    Snapshot,
    SnapshotOnDisk,
}

const SOURCES: [Source; 5] =
    [Source::Log, Source::Database, Source::CleanStop, Source::Snapshot, Source::SnapshotOnDisk];
const MANY_SNAPSHOTS: &str = "--snapshot-count=10 --snapshot-catchup-entries=5";
const SEEDS: u64 = SOURCES.len() as u64;

fn run(flags: &'static str, script: impl AsyncFnOnce(&'static Cluster, Source) + Send + 'static) {
    run_seeds(SEEDS, move |case| {
        let source = SOURCES[(case.seed % SEEDS) as usize];
        let plan = Plan::quiet(3).with_flags(flags).with_flags(match source {
            Source::Log | Source::CleanStop => "",
            Source::Database => "--backend-batch-interval=100ms",
            Source::Snapshot | Source::SnapshotOnDisk => MANY_SNAPSHOTS,
        });
        with_cluster(plan, async |cluster| {
            script(cluster, source).await;
            stop_and_compare(cluster).await;
        });
    });
}

/// Cuts a follower off during a change. Returns its host as soon as the leader begins to send it a snapshot.
async fn fall_behind(
    cluster: &'static Cluster,
    change: impl AsyncFnOnce(&mut Client),
) -> &'static Host {
    let (leader, followers) = roles(cluster);
    let (behind, others) = (followers[0], [leader.number, followers[1].number]);
    split(&[behind.number], &others, async {
        change(&mut Client::at(cluster, leader.number)).await;
        // A new leader keeps no entries for a member that has never answered it.
        move_leader(cluster, others[1]).await.unwrap();
        for _ in 0..30 {
            await_service(cluster, leader).await;
            sleep(ms(100)).await;
        }
        network::with(|it| it.reset_with(behind.number, &others));
    })
    .await;
    within(ms(10_000), "for a snapshot", SENDING.notified()).await;
    behind
}

impl Source {
    /// Runs `change`, and forces members to restore their state from this source. A restored member then becomes leader.
    async fn recover(self, cluster: &'static Cluster, change: impl AsyncFnOnce(&mut Client)) {
        let next_leader = if matches!(self, Self::Snapshot | Self::SnapshotOnDisk) {
            let behind = fall_behind(cluster, change).await;
            await_health(cluster).await;
            behind
        } else {
            change(&mut Client::at_any(cluster)).await;
            cluster.any_host()
        };
        match self {
            Self::Log | Self::SnapshotOnDisk => {
                cluster.hosts().into_iter().for_each(Host::lose_power)
            }
            Self::Database => {
                sleep(ms(1000)).await;
                cluster.hosts().into_iter().for_each(Host::lose_power);
            }
            Self::CleanStop => stop_all(cluster).await,
            Self::Snapshot => {}
        }
        await_health(cluster).await;
        let lead = async || move_leader(cluster, next_leader.number).await;
        retry_within(ms(10_000), "to move the leader", lead).await;
        await_health(cluster).await;
    }
}

#[test]
#[ignore = "it is slow without optimisation"]
fn alarms_and_compactions_are_recovered() {
    run("", async |cluster, source| {
        let [one, two] =
            [1, 2].map(|member_id| AlarmMember { member_id, alarm: AlarmType::NoSpace.into() });
        let raise = async |client: &mut Client| {
            put(client, "key", 0).await.unwrap();
            // Delete the only key, so that the member must restore its revision without any live key.
            delete(client, "key".into()).await;
            // To test log replay, avoid a physical compaction, because that would commit the database.
            compact_at(client, 3, !matches!(source, Source::Log)).await.unwrap();
            alarm(client, AlarmAction::Activate, one).await;
            alarm(client, AlarmAction::Activate, two).await;
            alarm(client, AlarmAction::Deactivate, one).await;
        };
        source.recover(cluster, raise).await;
        for client in &mut clients(cluster) {
            assert_eq!(alarms(client).await, [two]);
            assert_refused(write(client).await, "space exceeded");
            assert!(is_compacted(client, 2).await && !is_compacted(client, 3).await);
            assert_refused(compact_at(client, 3, false).await, "has been compacted");
            assert_refused(compact_at(client, 4, false).await, "future revision");
        }
        source
            .recover(cluster, async |it| drop(alarm(it, AlarmAction::Deactivate, two).await))
            .await;
        for client in &mut clients(cluster) {
            assert_eq!(alarms(client).await, []);
            write(client).await.unwrap();
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn leases_and_their_keys_are_recovered() {
    run("", async |cluster, source| {
        let create = async |client: &mut Client| {
            for id in 1..=3 {
                grant(client, id, 100 * id).await;
            }
            for (key, id) in [("kept", 1), ("moved", 1), ("freed", 1), ("revoked", 2)] {
                put(client, key, id).await.unwrap();
            }
        };
        source.recover(cluster, create).await;
        let change = async |client: &mut Client| {
            for id in [2, 3] {
                revoke(client, id).await;
            }
            grant(client, 2, 15).await;
            put(client, "moved", 2).await.unwrap();
            put(client, "freed", 0).await.unwrap();
        };
        source.recover(cluster, change).await;
        for client in &mut clients(cluster) {
            let listed: LeaseLeasesResponse = client.call("Lease/LeaseLeases", &()).await.unwrap();
            assert_eq!(listed.leases.len(), 2, "{listed:?}");
            for (id, ttl, key) in [(1, 100, "kept"), (2, 15, "moved")] {
                let found = lease(client, id).await;
                assert!(
                    found.granted_ttl == ttl && found.keys == [key] && found.ttl.abs_diff(ttl) < 3,
                    "{found:?}"
                );
            }
            assert_refused(put(client, "late", 3).await, "lease not found");
            must_fail(client, "Lease/LeaseGrant", LeaseGrantRequest { id: 1, ttl: 5 }, "exists")
                .await;
        }
        revoke(&mut Client::new(cluster), 1).await;
        // A new leader adds one election timeout to the 15 s of the second lease.
        sleep(ms(17_000)).await;
        for client in &mut clients(cluster) {
            assert!(exists(client, "freed").await);
            assert_eq!(client.read("a", "z").await.unwrap().count, 1);
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn users_and_the_switch_of_the_authentication_are_recovered() {
    run("", async |cluster, source| {
        let enable = async |client: &mut Client| {
            for name in [ROOT, "old"] {
                add_user(client, name).await.unwrap();
            }
            must_succeed(client, "Auth/AuthEnable", ()).await;
            cluster.needs_login.set(true);
        };
        source.recover(cluster, enable).await;
        for client in &mut clients(cluster) {
            write(client).await.unwrap();
            client.connection.as_mut().unwrap().token = None;
            assert_refused(client.read("none", "").await, "user name is empty");
        }
        let disable = async |client: &mut Client| {
            delete_user(client, "old").await;
            must_succeed(client, "Auth/AuthDisable", ()).await;
            cluster.needs_login.set(false);
        };
        source.recover(cluster, disable).await;
        for client in &mut clients(cluster) {
            let AuthUserListResponse { users, .. } =
                client.call("Auth/UserList", &()).await.unwrap();
            let AuthRoleListResponse { roles, .. } =
                client.call("Auth/RoleList", &()).await.unwrap();
            let AuthStatusResponse { auth_revision, .. } =
                client.call("Auth/AuthStatus", &()).await.unwrap();
            assert_eq!([users, roles], [[ROOT]; 2]);
            assert_eq!(
                auth_revision, 10,
                "it begins at 1, and each change but `AuthEnable` adds 1"
            );
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_learner_its_new_address_and_its_removal_are_recovered() {
    run("--strict-reconfig-check=false", async |cluster, source| {
        let mut id = 0;
        let add = async |client: &mut Client| {
            id = add_member(client, 8, true).await.unwrap().id;
            let update = MemberUpdateRequest { id, peer_urls: vec![peer_url(9)] };
            must_succeed(client, "Cluster/MemberUpdate", update).await;
        };
        source.recover(cluster, add).await;
        for client in &mut clients(cluster) {
            let added =
                list(client, true).await.unwrap().into_iter().find(|it| it.id == id).unwrap();
            assert!(added.is_learner && added.peer_urls == [peer_url(9)], "{added:?}");
        }
        source
            .recover(cluster, async |it| {
                must_succeed(it, "Cluster/MemberRemove", MemberIdRequest { id }).await
            })
            .await;
        for client in &mut clients(cluster) {
            assert_eq!(list(client, true).await.unwrap().len(), 3);
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_key_of_v2_is_recovered_and_expires() {
    run("--enable-v2", async |cluster, source| {
        let ask = async |client: &Client, method: &str, query: &str, expected: &str| {
            let path = format!("/v2/keys/key?{query}");
            let response = http::exchange(client.host.unwrap(), method, &path).await.unwrap();
            assert!(response.contains(expected), "{response}");
        };
        source
            .recover(cluster, async |it| ask(it, "PUT", "value=alive&ttl=20", "alive").await)
            .await;
        for (seconds, expected) in [(0, "alive"), (22, "Key not found")] {
            sleep(ms(1000 * seconds)).await;
            for client in &clients(cluster) {
                ask(client, "GET", "quorum=true", expected).await;
            }
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_member_may_crash_at_each_step_of_installing_a_snapshot() {
    /// An upper bound for the directory operations (create, rename, remove, sync) that install a snapshot.
    const STEPS: u64 = 12;
    let runs = run_seeds(2 * STEPS, |case| {
        with_judges(Plan::quiet(3).with_flags(MANY_SNAPSHOTS), async |cluster| {
            let behind = fall_behind(cluster, async |client| write(client).await.unwrap()).await;
            let (step, keeps_power) = (case.seed / 2 % STEPS, case.seed % 2 == 0);
            crash_at(behind, (Area::Names, step.try_into().unwrap()), keeps_power, ms(100)).await;
        });
    });
    let has_crashed = |counts: &Counts| counts.contains_key(Kind::CrashAt(Area::Names, 0).name());
    assert_of_runs(has_crashed(&runs[0]), "no crash has happened");
    assert_of_runs(!runs.iter().all(has_crashed), "raise STEPS");
}
