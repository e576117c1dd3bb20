//! A member of an etcd cluster, with a key-value store.
//!
//! | module | contents |
//! |---|---|
//! | [`Server`] | a running member, with the operations for its clients |
//! | [`kv`] | the keys and values |
//! | [`api`] | etcd's v3 API |
//! | [`program`] | the program `raftwire-etcd`, with etcd's flags |
//!
//! Messages, log, snapshots and database have etcd's formats. The member refuses data and entries
//! that need a feature which it lacks, such as authentication.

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
