//! The entries that change users and roles.

use super::order;
use super::rights::has_keys;
use super::rows::{Auth, ROOT, StoredRole, StoredUser};
use crate::error::Error;
use crate::messages::{KeyPermission, UserAddOptions};
use crate::state::cluster_version::ClusterVersion;
use crate::state::tags;
use crate::state::wire::{Malformed, decode_flat, find_bytes, last_bytes};
use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use raftwire_mvcc::Store;
use std::fmt;
use tracing::info;

/// A name is a key of the database, which has no longer keys.
const NAME_BYTES_MAX: usize = 32 << 10;
/// How much of a name a log line has.
const LOGGED_BYTES_MAX: usize = 256;

/// A change of users or roles. Only root may make one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AuthChange {
    Enable,
    Disable,
    AddUser { user: Bytes, password: Password, options: UserAddOptions },
    DeleteUser { user: Bytes },
    ChangePassword { user: Bytes, password: Password },
    GrantRole { user: Bytes, role: Bytes },
    RevokeRole { user: Bytes, role: Bytes },
    AddRole { role: Bytes },
    DeleteRole { role: Bytes },
    GrantPermission { role: Bytes, permission: Option<KeyPermission> },
    RevokePermission { role: Bytes, key: Bytes, range_end: Bytes },
}

/// A password in an entry.
#[derive(Clone, PartialEq, Eq)]
pub(crate) enum Password {
    /// The hash in base64.
    Hashed(Bytes),
    /// etcd 3.4 writes the password itself, and each member hashes it.
    Plain(Bytes),
}

impl AuthChange {
    /// Reads the request in a field of an entry. Returns `None` if the tag is not that of a change.
    pub(in crate::state) fn read(tag: u32, request: &[u8]) -> Result<Option<Self>, Malformed> {
        // The names stay for long, so they must not keep the buffer of the entry.
        let field = |tag| last_bytes(request, tag).map(Bytes::copy_from_slice);
        let password = |hashed_tag| -> Result<_, Malformed> {
            let (plain, hashed) = (field(2)?, field(hashed_tag)?);
            Ok(if hashed.is_empty() { Password::Plain(plain) } else { Password::Hashed(hashed) })
        };
        Ok(Some(match tag {
            tags::ENABLE => Self::Enable,
            tags::DISABLE => Self::Disable,
            tags::ADD_USER => {
                let options = field(3)?;
                let options = decode_flat(&options, &options)?;
                Self::AddUser { user: field(1)?, password: password(4)?, options }
            }
            tags::DELETE_USER => Self::DeleteUser { user: field(1)? },
            tags::CHANGE_PASSWORD => {
                Self::ChangePassword { user: field(1)?, password: password(3)? }
            }
            tags::GRANT_ROLE => Self::GrantRole { user: field(1)?, role: field(2)? },
            tags::REVOKE_ROLE => Self::RevokeRole { user: field(1)?, role: field(2)? },
            tags::ADD_ROLE => Self::AddRole { role: field(1)? },
            tags::DELETE_ROLE => Self::DeleteRole { role: field(1)? },
            tags::GRANT_PERMISSION => {
                let permission = find_bytes(request, 2)?.map(Bytes::copy_from_slice);
                let permission = permission.map(|it| decode_flat(&it, &it)).transpose()?;
                Self::GrantPermission { role: field(1)?, permission }
            }
            tags::REVOKE_PERMISSION => {
                Self::RevokePermission { role: field(1)?, key: field(2)?, range_end: field(3)? }
            }
            _ => return Ok(None),
        }))
    }

    /// Hashes a plain password. Call it before you lock the state, because it takes long.
    pub(in crate::state) fn hash_password(
        &mut self,
        cost: u32,
        version: ClusterVersion,
    ) -> Result<(), Error> {
        if let Self::AddUser { password, .. } | Self::ChangePassword { password, .. } = self
            && let Password::Plain(plain) = password
        {
            let is_missing = plain.is_empty() && !version.needs_plain_passwords();
            let hash = if is_missing { String::new() } else { hash_password(plain, cost)? };
            *password = Password::Hashed(hash.into());
        }
        Ok(())
    }

