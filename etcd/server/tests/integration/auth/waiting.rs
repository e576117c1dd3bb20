//! Calls that wait for longer than their token lives.

use super::{add_user, call, change, token};
use bytes::Bytes;
use prost::Message;
use raftwire_etcd::messages::*;
use raftwire_memberkit::client::Client;
use raftwire_memberkit::{Site, decode_pair, range_request, soon, until, until_true, wait};
use raftwire_mvcc::messages::{DeleteRangeRequest, RangeResponse};
use std::time::Duration;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tonic::Streaming;

const TTL_SECONDS: u64 = 2;
const LOCK: &str = "/v3lockpb.Lock/Lock";

/// A member at which a key of root is the first one in the queue `a`.
struct Queue {
    client: Client,
    _site: Site,
}

impl Queue {
    fn start(flags: &[&str]) -> Self {
        let _site = Site::alone(&[flags, &["--bcrypt-cost=4"]].concat());
        let client = _site.client();
        for name in ["root", "ann", "bob", "cat", "dan"] {
            add_user(&client, name);
        }
        wait(client.set("a/root", "")).unwrap();
        change(&client, "Auth/AuthEnable", AuthEnableRequest {});
        Self { client, _site }
    }

    fn log_in(&self, name: &str) -> Client {
        self.client.with("token", &token(&self.client, name))
    }

    /// On a busy machine, a token can expire before its first use.
    fn as_root<A: Message + Default + 'static>(
        &self,
        method: &'static str,
        request: impl Message + Clone + 'static,
    ) -> A {
        until(method, || call(&self.log_in("root"), method, request.clone()).ok())
    }

    /// Returns how often the key `a/LEASE` was written.
    fn version(&self, lease: i64) -> i64 {
        let found: RangeResponse =
            self.as_root("KV/Range", range_request(format!("a/{lease}"), ""));
        found.kvs.first().map_or(0, |pair| decode_pair(pair).version)
    }

    fn has(&self, lease: i64) -> bool {
        self.version(lease) > 0
    }

    fn delete(&self, key: &'static str) {
        let delete = DeleteRangeRequest { key: key.into(), ..Default::default() };
        self.as_root::<()>("KV/DeleteRange", delete);
    }

    /// Calls `Lock` or `Campaign`, whose requests are alike. Returns once the key `a/LEASE` waits.
    fn enter(&self, path: &'static str, name: &str, lease: i64) -> JoinHandle<Result<(), String>> {
        let version = self.version(lease);
        if version == 0 {
            self.as_root::<()>("Lease/LeaseGrant", LeaseGrantRequest { ttl: 600, id: lease });
        }
        until("the key is in the queue", || {
            let (client, request) = (self.log_in(name), LockRequest { name: "a".into(), lease });
            let calling = async move {
                client.call(path, request).await.map_err(|status| status.message().to_owned())
            };
            let mut task = None;
            wait(async { task = Some(tokio::spawn(calling)) });
            let task = task?;
            until_true("a key or an error", || task.is_finished() || self.version(lease) > version);
            (!task.is_finished()).then_some(task)
        })
    }
}

fn next_leader(leaders: &mut Streaming<LeaderResponse>) -> Option<Bytes> {
    Some(decode_pair(&soon(leaders.message()).ok()??.kv).key)
}

fn outlive_tokens(flags: &[&str]) {
    let queue = Queue::start(flags);
    let lock = queue.enter(LOCK, "ann", 1);
    let campaign = queue.enter("/v3electionpb.Election/Campaign", "ann", 2);
    let [canceled, read_only, changed, deleted] = [("ann", 3), ("bob", 4), ("cat", 5), ("dan", 6)]
        .map(|(name, lease)| queue.enter(LOCK, name, lease));
    let mut leaders = until("an observer", || {
        let (path, request) =
            ("/v3electionpb.Election/Observe", LeaderRequest { name: "a".into() });
        let mut leaders = soon(queue.log_in("ann").try_open_with_one(path, request)).ok()?;
        (next_leader(&mut leaders)? == "a/root").then_some(leaders)
    });

    let perm_type = PermissionType::Read.into();
    let perm = Some(KeyPermission { perm_type, key: "a".into(), range_end: "b".into() });
    let grant = AuthRoleGrantPermissionRequest { name: "bob".into(), perm };
    queue.as_root::<()>("Auth/RoleGrantPermission", grant);
    let (name, password) = ("cat".into(), "another".into());
    let new = AuthUserChangePasswordRequest { name, password, ..Default::default() };
    queue.as_root::<()>("Auth/UserChangePassword", new);
    queue.as_root::<()>("Auth/UserDelete", AuthUserDeleteRequest { name: "dan".into() });
    wait(async { sleep(Duration::from_millis(TTL_SECONDS * 1000 + 100)).await });

    canceled.abort();
    until_true("the key of the canceled call goes", || !queue.has(3));
    for (before, task, key) in [("a/root", lock, "a/1"), ("a/1", campaign, "a/2")] {
        queue.delete(before);
        assert_eq!(soon(task).unwrap(), Ok(()));
        assert_eq!(next_leader(&mut leaders).unwrap(), key);
    }
    queue.delete("a/2");
    for (task, lease, error) in [
        (read_only, 4, "permission denied"),
        (changed, 5, "invalid auth token"),
        (deleted, 6, "invalid auth token"),
    ] {
        assert_eq!(soon(task).unwrap(), Err(format!("etcdserver: {error}")));
        assert!(!queue.has(lease));
    }
}

/// Otherwise the next call in the queue would hold the lock too.
#[test]
fn a_call_without_rights_leaves_the_key_that_it_shares_with_the_holder() {
    let queue = Queue::start(&[]);
    let [first, holder, last] = ["bob", "ann", "cat"].map(|name| queue.enter(LOCK, name, 1));
    for name in ["bob", "cat"] {
        queue.as_root::<()>("Auth/UserDelete", AuthUserDeleteRequest { name: name.into() });
    }
    queue.delete("a/root");
    for task in [first, last] {
        assert_eq!(soon(task).unwrap(), Err("etcdserver: invalid auth token".to_owned()));
    }
    assert_eq!(soon(holder).unwrap(), Ok(()));
    assert!(queue.has(1));
}

#[test]
fn a_call_outlives_its_simple_token_but_not_the_rights_of_its_user() {
    outlive_tokens(&[&format!("--auth-token-ttl={TTL_SECONDS}")]);
}

#[test]
fn a_call_outlives_its_signed_token_but_not_the_rights_of_its_user() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, [b'x'; 32]).unwrap();
    let jwt =
        format!("jwt,sign-method=HS256,ttl={TTL_SECONDS}s,priv-key={}", secret.path().display());
    outlive_tokens(&["--auth-token", &jwt]);
}
