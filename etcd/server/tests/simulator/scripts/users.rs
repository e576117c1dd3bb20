//! Tests when tokens become invalid, and the permission checks for watches, leases and maintenance calls.

use super::calls::*;
use super::{roles, run_seeds};
use crate::clients::keys::plain_put;
use crate::clients::users::{add_user, grant_permission};
use crate::cluster::events::installed_snapshots;
use crate::cluster::grpc::Responses;
use crate::cluster::{Client, ROOT};
use crate::machine::ms;
use crate::plan::Plan;
use crate::scenario::outages::{reject, split};
use crate::scenario::with_cluster;
use raftwire_etcd::messages::*;
use raftwire_mvcc::messages::WatchResponse;
use tokio::time::sleep;
use tonic::Status;

const USER: &str = "user";
const DENIED: &str = "permission denied";
const INVALID: &str = "invalid auth token";

/// Runs a script with the clients of root and of a user who may read and write only the key `own`.
fn run(flags: &'static str, script: impl AsyncFnOnce(&mut Client, &mut Client) + Send + 'static) {
    run_with(move |plan| plan.with_flags(flags), script);
}

fn run_with(
    change: impl FnOnce(Plan) -> Plan + Send + 'static,
    script: impl AsyncFnOnce(&mut Client, &mut Client) + Send + 'static,
) {
    run_seeds(2, move |_| {
        let plan = change(Plan { has_users: true, value_bytes_max: 500_000, ..Plan::quiet(3) });
        with_cluster(plan, async |cluster| {
            let [root, user] = &mut [(); 2].map(|()| Client::at_any(cluster));
            user.login = AuthenticateRequest { name: USER.into(), password: USER.into() };
            add_user(root, USER).await.unwrap();
            permit(root, "own", PermissionType::ReadWrite).await;
            put(user, "own", 0).await.unwrap();
            script(root, user).await;
        });
    });
}

