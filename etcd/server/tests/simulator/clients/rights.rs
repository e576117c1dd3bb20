//! Changes the roles of one user at random. Each member must allow and refuse exactly the requests that a plain model does.

use super::keys::{any_request, key, span};
use super::users::{add_user, grant_permission};
use crate::cluster::Client;
use crate::cluster::grpc::unavailable;
use crate::judge::history::is_within;
use crate::judge::refusal::Refusal;
use crate::machine::counts::count;
use crate::machine::{one_in, one_of};
use crate::promise::ensure;
use crate::reach::Seen;
use raftwire_etcd::messages::PermissionType::{Read, ReadWrite, Write};
use raftwire_etcd::messages::*;
use raftwire_mvcc::messages::{RangeRequest, Request, WatchCreateRequest};
use tokio::time::timeout;
use tonic::{Code, Status};

/// Permissions and requests use only this many keys, so they often overlap.
const KEYS: u32 = 4;

struct Role {
    name: String,
    is_granted: bool,
    /// Each permission has a different start key. With equal start keys, etcd's result would depend on their order.
    permissions: Vec<KeyPermission>,
}

struct User([Role; 2]);

/// A user whose roles change, with a model of them.
pub(crate) struct Subject {
    model: User,
    user: Client,
}

pub(super) async fn round(root: &mut Client) -> Result<(), Status> {
    let mut subject = Subject::add(root, None).await?;
    while root.cluster.pause(3).await {
        subject.change(root).await?;
        subject.check(4).await;
    }
    Ok(())
}

impl Subject {
    /// Adds a user who calls only `host`, or any member.
    pub(crate) async fn add(root: &mut Client, host: Option<u8>) -> Result<Self, Status> {
        let name = format!("user{}", root.cluster.unique());
        let role = |name, is_granted| Role { name, is_granted, permissions: Vec::new() };
        let model = User([role(name.clone(), true), role(format!("{name}b"), false)]);
        add_user(root, &name).await?;
        root.command("Auth/RoleAdd", &AuthRoleAddRequest { name: model.0[1].name.clone() }).await?;
        let login = AuthenticateRequest { name: name.clone(), password: name };
        Ok(Self { model, user: Client { login, host, ..Client::new(root.cluster) } })
    }

    /// Changes a role at random. After an error, the model is of no more use.
    pub(crate) async fn change(&mut self, root: &mut Client) -> Result<(), Status> {
        self.model.0[fastrand::usize(..2)].change(root, &self.user.login.name).await
    }

    /// Sends up to `count` random requests as the user. Returns how many answers it has compared with the model.
    pub(crate) async fn check(&mut self, count: u32) -> u32 {
        let mut compared = 0;
        for _ in 0..count {
            match self.model.check(&mut self.user).await {
                Ok(()) => compared += 1,
                Err(error)
                    if matches!(error.code(), Code::Unavailable | Code::DeadlineExceeded) =>
                {
                    break;
                }
                // These requests change no role, so the model stays right.
                Err(_) => {}
            }
        }
        compared
    }
}

impl Role {
    /// Makes the same random change in the model and in the cluster.
    async fn change(&mut self, root: &mut Client, user: &str) -> Result<(), Status> {
        let (role, user) = (self.name.clone(), user.to_owned());
        if !self.is_granted && one_in(2) {
            self.is_granted = true;
            root.command("Auth/UserGrantRole", &AuthUserGrantRoleRequest { user, role }).await
        } else if self.is_granted && one_in(10) {
            self.is_granted = false;
            root.command("Auth/UserRevokeRole", &AuthUserRevokeRoleRequest { name: user, role })
                .await
        } else if one_in(10) {
            // A new role inherits nothing from a deleted one with the same name.
            (self.is_granted, self.permissions) = (false, Vec::new());
            root.command("Auth/RoleDelete", &AuthRoleDeleteRequest { role: role.clone() }).await?;
            root.command("Auth/RoleAdd", &AuthRoleAddRequest { name: role }).await
        } else {
            self.change_permission(root).await
        }
    }

