//! A member of an etcd cluster, with a key-value store.
//!
//! | module | contents |
//! |---|---|
//! | [`Server`] | a running member, with the operations for its clients |
//! | [`kv`] | the keys and values |
//! | [`api`] | etcd's v3 API |
//! | [`program`] | the program `raftwire-etcd`, with etcd's flags |
//!
//! Messages, log, snapshots and database have etcd's formats. But this member ignores some requests
//! in the log, such as those for users, so it must not be in one cluster with members of etcd yet.

#![forbid(unsafe_code)]

pub mod api;
mod duties;
pub mod kv;
mod member_checks;
pub mod messages;
mod peer_client;
pub mod program;
mod publish;
mod server;

pub use duties::lead;
pub use server::Server;
