//! Tests when tokens become invalid, and the permission checks for leases and maintenance calls.

use super::calls::*;
use super::run_seeds;
use crate::clients::users::{add_user, grant_permission};
use crate::cluster::Client;
use crate::machine::ms;
use crate::plan::Plan;
use crate::scenario::with_cluster;
use raftwire_etcd::messages::*;
use tokio::time::sleep;

const USER: &str = "user";
const DENIED: &str = "permission denied";
const INVALID: &str = "invalid auth token";

/// Runs a script with the clients of root and of a user who may read and write only the key `own`.
fn run(flags: &'static str, script: impl AsyncFnOnce(&mut Client, &mut Client) + Send + 'static) {
    run_seeds(2, move |_| {
        let plan = Plan { has_users: true, ..Plan::quiet(3).with_flags(flags) };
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