    async fn change_permission(&mut self, root: &mut Client) -> Result<(), Status> {
        let (name, (key, mut range_end)) = (self.name.clone(), span(0..KEYS));
        if let Some(position) = self.permissions.iter().position(|it| it.key == key) {
            range_end = self.permissions.remove(position).range_end;
            if one_in(2) {
                let request = AuthRoleRevokePermissionRequest { role: name, key, range_end };
                return root.command("Auth/RoleRevokePermission", &request).await;
            }
        }
        let right = one_of(&[Read, Write, ReadWrite]);
        let range = (key.clone(), range_end.clone());
        self.permissions.push(KeyPermission { perm_type: right.into(), key, range_end });
        grant_permission(root, &name, right, range).await
    }
}

impl User {
    /// Sends one random request as the user.
    async fn check(&self, user: &mut Client) -> Result<(), Status> {
        match fastrand::u8(..12) {
            0 | 1 => self.check_watch(user).await,
            2 => self.check_backward_range(user).await,
            _ => {
                let request = any_request(user.cluster, KEYS, 0);
                let answer = user.send(request.clone()).await;
                let is_allowed = match answer {
                    Err(error) if error.code() != Code::PermissionDenied => return Err(error),
                    _ => answer.is_ok(),
                };
                let is_right = is_allowed == self.allows(&request);
                ensure!(
                    Rights,
                    is_right,
                    "{request:?} gets {answer:?} with {:?}",
                    self.permissions()
                );
                count(if is_allowed { Seen::AllowedRequest } else { Seen::RefusedRequest });
                Ok(())
            }
        }
    }

    async fn check_watch(&self, user: &Client) -> Result<(), Status> {
        // A login goes through the log, so this member has applied all changes of the roles afterwards.
        let connection = Client { connection: None, ..user.clone() }.connect().await?;
        let (key, range_end) = span(0..KEYS);
        let is_allowed = self.has(Read, &key, &range_end);
        let watch = connection.watch(WatchCreateRequest { key, range_end, ..Default::default() });
        match timeout(user.patience, watch).await.map_err(unavailable)? {
            Err(error) if !Refusal::PermissionDenied.is(&error) => return Err(error),
            created => {
                let created = created.map(drop);
                ensure!(
                    Rights,
                    created.is_ok() == is_allowed,
                    "a watch gets {created:?} with {:?}",
                    self.permissions()
                );
            }
        }
        Ok(())
    }

    /// Reads a range whose end is not after its start key. It may succeed only if the user can read the start key.
    async fn check_backward_range(&self, user: &mut Client) -> Result<(), Status> {
        let first = fastrand::u32(..KEYS);
        let range = RangeRequest {
            key: key(first),
            range_end: key(fastrand::u32(..=first)),
            ..Default::default()
        };
        user.send(Request::Range(range)).await?;
        ensure!(
            Rights,
            self.has(Read, &key(first), b""),
            "a backward range succeeds with {:?}",
            self.permissions()
        );
        Ok(())
    }

    fn permissions(&self) -> Vec<&KeyPermission> {
        self.0.iter().filter(|role| role.is_granted).flat_map(|role| &role.permissions).collect()
    }

    fn has(&self, right: PermissionType, begin: &[u8], end: &[u8]) -> bool {
        let mut permissions = self.permissions();
        permissions.retain(|it| [right, ReadWrite].contains(&it.perm_type()));
        // Also test keys such as `k001+`, which lie between two numbered keys. They reveal gaps between permissions.
        (0..=KEYS)
            .flat_map(|number| [key(number).to_vec(), [&key(number), &b"+"[..]].concat()])
            .filter(|key| is_within(key, begin, end))
            .all(|key| permissions.iter().any(|it| is_within(&key, &it.key, &it.range_end)))
    }

    fn allows(&self, request: &Request) -> bool {
        let may_change = |begin: &[u8], end: &[u8], reads: bool| {
            self.has(Write, begin, end) && (!reads || self.has(Read, begin, end))
        };
        match request {
            Request::Range(range) => self.has(Read, &range.key, &range.range_end),
            Request::Put(put) => may_change(&put.key, b"", put.prev_kv),
            Request::DeleteRange(delete) => {
                may_change(&delete.key, &delete.range_end, delete.prev_kv)
            }
            Request::Txn(txn) => {
                let mut requests =
                    txn.success.iter().chain(&txn.failure).flat_map(|it| &it.request);
                txn.compare.iter().all(|it| self.has(Read, &it.key, &it.range_end))
                    && requests.all(|it| self.allows(it))
            }
        }
    }
}
