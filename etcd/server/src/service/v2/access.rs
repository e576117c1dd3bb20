//! Finds the user of a request of the v2 API, and checks the rights.

use super::V2;
use super::accounts::{ROOT, Role, User, from_json};
use super::auth::{GUEST, ROLES, Source, USERS, is_name, is_on};
use crate::auth::login::{self, LOGGED_CHARS_MAX};
use crate::mutex::lock;
use base64::prelude::{BASE64_STANDARD, Engine};
use raftwire_v2::Store;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use std::collections::BTreeSet;
use std::sync::Mutex;
use tracing::warn;

/// A digest of the last right password on a connection, and of its hash. With it, later requests skip bcrypt.
#[derive(Debug, Default)]
pub(crate) struct LastPassword(Mutex<Option<[u8; 32]>>);

/// What a request says about its user.
#[derive(Clone, Copy)]
pub(crate) struct Credentials<'a> {
    /// The field `Authorization`, or nothing.
    pub(crate) authorization: &'a [u8],
    /// The common name of the client's certificate, if that stands for a user.
    pub(crate) common_name: Option<&'a str>,
    pub(crate) last_password: &'a LastPassword,
}

/// The permission that a watcher must keep for as long as it runs.
pub(crate) struct WatchRight {
    /// The user of the password, or else the common name of the certificate. It is empty for a guest.
    name: Box<str>,
    has_password: bool,
    key: Box<[u8]>,
    is_recursive: bool,
}

impl WatchRight {
    /// `is_verified` says that [`V2::may_access`] has accepted the credentials. Otherwise the password's user is ignored.
    pub(crate) fn new(
        credentials: Credentials<'_>,
        is_verified: bool,
        key: &[u8],
        is_recursive: bool,
    ) -> Self {
        let user = basic(credentials.authorization).filter(|_| is_verified).map(|(name, _)| name);
        let name = user.as_deref().or(credentials.common_name).unwrap_or_default().into();
        Self { name, has_password: user.is_some(), key: key.into(), is_recursive }
    }

    pub(super) fn bytes(&self) -> usize {
        self.name.len() + self.key.len()
    }

    /// Decides as [`V2::may_access`] does. It counts no reads, because etcd makes none here.
    pub(super) fn holds(&self, store: &Store) -> bool {
        let allows = |role: &str, is_recursive| {
            let role = match role {
                ROOT => Some(Role::with_all_keys(ROOT)),
                _ => stored::<Role>(store, ROLES, role),
            };
            role.is_some_and(|role| role.allows(&self.key, false, is_recursive))
        };
        match stored::<User>(store, USERS, &self.name) {
            None if self.has_password => false,
            _ if !is_on(store) => true,
            None => allows(GUEST, false),
            Some(user) => BTreeSet::from_iter(user.with_own_role().roles())
                .into_iter()
                .any(|role| allows(role, self.is_recursive)),
        }
    }
}

impl V2 {
    /// Returns whether the client may see and change users, roles and members.
    pub(crate) async fn is_root(&self, credentials: Credentials<'_>) -> bool {
        let has_role = |user: User| user.roles().iter().any(|role| role == ROOT);
        !self.has_auth() || self.log_in(credentials).await.is_some_and(has_role)
    }

    /// Returns whether the client may read or write a key while the authentication is on.
    pub(crate) async fn may_access(
        &self,
        credentials: Credentials<'_>,
        key: &[u8],
        writes: bool,
        is_recursive: bool,
    ) -> bool {
        let Some(user) = self.log_in(credentials).await else {
            // As in etcd, a guest needs no prefix for a recursive request.
            let allows = |role: Role| role.allows(key, writes, false);
            return credentials.authorization.is_empty()
                && self.role(GUEST, Source::Memory).await.is_ok_and(allows);
        };
        // A user may name one role many times.
        for role in BTreeSet::from_iter(user.roles()) {
            if self
                .role(role, Source::Memory)
                .await
                .is_ok_and(|it| it.allows(key, writes, is_recursive))
            {
                return true;
            }
        }
        false
    }

    /// Returns the user of the password, or else of the certificate.
    async fn log_in(&self, credentials: Credentials<'_>) -> Option<User> {
        if credentials.authorization.is_empty() {
            return self.user(credentials.common_name?, Source::Memory).await.ok();
        }
        let (name, password) = basic(credentials.authorization)?;
        let (name, password) = (name.as_str(), password.as_slice());
        let user = self.user(name, Source::Memory).await.ok()?;
        let digest = Some(
            Sha256::new().chain_update(&user.password).chain_update(password).finalize().into(),
        );
        let is_known = *lock(&credentials.last_password.0) == digest;
        if !is_known
            && !login::verify(&self.member, password, user.password.as_bytes()).await.ok()?
        {
            let user: String = name.chars().take(LOGGED_CHARS_MAX).collect();
            warn!(user, "incorrect password for the v2 API");
            return None;
        }
        *lock(&credentials.last_password.0) = digest;
        Some(user)
    }
}

/// Returns the name and the password in the field `Authorization`.
fn basic(authorization: &[u8]) -> Option<(String, Vec<u8>)> {
    let (scheme, encoded) = authorization.split_at_checked(b"Basic ".len())?;
    let pair =
        BASE64_STANDARD.decode(encoded).ok().filter(|_| scheme.eq_ignore_ascii_case(b"Basic "))?;
    let mut parts = pair.splitn(2, |byte| *byte == b':');
    Some((str::from_utf8(parts.next()?).ok()?.to_owned(), parts.next()?.to_vec()))
}

/// Reads a user or a role.
fn stored<T: DeserializeOwned + Default>(store: &Store, dir: &str, name: &str) -> Option<T> {
    let path = is_name(name).then(|| format!("{dir}{name}"))?;
    from_json(store.value(path.as_bytes())?).ok()
}
