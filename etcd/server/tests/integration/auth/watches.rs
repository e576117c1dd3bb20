//! Watches whose users lose the right to their keys.

use super::{add_user, change, put, token};
use raftwire_etcd::messages::*;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Site, decode_pair, soon};
use raftwire_mvcc::messages::{WatchCreateRequest, WatchResponse};
use tonic::{Code, Streaming};

/// A member with the users `root`, `ann` and `bob`.
struct Users {
    client: Client,
    _site: Site,
}

impl Users {
    fn start(flags: &[&str]) -> Self {
        let _site = Site::alone(&[flags, &["--bcrypt-cost=4"]].concat());
        let client = _site.client();
        ["root", "ann", "bob"].into_iter().for_each(|name| add_user(&client, name));
        Self { client, _site }
    }

    fn enable(&self) {
        change(&self.client, "Auth/AuthEnable", AuthEnableRequest {});
    }

    /// A signed token is good only until the next change of users.
    fn log_in(&self, name: &str) -> Client {
        self.client.with("token", &token(&self.client, name))
    }

    fn change(&self, method: &'static str, request: impl prost::Message + Clone + 'static) {
        change(&self.log_in("root"), method, request);
    }

    fn permit(&self, role: &str, right: PermissionType, key: &'static str, end: &'static str) {
        let (key, range_end) = (key.into(), end.into());
        let perm = Some(KeyPermission { perm_type: right.into(), key, range_end });
        let grant = AuthRoleGrantPermissionRequest { name: role.into(), perm };
        self.change("Auth/RoleGrantPermission", grant);
    }

    /// Takes the permission of [`add_user`] from a role.
    fn revoke(&self, role: &str) {
        let (role, key, range_end) = (role.into(), "a".into(), "b".into());
        let revoke = AuthRoleRevokePermissionRequest { role, key, range_end };
        self.change("Auth/RoleRevokePermission", revoke);
    }

    fn put(&self, key: &'static str) {
        put(&self.log_in("root"), key, 0).unwrap();
    }
}

/// Creates a watch for each range, on one stream. Their ids begin at 0.
fn watch(client: &Client, ranges: &[(&'static str, &'static str)]) -> Streaming<WatchResponse> {
    let request = |&(key, end): &(&'static str, &'static str)| {
        let (key, range_end) = (key.into(), end.into());
        let create = WatchCreateRequest { key, range_end, ..Default::default() };
        WatchRequest { operation: Some(WatchOperation::Create(create)) }
    };
    let mut stream = soon(client.open("Watch/Watch", ranges.iter().map(request).collect()));
    for _ in ranges {
        let response = next(&mut stream);
        assert!(response.created && !response.canceled, "{response:?}");
    }
    stream
}

#[track_caller]
fn next(stream: &mut Streaming<WatchResponse>) -> WatchResponse {
    soon(stream.message()).unwrap().unwrap()
}

#[track_caller]
fn assert_event(stream: &mut Streaming<WatchResponse>, key: &str) {
    assert_eq!(decode_pair(&next(stream).events[0].kv).key, key);
}

#[track_caller]
fn assert_ended<A: std::fmt::Debug>(stream: &mut Streaming<A>, code: Code, text: &str) {
    let error = soon(stream.message()).unwrap_err();
    assert_eq!((error.code(), error.message()), (code, &*format!("etcdserver: {text}")));
}

