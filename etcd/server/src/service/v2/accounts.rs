//! The users and roles of the v2 API, in the JSON of requests and of the store.
//!
//! Go distinguishes a missing list from an empty one, and etcd returns each as it was given.

use super::Failure;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;

/// The name of the user and of the role that may do everything.
pub(super) const ROOT: &str = "root";

type List = Option<Vec<String>>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct User {
    pub(super) user: String,
    /// The password in a request, and its hash in the store.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) password: String,
    pub(super) roles: List,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) grant: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) revoke: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Role {
    pub(super) role: String,
    pub(super) permissions: Permissions,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) grant: Option<Permissions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) revoke: Option<Permissions>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Permissions {
    kv: Patterns,
}

/// Keys, and prefixes that end with `*`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Patterns {
    read: List,
    write: List,
}

/// Returns the refusal of a change of users or roles.
pub(super) fn refusal(status: u16, text: impl std::fmt::Display) -> Failure {
    Failure::refused(status, format!("auth: {text}"))
}

impl User {
    pub(super) fn roles(&self) -> &[String] {
        self.roles.as_deref().unwrap_or_default()
    }

    /// Gives the user `root` the role `root`.
    pub(super) fn with_own_role(mut self) -> Self {
        if self.user == ROOT && !self.roles().iter().any(|role| role == ROOT) {
            self.roles.get_or_insert_default().push(ROOT.to_owned());
        }
        self
    }

    /// Returns this user with the roles that a request grants and revokes.
    pub(super) fn changed(&self, Self { user, grant, revoke, .. }: &Self) -> Result<Self, Failure> {
        let mut roles = BTreeSet::from_iter(self.roles().to_vec());
        if let Some(role) = grant.iter().find(|role| !roles.insert((*role).clone())) {
            return Err(refusal(409, format!("Granting duplicate role {role} for user {user}")));
        }
        if let Some(role) = revoke.iter().find(|role| !roles.remove(*role)) {
            return Err(refusal(409, format!("Revoking ungranted role {role} for user {user}")));
        }
        let (password, roles) = (self.password.clone(), Some(Vec::from_iter(roles)));
        Ok(Self { user: self.user.clone(), password, roles, ..Self::default() })
    }
}

impl Role {
    /// Returns a role that may read and write all keys.
    pub(super) fn with_all_keys(name: &str) -> Self {
        let all = Some(vec!["/*".to_owned()]);
        let permissions = Permissions { kv: Patterns { read: all.clone(), write: all } };
        Self { role: name.to_owned(), permissions, ..Self::default() }
    }

    /// Returns whether the role may read or write a key. Only a prefix allows a recursive request.
    pub(super) fn allows(&self, key: &[u8], writes: bool, is_recursive: bool) -> bool {
        let Patterns { read, write } = &self.permissions.kv;
        let matches = |pattern: &String| match pattern.strip_suffix('*') {
            Some(prefix) => key.starts_with(prefix.as_bytes()),
            None => !is_recursive && key == pattern.as_bytes(),
        };
        self.role == ROOT || if writes { write } else { read }.iter().flatten().any(matches)
    }

    /// Returns this role with the patterns that a request grants and revokes.
    pub(super) fn changed(&self, request: &Self) -> Result<Self, Failure> {
        let change = |kind: &str, list: fn(&Patterns) -> &List| {
            let of = |it: &Option<Permissions>| {
                it.iter().flat_map(|it| list(&it.kv).clone()).flatten().collect::<Vec<_>>()
            };
            let mut patterns =
                BTreeSet::from_iter(list(&self.permissions.kv).clone().unwrap_or_default());
            if let Some(twice) =
                of(&request.grant).into_iter().find(|it| !patterns.insert(it.clone()))
            {
                return Err(refusal(409, format!("Granting duplicate {kind} permission {twice}")));
            }
            for pattern in of(&request.revoke) {
                patterns.remove(&pattern);
            }
            Ok(Some(Vec::from_iter(patterns)))
        };
        let kv = Patterns {
            read: change("read", |it| &it.read)?,
            write: change("write", |it| &it.write)?,
        };
        Ok(Self { role: self.role.clone(), permissions: Permissions { kv }, ..Self::default() })
    }
}

impl Permissions {
    pub(super) fn is_empty(&self) -> bool {
        [&self.kv.read, &self.kv.write].into_iter().flatten().all(Vec::is_empty)
    }
}

/// Reads the first value of JSON as leniently as Go does. The fields of `T` must have names in lower case.
pub(crate) fn from_json<T: DeserializeOwned + Default>(json: &[u8]) -> serde_json::Result<T> {
    /// Go ignores the case of names, and takes `null` for a missing field. `serde_json` has limited the depth.
    fn lenient(value: Value) -> Value {
        let Value::Object(fields) = value else { return value };
        let fields = fields.into_iter().filter(|(_, value)| !value.is_null());
        fields.map(|(name, value)| (name.to_lowercase(), lenient(value))).collect()
    }
    match serde_json::Deserializer::from_slice(json).into_iter().next().transpose()? {
        None => Err(serde_json::Error::custom("unexpected end of JSON input")),
        Some(Value::Null) => Ok(T::default()),
        Some(value) => serde_json::from_value(lenient(value)),
    }
}
