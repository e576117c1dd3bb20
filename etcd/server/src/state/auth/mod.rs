//! Users and roles, in etcd's buckets.
//!
//! ```text
//! rights    the keys that a user may read or write
//! records   Auth: users and roles in memory and in the database
//! access    checks a request against the rights of its user
//! change    the entries that change users and roles
//! tokens    the simple tokens of those who have logged in
//! ```
//!
//! Names are bytes here, because etcd up to 3.6 accepts names that are not UTF-8.

mod access;
mod change;
mod records;
mod rights;
#[cfg(test)]
mod tests;
mod tokens;

pub(crate) use access::Access;
pub(crate) use change::{AuthChange, hash_password, tags};
pub(crate) use records::{Auth, ROOT};
pub(crate) use rights::Right;
pub(crate) use tokens::Tokens;
