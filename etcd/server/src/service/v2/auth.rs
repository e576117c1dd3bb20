//! Reads and changes the users and roles of the v2 API. They are keys in the v2 store, apart from those of the v3 API.
//!
//! Each change takes the same entries as in etcd, so that the indexes of the store are the same.
//!
//! Source: etcd `server/etcdserver/api/v2auth`.

use super::accounts::{Permissions, ROOT, Role, User, from_json, refusal};
use super::{Failure, V2};
use crate::auth::login;
use crate::error::Error;
use crate::member::v2::unix_nanos;
use crate::state::go_json;
use base64::prelude::{BASE64_STANDARD, Engine};
use raftwire_v2::{AUTH, Code, Method, Request, Store};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::sync::atomic::Ordering;
use tracing::info;

const ENABLED: &str = "/2/enabled";
pub(super) const USERS: &str = "/2/users/";
pub(super) const ROLES: &str = "/2/roles/";

/// The role of requests without a user.
pub(super) const GUEST: &str = "guest";

/// Where a user or a role is read.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Memory,
    Log,
}

/// Returns whether the v2 API has authentication.
pub(crate) fn is_on(store: &Store) -> bool {
    store.value(ENABLED.as_bytes()) == Some(b"true")
}

impl V2 {
    /// Does what [`is_on`] does. As in etcd, that counts as a read.
    pub(crate) fn has_auth(&self) -> bool {
        self.store().read_value(ENABLED.as_bytes()) == Some(b"true")
    }

    pub(crate) async fn enable_auth(&self) -> Result<(), Failure> {
        if self.has_auth() {
            return Err(refusal(409, "already enabled"));
        }
        if self.user(ROOT, Source::Log).await.is_err() {
            return Err(refusal(409, "No root user available, please create one"));
        }
        if self.role(GUEST, Source::Log).await.is_err() {
            self.create_role(&Role::with_all_keys(GUEST)).await?;
        }
        self.save(ENABLED.to_owned(), &true, true).await?;
        info!("enabled the authentication of the v2 API");
        Ok(())
    }

    pub(crate) async fn disable_auth(&self) -> Result<(), Failure> {
        if !self.has_auth() {
            return Err(refusal(409, "already disabled"));
        }
        self.save(ENABLED.to_owned(), &false, true).await?;
        info!("disabled the authentication of the v2 API");
        Ok(())
    }

    /// Creates or changes a user. Returns the user, and whether etcd reports a creation.
    pub(crate) async fn put_user(
        &self,
        name: &str,
        request: User,
    ) -> Result<(String, bool), Failure> {
        if request.user != name {
            return Err(Failure::refused(400, "User JSON name does not match the name in the URL"));
        }
        let changes_roles = !request.grant.is_empty() || !request.revoke.is_empty();
        let (user, is_created) = match (changes_roles, request.roles().is_empty()) {
            (true, false) => {
                return Err(Failure::refused(
                    400,
                    "User JSON contains both roles and grant/revoke",
                ));
            }
            (false, false) => (self.create_user(request).await?, false),
            (false, true) if self.user(name, Source::Log).await.is_err() => {
                (self.create_user(request).await?, true)
            }
            (_, true) => (self.update_user(request).await?, false),
        };
        Ok((go_json(&User { password: String::new(), ..user }), is_created))
    }

    pub(crate) async fn delete_user(&self, name: &str) -> Result<(), Failure> {
        if self.has_auth() && name == ROOT {
            return Err(refusal(403, "Cannot delete root user while auth is enabled."));
        }
        let missing = || refusal(404, format_args!("User {name} does not exist"));
        replace(self.delete(format!("{USERS}{name}")).await, Code::KeyNotFound, missing)
    }

    pub(crate) async fn show_role(&self, name: &str) -> Result<String, Failure> {
        Ok(go_json(&self.role(name, Source::Memory).await?))
    }

    /// Creates or changes a role. Returns the role, and whether it is new.
    pub(crate) async fn put_role(
        &self,
        name: &str,
        request: Role,
    ) -> Result<(String, bool), Failure> {
        if request.role != name {
            return Err(Failure::refused(400, "Role JSON name does not match the name in the URL"));
        }
        if [&request.grant, &request.revoke].into_iter().flatten().all(Permissions::is_empty) {
            return self.create_role(&request).await.map(|()| (go_json(&request), true));
        }
        if !request.permissions.is_empty() {
            return Err(Failure::refused(
                400,
                "Role JSON contains both permissions and grant/revoke",
            ));
        }
        check_not_root(name)?;
        let old = self.role(name, Source::Log).await?;
        let new = old.changed(&request)?;
        if new == old {
            return Err(refusal(400, "Role not updated. Use grant/revoke to update the role."));
        }
        self.save(format!("{ROLES}{name}"), &new, true).await.map(|()| (go_json(&new), false))
    }

    pub(crate) async fn delete_role(&self, name: &str) -> Result<(), Failure> {
        check_not_root(name)?;
        let missing = || refusal(404, format_args!("Role {name} doesn't exist."));
        replace(self.delete(format!("{ROLES}{name}")).await, Code::KeyNotFound, missing)
    }