fn lose_rights(flags: &[&str]) {
    let users = Users::start(flags);
    users.enable();
    let mut other = watch(&users.log_in("bob"), &[("a", "b")]);
    let losses: [fn(&Users, &str); 6] = [
        |users, name| users.change("Auth/UserDelete", AuthUserDeleteRequest { name: name.into() }),
        |users, role| users.change("Auth/RoleDelete", AuthRoleDeleteRequest { role: role.into() }),
        |users, name| {
            let revoke = AuthUserRevokeRoleRequest { name: name.into(), role: name.into() };
            users.change("Auth/UserRevokeRole", revoke);
        },
        Users::revoke,
        |users, role| users.permit(role, PermissionType::Write, "a", "b"),
        |users, role| {
            users.permit(role, PermissionType::Read, "a", "a5");
            users.revoke(role);
        },
    ];
    for (number, lose) in losses.into_iter().enumerate() {
        let name = format!("user{number}");
        // Adding a user's role takes three changes. Each change invalidates the signed token.
        let password = super::PASSWORD.into();
        let user = AuthUserAddRequest { name: name.clone(), password, ..Default::default() };
        users.change("Auth/UserAdd", user);
        users.change("Auth/RoleAdd", AuthRoleAddRequest { name: name.clone() });
        let grant = AuthUserGrantRoleRequest { user: name.clone(), role: name.clone() };
        users.change("Auth/UserGrantRole", grant);
        users.permit(&name, PermissionType::Read, "a", "b");
        let mut stream = watch(&users.log_in(&name), &[("a", "b"), ("a7", "")]);
        lose(&users, &name);
        users.put("a7");
        assert_ended(&mut stream, Code::PermissionDenied, "permission denied");
        assert_event(&mut other, "a7");
    }

    let (name, password) = ("bob".into(), "another".into());
    let new = AuthUserChangePasswordRequest { name, password, ..Default::default() };
    users.change("Auth/UserChangePassword", new);
    users.change("Auth/AuthDisable", AuthDisableRequest {});
    put(&users.client, "a1", 0).unwrap();
    assert_event(&mut other, "a1");
    users.enable();
    users.put("a2");
    assert_event(&mut other, "a2");
}

#[test]
fn a_watch_with_a_simple_token_lasts_as_long_as_its_right() {
    lose_rights(&[]);
}

#[test]
fn a_watch_with_a_signed_token_lasts_as_long_as_its_right() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, [b'x'; 32]).unwrap();
    let jwt = format!("jwt,sign-method=HS256,priv-key={}", secret.path().display());
    lose_rights(&["--auth-token", &jwt]);
}

#[test]
fn the_other_watches_of_a_stream_go_on() {
    let users = Users::start(&[]);
    users.enable();
    users.permit("ann", PermissionType::Read, "x", "\0");
    let mut stream = watch(&users.log_in("ann"), &[("y", "\0"), ("a", "b")]);
    users.revoke("ann");
    ["a", "z"].into_iter().for_each(|key| users.put(key));
    let ended = next(&mut stream);
    assert_eq!((ended.watch_id, ended.created, ended.canceled), (1, false, true));
    let reason = "rpc error: code = PermissionDenied desc = etcdserver: permission denied";
    assert_eq!(ended.cancel_reason, reason);
    assert_event(&mut stream, "z");
}

#[test]
fn enabling_the_authentication_ends_the_watches_without_a_user() {
    let users = Users::start(&[]);
    let mut anonymous = watch(&users.client, &[("a", "")]);
    users.enable();
    let mut replaced = watch(&users.log_in("ann"), &[("a", "")]);
    users.put("a");
    assert_ended(&mut anonymous, Code::InvalidArgument, "user name is empty");
    assert_event(&mut replaced, "a");

    // A new user does not inherit the watches of an old one with the same name.
    users.change("Auth/AuthDisable", AuthDisableRequest {});
    change(&users.client, "Auth/UserDelete", AuthUserDeleteRequest { name: "ann".into() });
    add_user(&users.client, "ann");
    users.enable();
    users.put("a");
    assert_ended(&mut replaced, Code::PermissionDenied, "permission denied");
}

#[test]
fn an_observer_ends_with_the_right_to_its_election() {
    let users = Users::start(&[]);
    put(&users.client, "a/1", 0).unwrap();
    let observe = |client: &Client| {
        let (path, name) = ("/v3electionpb.Election/Observe", "a".into());
        let mut leaders: Streaming<LeaderResponse> =
            soon(client.open_with_one(path, LeaderRequest { name }));
        assert!(soon(leaders.message()).unwrap().is_some());
        leaders
    };
    let mut anonymous = observe(&users.client);
    users.enable();
    let [mut ann, mut bob] = ["ann", "bob"].map(|name| observe(&users.log_in(name)));
    users.revoke("ann");
    users.put("a/1");
    assert_ended(&mut anonymous, Code::InvalidArgument, "user name is empty");
    assert_ended(&mut ann, Code::PermissionDenied, "permission denied");
    assert!(soon(bob.message()).unwrap().is_some());
}
