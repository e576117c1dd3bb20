//! Tools for the tests of the other crates.
//!
//! | item | for | feature |
//! |---|---|---|
//! | [`FaultDisk`] | a disk in memory that simulates crashes and errors | |
//! | [`CountingAllocator`] | counts the allocations of a process | |
//! | [`alone`] | gives a test a process of its own | |
//! | [`linearize`] | checks whether a history of reads and writes is linearizable | |
//! | [`wal`] | records and options for tests of the log | |
//! | `fuzzing` | the fuzz targets of the storage, which tests also run over the committed corpus | `fuzzing` |
//! | `authority` | certificates | `net` |
//! | `links` | a network in memory with slow links | `net` |
//! | `port` | reserves a port for a member that starts later | `net` |
//! | `proxy` | a TCP proxy that splits, joins and drops bytes | `net` |
//! | `group` | a raft group in one thread | `raft` |
//! | `raft_script` | reads the test scripts of Go's raft | `raft` |
//! | `servers` | members in the process of the test | `member` |
//! | `released` | the data that earlier commits wrote | `member` |
//! | `client` | a client of etcd's API | `member` |
//!
//! With the features, a crate's tests compile only the crates that they use.

#![deny(unsafe_code)]
#![allow(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "a test fails by panicking, its helpers too"
)]

mod allocator;
#[cfg(feature = "net")]
pub mod authority;
#[cfg(feature = "member")]
pub mod client;
mod disk;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
#[cfg(feature = "raft")]
pub mod group;
pub mod history;
pub mod linearize;
#[cfg(feature = "net")]
pub mod links;
#[cfg(feature = "net")]
pub mod port;
mod process;
#[cfg(feature = "net")]
pub mod proxy;
#[cfg(feature = "raft")]
pub mod raft_script;
#[cfg(feature = "member")]
pub mod released;
#[cfg(feature = "member")]
pub mod servers;
pub mod wal;

pub use allocator::CountingAllocator;
pub use disk::{FaultDisk, SECTOR_BYTES};
pub use process::alone;
pub use raftwire_storage::disk::Disk;
