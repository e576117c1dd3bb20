//! A member of an etcd cluster, with a key-value store.
//!
//! Users run the program `raftwire-etcd`. This library is internal: any release may change it.
//!
//! | module | contents |
//! |---|---|
//! | [`program`] | the program, with etcd's flags |
//! | [`messages`] | the messages of etcd's API |
//! | [`world`] | what the simulator replaces |
//! | [`parts`] | what tests and benchmarks need from inside a member |
//!
//! Messages, log, snapshots and database have etcd's formats. The member refuses data and entries
//! that need a feature which it lacks, such as those of a newer etcd.
//!
//! # Inside
//!
//! Each module uses only those before it. The last two only give public names to the others.
//!
//! ```text
//! messages    etcd's messages, generated from proto/etcd
//! mutex       locks that survive a panic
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
//! parts
//! program
//! ```

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod auth;
mod bootstrap;
mod client;
mod config;
mod error;
#[cfg(feature = "__fuzzing")]
pub mod fuzzing;
mod member;
pub mod messages;
mod metrics;
mod mutex;
pub mod parts;
mod peer;
pub mod program;
mod service;
mod state;
mod tasks;
pub mod world;
