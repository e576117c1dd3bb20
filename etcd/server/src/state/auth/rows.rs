//! Users and roles in memory. Each change goes to the database too, as etcd stores it.

use super::rights::{Ranges, Right};
use crate::error::Error;
use crate::messages::{KeyPermission, UserAddOptions};
use bytes::Bytes;
use prost::Message;
use raftwire_mvcc::{Error as StoreError, Store};
use std::collections::BTreeMap;
use std::fmt;

/// The name of the user and of the role that may do anything.
pub(crate) const ROOT: &str = "root";

const AUTH: &str = "auth";
const ENABLED: &str = "authEnabled";
const REVISION: &str = "authRevision";
const USERS: &str = "authUsers";
const ROLES: &str = "authRoles";

/// The users and the roles, and whether they count.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Auth {
    pub(crate) is_enabled: bool,
    /// Rises with each change of users and roles. It begins at 1.
    pub(crate) revision: u64,
    users: BTreeMap<Bytes, Account>,
    roles: BTreeMap<Bytes, StoredRole>,
}

/// A user, with the rights of all roles of that user.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) user: StoredUser,
    pub(super) is_root: bool,
    read: Ranges,
    write: Ranges,
}

/// etcd's `authpb.User`.
#[derive(Clone, PartialEq, Eq, Message)]
#[prost(skip_debug)]
pub(crate) struct StoredUser {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    /// The bcrypt hash.
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) password: Bytes,
    /// They are sorted.
    #[prost(bytes = "bytes", repeated, tag = "3")]
    pub(crate) roles: Vec<Bytes>,
    #[prost(message, optional, tag = "4")]
    pub(super) options: Option<UserAddOptions>,
}

/// etcd's `authpb.Role`.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct StoredRole {
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) name: Bytes,
    /// They are sorted by their first keys.
    #[prost(message, repeated, tag = "2")]
    pub(crate) permissions: Vec<KeyPermission>,
}

impl StoredUser {
    /// Returns false for a user who is known only by a certificate.
    pub(crate) fn may_have_password(&self) -> bool {
        !self.options.is_some_and(|options| options.no_password)
    }

    pub(crate) fn has_role(&self, role: &[u8]) -> bool {
        self.roles.iter().any(|it| it == role)
    }
}

impl Account {
    pub(super) const fn ranges(&self, right: Right) -> &Ranges {
        match right {
            Right::Read => &self.read,
            Right::Write => &self.write,
        }
    }
}

impl Auth {
    /// Reads users and roles from the database, and gives it a revision if it has none.
    pub(in crate::state) fn load(store: &Store) -> Result<Self, StoreError> {
        let revision = match store.value(AUTH, &REVISION.into())? {
            None => {
                // A member of etcd that gets this database as a snapshot would count from 0. It would then accept
                // writes that this member refuses as too old.
                store.set_value(AUTH, REVISION.into(), Some(1_u64.to_be_bytes().to_vec().into()));
                1
            }
            Some(value) => u64::from_be_bytes(value[..].try_into().map_err(|_| {
                invalid(AUTH, REVISION.as_bytes(), "the value is not a number of 8 bytes")
            })?),
        };
        let mut auth = Self {
            // A damaged value must not open the cluster.
            is_enabled: store.value(AUTH, &ENABLED.into())?.is_some_and(|it| *it != [0]),
            revision: revision.max(1),
            users: BTreeMap::new(),
            roles: load_bucket(store, ROLES)?,
        };
        for (name, user) in load_bucket(store, USERS)? {
            auth.users.insert(name, auth.account(user));
        }
        Ok(auth)
    }

    pub(crate) fn user(&self, name: &[u8]) -> Option<&StoredUser> {
        self.users.get(name).map(|account| &account.user)
    }

    /// Returns a user who may log in with a password.
    pub(crate) fn user_with_password(&self, name: &[u8]) -> Result<&StoredUser, Error> {
        match self.user(name) {
            _ if !self.is_enabled => Err(Error::AuthNotEnabled),
            Some(user) if user.may_have_password() => Ok(user),
            Some(_) => Err(Error::NoPasswordUser),
            None => Err(Error::AuthFailed),
        }
    }

