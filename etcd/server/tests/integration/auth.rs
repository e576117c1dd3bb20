//! Users, roles and tokens in a cluster, alone and beside etcd.

mod waiting;
mod watches;

use crate::interop::beside_etcd;
use prost::Message;
use raftwire_etcd::messages::*;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Cluster, leased_put, range_request, until};
use raftwire_mvcc::messages::RangeResponse;

const PASSWORD: &str = "correct horse";

/// Returns the response, or the text of the error.
fn call<A: Message + Default + 'static>(
    client: &Client,
    method: &'static str,
    request: impl Message + 'static,
) -> Result<A, String> {
    raftwire_memberkit::call(client, method, request).map_err(|status| status.message().to_owned())
}

/// Returns whether a leader election may have caused this error message.
fn may_come_from_election(error: &str) -> bool {
    ["timed out", "deadline", "leader"].iter().any(|words| error.contains(words))
}

#[track_caller]
fn change(client: &Client, method: &'static str, request: impl Message + Clone + 'static) {
    // An election can lose the answer. A repeated request then finds its change done.
    until(method, || match call::<()>(client, method, request.clone()) {
        Err(error) if may_come_from_election(&error) => None,
        Err(error) if !error.contains("already exists") => panic!("{method}: {error}"),
        _ => Some(()),
    });
}

/// Adds a user with a role of the same name, which may use the keys from `a` to before `b`.
fn add_user(client: &Client, name: &str) {
    let (name, password) = (name.to_owned(), PASSWORD.to_owned());
    let options = Some(UserAddOptions::default());
    let user = AuthUserAddRequest { name: name.clone(), password, options, ..Default::default() };
    change(client, "Auth/UserAdd", user);
    change(client, "Auth/RoleAdd", AuthRoleAddRequest { name: name.clone() });
    let grant = AuthUserGrantRoleRequest { user: name.clone(), role: name.clone() };
    change(client, "Auth/UserGrantRole", grant);
    let perm_type = PermissionType::ReadWrite.into();
    let perm = Some(KeyPermission { perm_type, key: "a".into(), range_end: "b".into() });
    change(client, "Auth/RoleGrantPermission", AuthRoleGrantPermissionRequest { name, perm });
}

fn log_in(client: &Client, name: &str, password: &str) -> Result<String, String> {
    let request = AuthenticateRequest { name: name.into(), password: password.into() };
    call(client, "Auth/Authenticate", request).map(|response: AuthenticateResponse| response.token)
}

fn token(client: &Client, name: &str) -> String {
    until("a login", || log_in(client, name, PASSWORD).ok())
}

/// Puts a key. Repeats the request while the cluster has no leader.
fn put(client: &Client, key: &'static str, lease: i64) -> Result<(), String> {
    until("an answer to a put", || {
        let put = call(client, "KV/Put", leased_put(key, lease));
        (!put.as_ref().is_err_and(|error| may_come_from_election(error))).then_some(put)
    })
}

fn count(client: &Client, key: &'static str) -> Option<i64> {
    call(client, "KV/Range", range_request(key, "")).ok().map(|found: RangeResponse| found.count)
}

fn refusal(text: &str) -> Result<(), String> {
    Err(format!("etcdserver: {text}"))
}

#[test]
fn users_reach_each_member_by_the_log_and_by_a_snapshot() {
    let cluster = Cluster::start(&[
        "--bcrypt-cost=4",
        "--log-level=debug",
        "--snapshot-count=5",
        "--snapshot-catchup-entries=1",
    ]);
    let client = |number| cluster[number].ready().client();
    cluster.kill(3);
    cluster.leader();
    ["root", "ann"].into_iter().for_each(|name| add_user(&client(1), name));
    change(&client(1), "Auth/AuthEnable", AuthEnableRequest {});

    // The other member may not have applied the login yet.
    let ann = token(&client(1), "ann");
    assert_eq!(put(&client(2).with("token", &ann), "a", 0), Ok(()));
    assert_eq!(put(&client(2).with("token", &ann), "b", 0), refusal("permission denied"));

    cluster.start_member(3);
    assert_eq!(put(&client(3), "a", 0), refusal("user name is empty"));
    assert!(log_in(&client(3), "ann", "wrong").is_err());
    let root = client(3).with("token", &token(&client(3), "root"));
    assert_eq!(until("a read", || count(&root, "b")), 0);

    // The leader revokes an expired lease as root.
    let lease = LeaseGrantRequest { ttl: 1, id: 0 };
    until("a key with a lease", || {
        let granted: LeaseGrantResponse = call(&root, "Lease/LeaseGrant", lease).ok()?;
        put(&root, "z", granted.id).ok()
    });
    until("the lease expires", || count(&root, "z").filter(|count| *count == 0));

    let password = "x".repeat(73);
    let too_long =
        AuthUserChangePasswordRequest { name: "ann".into(), password, ..Default::default() };
    let error = call::<()>(&root, "Auth/UserChangePassword", too_long.clone()).unwrap_err();
    assert!(error.contains("72 bytes"), "{error}");
    let longest = AuthUserChangePasswordRequest { password: "x".repeat(72), ..too_long };
    change(&root, "Auth/UserChangePassword", longest);
    assert_eq!(put(&client(3).with("token", &ann), "a", 0), refusal("invalid auth token"));
    until("the new password", || log_in(&client(2), "ann", &"x".repeat(72)).ok());

    for number in 1..=3 {
        let log = cluster[number].log();
        assert!(!log.contains(PASSWORD) && !log.contains(&ann), "{log}");
    }
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
fn etcd_and_the_member_share_users_and_tokens() {
    for release in ["3.4", "3.5", "3.6", "3.7"] {
        // Before the cluster has its version, a member cannot know that etcd 3.4 needs plain passwords.
        let cluster = beside_etcd(release, &["--bcrypt-cost=4"]);
        let [ours, theirs] = &[1, 2].map(|number| cluster[number].client());
        add_user(ours, "root");
        add_user(theirs, "ann");
        change(ours, "Auth/AuthEnable", AuthEnableRequest {});
        for [first, second] in [[ours, theirs], [theirs, ours]] {
            assert!(log_in(first, "root", "").is_err(), "{release}");
            let ann = second.with("token", &token(first, "ann"));
            // etcd checks the token of a read after it has caught up.
            assert!(count(&ann, "a").is_some(), "{release}");
            assert_eq!(put(&ann, "a", 0), Ok(()), "{release}");
            assert_eq!(put(&ann, "b", 0), refusal("permission denied"), "{release}");
            let root = first.with("token", &token(first, "root"));
            let counts = ["a", "b"].map(|key| until("a read", || count(&root, key)));
            assert_eq!(counts, [1, 0], "{release}");
        }
    }
}