    /// Executes the change, and logs it. After an error nothing has changed.
    pub(in crate::state) fn apply(
        &self,
        auth: &mut Auth,
        store: &Store,
        version: ClusterVersion,
    ) -> Result<(), Error> {
        let (event, user, role) = match self {
            Self::Enable if auth.is_enabled => return Ok(()),
            Self::Enable => return enable(auth, store),
            Self::Disable if !auth.is_enabled => return Ok(()),
            Self::Disable => {
                auth.set_enabled(store, false);
                ("disabled authentication", None, None)
            }
            Self::AddUser { user, password, options } => {
                check_new(user, auth.user(user).is_some(), [Error::UserEmpty, Error::UserExists])?;
                let new = StoredUser {
                    name: user.clone(),
                    options: Some(*options),
                    ..Default::default()
                };
                let is_stored = new.may_have_password();
                auth.put_user(store, with_password(new, is_stored.then_some(password))?);
                ("added a user", Some(user), None)
            }
            Self::DeleteUser { user } => {
                protect_root(auth, &[user])?;
                find_user(auth, user)?;
                auth.delete_user(store, user);
                ("deleted a user", Some(user), None)
            }
            Self::ChangePassword { user, password } => {
                let old = find_user(auth, user)?;
                let is_stored = old.may_have_password() || version.stores_useless_rows();
                auth.put_user(store, with_password(old, is_stored.then_some(password))?);
                ("changed a password of a user", Some(user), None)
            }
            Self::GrantRole { user, role } => {
                let mut changed = find_user(auth, user)?;
                if role != ROOT {
                    find_role(auth, role)?;
                }
                let Err(position) = changed.roles.binary_search(role) else { return Ok(()) };
                changed.roles.insert(position, role.clone());
                auth.put_user(store, changed);
                ("granted a role to a user", Some(user), Some(role))
            }
            Self::RevokeRole { user, role } => {
                protect_root(auth, &[user, role])?;
                let mut changed = find_user(auth, user)?;
                remove(&mut changed.roles, |it| it == role, Error::RoleNotGranted)?;
                auth.put_user(store, changed);
                ("revoked a role from a user", Some(user), Some(role))
            }
            Self::AddRole { role } => {
                check_new(role, auth.role(role).is_some(), [Error::RoleEmpty, Error::RoleExists])?;
                auth.put_role(store, StoredRole { name: role.clone(), permissions: Vec::new() });
                ("created a role", None, Some(role))
            }
            Self::DeleteRole { role } => {
                protect_root(auth, &[role])?;
                find_role(auth, role)?;
                auth.delete_role(store, role);
                ("deleted a role", None, Some(role))
            }
            Self::GrantPermission { role, permission } => {
                let permission = permission.clone().ok_or(Error::PermissionNotGiven)?;
                if !version.stores_empty_permissions() {
                    check_permission(&permission)?;
                }
                auth.put_role(store, with_permission(find_role(auth, role)?, permission, version));
                ("granted a permission to a role", None, Some(role))
            }
            Self::RevokePermission { role, key, range_end } => {
                let mut changed = find_role(auth, role)?;
                let is_meant = |it: &KeyPermission| it.key == key && it.range_end == range_end;
                remove(&mut changed.permissions, is_meant, Error::PermissionNotGranted)?;
                auth.put_role(store, changed);
                ("revoked a permission from a role", None, Some(role))
            }
        };
        auth.raise_revision(store);
        let [user, role] = [user, role].map(|name| {
            name.map(|name| String::from_utf8_lossy(&name[..name.len().min(LOGGED_BYTES_MAX)]))
        });
        info!("user-name" = user.as_deref(), "role-name" = role.as_deref(), "{event}");
        Ok(())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

/// Returns the hash of a password as an entry has it: in Go's format, and then in base64.
pub(crate) fn hash_password(password: &[u8], cost: u32) -> Result<String, Error> {
    let hash = bcrypt::hash_with_result(password, cost);
    let hash = hash.map_err(|error| Error::Crypto { cause: error.to_string() })?;
    Ok(BASE64_STANDARD.encode(hash.format_for_version(bcrypt::Version::TwoA)))
}

/// Refuses a name that the database cannot store. etcd would end at the entry.
pub(crate) const fn check_name(name: &[u8]) -> Result<(), Error> {
    if name.len() > NAME_BYTES_MAX {
        Err(Error::NameTooLong { max: NAME_BYTES_MAX })
    } else {
        Ok(())
    }
}

/// Refuses a permission that covers no key.
pub(crate) fn check_permission(permission: &KeyPermission) -> Result<(), Error> {
    if has_keys(permission) { Ok(()) } else { Err(Error::InvalidAuthChange) }
}

/// As in etcd, this is the only change that leaves the revision as it is.
fn enable(auth: &mut Auth, store: &Store) -> Result<(), Error> {
    if !auth.user(ROOT.as_bytes()).ok_or(Error::NoRootUser)?.has_role(ROOT.as_bytes()) {
        return Err(Error::NoRootRole);
    }
    auth.set_enabled(store, true);
    info!("enabled authentication");
    Ok(())
}

/// Refuses a change whose names are all `root` while the authentication is on. It could lock everybody out.
fn protect_root(auth: &Auth, names: &[&Bytes]) -> Result<(), Error> {
    let is_refused = auth.is_enabled && names.iter().all(|name| *name == ROOT);
    if is_refused { Err(Error::InvalidAuthChange) } else { Ok(()) }
}

fn check_new(name: &[u8], is_taken: bool, [empty, taken]: [Error; 2]) -> Result<(), Error> {
    match name.len() {
        0 => Err(empty),
        _ if is_taken => Err(taken),
        _ => check_name(name),
    }
}

fn find_user(auth: &Auth, name: &[u8]) -> Result<StoredUser, Error> {
    auth.user(name).cloned().ok_or(Error::UserNotFound)
}

fn find_role(auth: &Auth, name: &[u8]) -> Result<StoredRole, Error> {
    auth.role(name).cloned().ok_or(Error::RoleNotFound)
}

fn with_password(user: StoredUser, password: Option<&Password>) -> Result<StoredUser, Error> {
    let hash = match password {
        None => Some(Vec::new()),
        Some(Password::Hashed(text)) => decode_like_go(text),
        Some(Password::Plain(_)) => None,
    };
    Ok(StoredUser { password: hash.ok_or(Error::NoPasswordUser)?.into(), ..user })
}

/// Decodes base64. Go skips line breaks, and ignores the unused bits of the last character.
fn decode_like_go(text: &[u8]) -> Option<Vec<u8>> {
    let text: Vec<_> = text.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect();
    GeneralPurpose::new(&STANDARD, PAD.with_decode_allow_trailing_bits(true)).decode(text).ok()
}

/// As in etcd, a permission can replace only the first one that has its key.
fn with_permission(
    mut role: StoredRole,
    new: KeyPermission,
    version: ClusterVersion,
) -> StoredRole {
    match role.permissions.iter_mut().find(|it| it.key == new.key) {
        Some(old) if old.range_end == new.range_end => *old = new,
        _ => {
            role.permissions.push(new);
            order::sort(&mut role.permissions, version.shifts_of_go());
        }
    }
    role
}

/// Removes all items that are meant. Fails with `missing` if there is none.
fn remove<T>(
    list: &mut Vec<T>,
    is_meant: impl Fn(&T) -> bool,
    missing: Error,
) -> Result<(), Error> {
    let before = list.len();
    list.retain(|item| !is_meant(item));
    if list.len() < before { Ok(()) } else { Err(missing) }
}