    pub(crate) fn role(&self, name: &[u8]) -> Option<&StoredRole> {
        self.roles.get(name)
    }

    pub(crate) fn user_names(&self) -> impl Iterator<Item = &Bytes> {
        self.users.keys()
    }

    pub(crate) fn role_names(&self) -> impl Iterator<Item = &Bytes> {
        self.roles.keys()
    }

    pub(super) fn find_account(&self, name: &[u8]) -> Option<&Account> {
        self.users.get(name)
    }

    pub(super) fn set_enabled(&mut self, store: &Store, is_enabled: bool) {
        self.is_enabled = is_enabled;
        store.set_value(AUTH, ENABLED.into(), Some(vec![u8::from(is_enabled)].into()));
    }

    pub(super) fn raise_revision(&mut self, store: &Store) {
        self.revision = self.revision.saturating_add(1);
        store.set_value(AUTH, REVISION.into(), Some(self.revision.to_be_bytes().to_vec().into()));
    }

    pub(super) fn put_user(&mut self, store: &Store, user: StoredUser) {
        store.set_value(USERS, user.name.clone(), Some(user.encode_to_vec().into()));
        self.users.insert(user.name.clone(), self.account(user));
    }

    pub(super) fn delete_user(&mut self, store: &Store, name: &Bytes) {
        store.set_value(USERS, name.clone(), None);
        self.users.remove(name);
    }

    pub(super) fn put_role(&mut self, store: &Store, role: StoredRole) {
        let name = role.name.clone();
        store.set_value(ROLES, name.clone(), Some(role.encode_to_vec().into()));
        self.roles.insert(name.clone(), role);
        for user in self.users_with(&name) {
            self.users.insert(user.name.clone(), self.account(user));
        }
    }

    /// Deletes a role, and takes it from its users.
    pub(super) fn delete_role(&mut self, store: &Store, name: &Bytes) {
        store.set_value(ROLES, name.clone(), None);
        self.roles.remove(name);
        for mut user in self.users_with(name) {
            user.roles.retain(|role| role != name);
            self.put_user(store, user);
        }
    }

    fn users_with(&self, role: &[u8]) -> Vec<StoredUser> {
        let users = self.users.values().map(|account| &account.user);
        users.filter(|user| user.has_role(role)).cloned().collect()
    }

    /// Returns the permissions of all roles of a user, in the order of the rows.
    pub(super) fn permissions<'a>(
        &'a self,
        user: &'a StoredUser,
    ) -> impl Iterator<Item = &'a KeyPermission> {
        user.roles.iter().filter_map(|name| self.roles.get(name)).flat_map(|role| &role.permissions)
    }

    fn account(&self, user: StoredUser) -> Account {
        let [read, write] =
            [Right::Read, Right::Write].map(|right| Ranges::new(right, self.permissions(&user)));
        Account { is_root: user.has_role(ROOT.as_bytes()), user, read, write }
    }
}

/// Leaves out the hash of the password.
impl fmt::Debug for StoredUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredUser").field("name", &self.name).finish_non_exhaustive()
    }
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Auth").field("revision", &self.revision).finish_non_exhaustive()
    }
}

/// Decodes all rows of a bucket. They are copied, so that they keep no page of the database in memory.
fn load_bucket<M: Message + Default>(
    store: &Store,
    bucket: &'static str,
) -> Result<BTreeMap<Bytes, M>, StoreError> {
    let decode = |(key, value): (Bytes, Bytes)| match M::decode(&*value) {
        Ok(row) => Ok((Bytes::copy_from_slice(&key), row)),
        Err(_) => Err(invalid(bucket, &key, "the value is not a user or a role")),
    };
    store.values(bucket)?.into_iter().map(decode).collect()
}

fn invalid(bucket: &'static str, key: &[u8], reason: &'static str) -> StoreError {
    StoreError::Invalid { bucket, key: key.into(), reason }
}
