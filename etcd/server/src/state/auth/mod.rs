//! Users and roles, in etcd's buckets.
//!
//! ```text
//! rights    the keys that a user may read or write
//! tree      etcd's answer for a range that ends before it begins
//! rows      Auth: users and roles in memory and in the database
//! access    checks a request against the rights of its user
//! order     sorts permissions as Go does
//! change    the entries that change users and roles
//! tokens    the simple tokens of those who have logged in
//! watches   ends the watches whose users lose their rights
//! ```
//!
//! Names are bytes here, because etcd up to 3.6 accepts names that are not UTF-8.

mod access;
mod change;
mod order;
mod rights;
mod rows;
#[cfg(test)]
mod tests;
mod tokens;
mod tree;
mod watches;

pub(crate) use access::Access;
pub(crate) use change::{AuthChange, check_name, check_permission, hash_password};
pub(crate) use rights::Right;
pub(crate) use rows::{Auth, ROOT};
pub(crate) use tokens::Tokens;
pub(crate) use watches::{OwnedStream, OwnedStreams, Owner, cancel_reason};
