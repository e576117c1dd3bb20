//! A member of an etcd cluster, with a key-value store.
//!
//! | item | contents |
//! |---|---|
//! | [`Server`] | a running member, with the operations for its clients |
//! | [`kv`] | the keys and values |
//! | [`api`] | etcd's v3 API |
//! | [`messages`] | the messages of that API |
//! | [`program`] | the program `raftwire-etcd`, with etcd's flags |
//!
//! Messages, log, snapshots and database have etcd's formats. The member refuses data and entries
//! that need a feature which it lacks, such as those of a newer etcd.
//!
//! # Inside
//!
//! Each module uses only those before it. The last three only give public names to the others.
//!
//! ```text
//! messages    etcd's messages, generated from proto/etcd
//! error       each error, with etcd's code and text
//! world       the disk and the network, which the simulator replaces
//! config      flags, variables or a file become one validated Config
//! metrics     the registry, and etcd's names
//! state       what an entry does. No clock, no network
//! member      propose, read, leadership, budgets
//! auth        a token, a password or a certificate becomes a Caller
//! peer        HTTP between members, in both directions
//! service     a type for each service, and the table of methods. No HTTP
//! client      listeners, gRPC, and plain HTTP
//! tasks       what runs by itself
//! bootstrap   found, join, start and stop
//! kv
//! api
//! program
//! ```
//!
//! # Exhaustive enums
//!
//! The enums without `#[non_exhaustive]` were released that way. Callers may match all their variants,
//! so these enums get neither that attribute nor a new variant.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod api;
mod auth;
mod bootstrap;
mod client;
mod config;
mod error;
#[cfg(feature = "__fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
pub mod kv;
mod member;
pub mod messages;
mod metrics;
mod peer;
pub mod program;
mod service;
mod state;
mod tasks;
#[doc(hidden)]
pub mod world;

pub use api::lead;
pub use member::Server;