async fn permit(root: &mut Client, key: &'static str, right: PermissionType) {
    grant_permission(root, USER, right, (key.into(), "".into())).await.unwrap();
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_token_lives_only_while_it_is_used() {
    run("--auth-token-ttl=5", async |_, user| {
        for _ in 0..3 {
            sleep(ms(4000)).await;
            user.read("own", "").await.unwrap();
        }
        sleep(ms(6000)).await;
        assert_refused(user.read("own", "").await, INVALID);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn an_old_token_stays_invalid_if_its_user_is_added_again_or_logins_are_enabled_again() {
    run("", async |root, user| {
        delete_user(root, USER).await;
        add_user(root, USER).await.unwrap();
        permit(root, "own", PermissionType::Read).await;
        assert_refused(user.read("own", "").await, INVALID);
        // After the error, the client logs in again.
        user.read("own", "").await.unwrap();

        must_succeed(root, "Auth/AuthDisable", ()).await;
        root.connection.as_mut().unwrap().token = None;
        must_succeed(root, "Auth/AuthEnable", ()).await;
        assert_refused(user.read("own", "").await, INVALID);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_user_cannot_reach_other_keys_through_a_lease_or_as_an_operator() {
    run("", async |root, user| {
        permit(root, "shown", PermissionType::Read).await;
        for (id, key) in [(1, "shown"), (2, "secret")] {
            grant(root, id, 600).await;
            put(root, "own", id).await.unwrap();
            put(root, key, id).await.unwrap();
            user.read("own", "").await.unwrap();
            assert_refused(put(user, "own", id).await, DENIED);
            assert_refused(renew(user, id).await, DENIED);
            must_fail(user, "Lease/LeaseRevoke", LeaseRevokeRequest { id }, DENIED).await;
        }
        assert_eq!(lease(user, 1).await.keys, ["shown"]);
        let secret = LeaseTimeToLiveRequest { id: 2, keys: true };
        must_fail(user, "Lease/LeaseTimeToLive", secret, DENIED).await;
        let promotion = AuthUserGrantRoleRequest { user: USER.into(), role: "root".into() };
        must_fail(user, "Auth/UserGrantRole", promotion, DENIED).await;
        for method in [
            "Auth/AuthDisable",
            "Auth/UserList",
            "Cluster/MemberRemove",
            "KV/Compact",
            "Lease/LeaseLeases",
            "Maintenance/Snapshot",
        ] {
            must_fail(user, method, (), DENIED).await;
        }
    });
}

/// Returns the revision of the next events.
async fn next_revision(watch: &mut Responses) -> Result<i64, Status> {
    let response: WatchResponse = watch.next().await?.unwrap();
    assert!(!response.events.is_empty(), "{response:?}");
    Ok(response.header.unwrap().revision)
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_watch_outlives_its_token_but_not_its_right_although_it_lags_and_the_right_returns() {
    run("--auth-token-ttl=5", async |root, user| {
        let mut watch = user.connect().await.unwrap().watch_key("own").await;
        sleep(ms(6000)).await;
        root.connection = None;
        permit(root, "other", PermissionType::Read).await;
        put(root, "own", 0).await.unwrap();
        next_revision(&mut watch).await.unwrap();

        // These puts fill the connection and the queue.
        for _ in 0..16 {
            must_succeed(root, "KV/Put", plain_put("own", vec![7; 500_000])).await;
        }
        let last = root.revision().await.unwrap();
        permit(root, "own", PermissionType::Write).await;
        put(root, "own", 0).await.unwrap();
        permit(root, "own", PermissionType::Read).await;
        sleep(ms(1000)).await;
        let error = loop {
            match next_revision(&mut watch).await {
                Ok(revision) => assert!(revision <= last),
                error => break error,
            }
        };
        assert_refused(error, DENIED);
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_snapshot_ends_the_watches_whose_users_have_lost_their_rights() {
    let flags = "--snapshot-count=5 --snapshot-catchup-entries=1 --max-wals=1";
    let with_short_log = |plan| Plan { catch_up_bytes: 256 << 10, ..plan }.with_flags(flags);
    run_with(with_short_log, async |root, _| {
        let (cluster, (leader, followers)) = (root.cluster, roles(root.cluster));
        let (root, host) = (&mut Client::at(cluster, leader.number), followers[0].number);
        let add = async |root: &mut Client, name| {
            add_user(root, name).await.unwrap();
            let own = ("own".into(), "".into());
            grant_permission(root, name, PermissionType::Read, own).await.unwrap();
        };
        let mut watches = Vec::new();
        for name in ["kept", "deleted", "replaced"] {
            add(root, name).await;
            let login = AuthenticateRequest { name: name.into(), password: name.into() };
            let mut user = Client { login, ..Client::at(cluster, host) };
            watches.push(user.connect().await.unwrap().watch_key("own").await);
        }
        let changes = async {
            delete_user(root, "deleted").await;
            delete_user(root, "replaced").await;
            add(root, "replaced").await;
            put(root, "own", 0).await.unwrap();
            for _ in 0..30 {
                must_succeed(root, "KV/Put", plain_put("k", vec![7; 50_000])).await;
                sleep(ms(500)).await;
            }
        };
        reject(host, &[leader.number, followers[1].number], changes).await;
        next_revision(&mut watches[0]).await.unwrap();
        assert_eq!(installed_snapshots(host), 1);
        for watch in &mut watches[1..] {
            assert_refused(next_revision(watch).await, DENIED);
        }
    });
}

#[test]
#[ignore = "it is slow without optimisation"]
fn a_watch_with_a_token_goes_on_at_a_member_that_learns_late_of_the_authentication() {
    run_seeds(2, |_| {
        with_cluster(Plan::quiet(3), async |cluster| {
            let (leader, followers) = roles(cluster);
            let ([late, others], root) = (
                [vec![followers[0].number], vec![leader.number, followers[1].number]],
                &mut Client::at(cluster, leader.number),
            );
            add_user(root, ROOT).await.unwrap();
            let mut connection = Client::at(cluster, late[0]).connect().await.unwrap();
            let watching = async {
                sleep(ms(100)).await;
                let mut root = Client::at(cluster, leader.number);
                must_succeed(&mut root, "Auth/AuthEnable", ()).await;
                cluster.needs_login.set(true);
                root.connection = None;
                connection.token = root.connect().await.unwrap().token;
                connection.watch_key("own").await
            };
            let ((), mut watch) = tokio::join!(split(&late, &others, sleep(ms(400))), watching);
            root.connection = None;
            put(root, "own", 0).await.unwrap();
            next_revision(&mut watch).await.unwrap();
        });
    });
}