    pub(super) async fn user(&self, name: &str, source: Source) -> Result<User, Failure> {
        let user = self.account(USERS, name, source).await?.map(User::with_own_role);
        user.ok_or_else(|| refusal(404, format_args!("User {name} does not exist.")))
    }

    pub(super) async fn role(&self, name: &str, source: Source) -> Result<Role, Failure> {
        if name == ROOT {
            return Ok(Role::with_all_keys(ROOT));
        }
        let role = self.account(ROLES, name, source).await?;
        role.ok_or_else(|| refusal(404, format_args!("Role {name} does not exist.")))
    }

    async fn create_user(&self, request: User) -> Result<User, Failure> {
        let name = request.user.clone();
        if request.password.is_empty() {
            return Err(refusal(400, format!("Cannot create user {name} with an empty password")));
        }
        let user =
            User { password: self.hash(&request.password).await?, ..request }.with_own_role();
        let exists = || refusal(409, format_args!("User {name} already exists."));
        replace(self.save(format!("{USERS}{name}"), &user, false).await, Code::Exists, exists)?;
        Ok(user)
    }

    async fn update_user(&self, request: User) -> Result<User, Failure> {
        let old = self.user(&request.user, Source::Log).await?;
        let mut new = old.changed(&request)?;
        if !request.password.is_empty() {
            new.password = self.hash(&request.password).await?;
        }
        if new == old {
            return Err(refusal(
                400,
                "User not updated. Use grant/revoke/password to update the user.",
            ));
        }
        self.save(format!("{USERS}{}", request.user), &new, true).await.map(|()| new)
    }

    async fn create_role(&self, role: &Role) -> Result<(), Failure> {
        let name = &role.role;
        check_not_root(name)?;
        let exists = || refusal(409, format_args!("Role {name} already exists."));
        replace(self.save(format!("{ROLES}{name}"), role, false).await, Code::Exists, exists)
    }

    async fn hash(&self, password: &str) -> Result<String, Error> {
        // The entries of the v3 API have the hash in base64.
        let encoded = login::hash(&self.member, password.to_owned()).await?;
        let hash = BASE64_STANDARD.decode(encoded).ok().and_then(|it| String::from_utf8(it).ok());
        hash.ok_or(Error::UnexpectedReply)
    }

    pub(super) fn names(&self, dir: &str) -> Vec<String> {
        let listing = self.store().read(dir.as_bytes(), false, unix_nanos());
        let names = listing.iter().flat_map(|listing| listing.names());
        names.map(|name| String::from_utf8_lossy(name).into_owned()).collect()
    }

    async fn account<T: DeserializeOwned + Default>(
        &self,
        dir: &str,
        name: &str,
        source: Source,
    ) -> Result<Option<T>, Failure> {
        if !is_name(name) {
            return Ok(None);
        }
        let request = Request::new(Method::QuorumGet, format!("{dir}{name}"));
        let found = match source {
            Source::Memory => self.store().read(&request.path, false, 0).map_err(Failure::from),
            Source::Log => self.propose(request.into()).await,
        };
        match found {
            Err(failure) if failure.has_code(Code::KeyNotFound) => Ok(None),
            found => from_json(found?.value().unwrap_or_default()).map(Some).map_err(|_| {
                Error::Database { cause: format!("the v2 key {dir}{name} is invalid") }.into()
            }),
        }
    }

    /// Writes a user or a role, with the condition that it already exists or that it does not exist yet.
    async fn save(
        &self,
        path: String,
        account: &impl Serialize,
        exists: bool,
    ) -> Result<(), Failure> {
        self.change(Request { prev_exist: Some(exists), ..Request::put(path, go_json(account)) })
            .await
    }

    async fn delete(&self, path: String) -> Result<(), Failure> {
        self.change(Request { prev_exist: Some(true), ..Request::new(Method::Delete, path) }).await
    }

    async fn change(&self, request: Request) -> Result<(), Failure> {
        if !self.has_auth_dirs.load(Ordering::Relaxed) {
            for (path, value) in [(AUTH, ""), (USERS, ""), (ROLES, ""), (ENABLED, "false")] {
                let (prev_exist, is_dir) = (Some(false), value.is_empty());
                match self
                    .propose(Request { prev_exist, is_dir, ..Request::put(path, value) }.into())
                    .await
                {
                    Err(failure) if !failure.has_code(Code::Exists) => return Err(failure),
                    _ => {}
                }
            }
            self.has_auth_dirs.store(true, Ordering::Relaxed);
        }
        self.propose(request.into()).await.map(drop)
    }
}

/// Returns whether a name stays in its directory. Otherwise `../../1/key` would make any key of a client a user.
pub(super) fn is_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..") && !name.contains('/')
}

fn check_not_root(role: &str) -> Result<(), Failure> {
    if role == ROOT { Err(refusal(403, "Cannot modify role root: is root role.")) } else { Ok(()) }
}

/// Replaces an error of the store that has this code.
fn replace(
    result: Result<(), Failure>,
    code: Code,
    new: impl FnOnce() -> Failure,
) -> Result<(), Failure> {
    result.map_err(|failure| if failure.has_code(code) { new() } else { failure })
}
