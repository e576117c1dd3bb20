//! The service on openraft. Each release has its types and its way to apply an entry, and includes `node.rs`.

#![allow(clippy::duplicate_mod, reason = "the same code uses the types of each release")]

pub(super) mod v010;
pub(super) mod v09;
