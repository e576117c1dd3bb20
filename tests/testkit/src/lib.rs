//! Tools for the tests of the other crates.
//!
//! | item | for | feature |
//! |---|---|---|
//! | [`FaultDisk`] | a disk in memory that simulates crashes and errors | |
//! | [`CountingAllocator`] | counts the allocations of a process | |
//! | [`alone()`] | gives a test a process of its own | |
//! | [`deadline()`] | ends a test that hangs | |
//! | `process` | processes and folders that end with the test program | |
//! | [`linearize`] | checks whether a history of reads and writes is linearizable | |
//! | [`wal`] | records and options for tests of the log | |
//! | `fuzzing` | the fuzz targets of the storage, which tests also run over the committed corpus | `fuzzing` |
//! | `authority` | certificates | `authority` or `net` |
//! | `http_proxy` | a proxy for HTTP and SOCKS | `net` |
//! | `lan` | a network in memory with delays below a millisecond | `net` |
//! | `links` | a network in memory with slow links | `net` |
//! | `port` | reserves a port for a member that starts later | `net` |
//! | `proxy` | a TCP proxy that splits, joins and drops bytes | `net` |
//! | `tcp` | starts a transport on a free port | `net` |
//! | `until`, `block_until` | wait for a condition | `net` |
//! | `group` | a raft group in one thread | `raft` |
//! | `raft_script` | reads the test scripts of Go's raft | `raft` |
//!
//! With the features, a crate's tests compile only the crates that they use. `raftwire-memberkit` has the tools that need
//! the server.
//!
//! The enums are exhaustive, because only this repository uses the crate.

#![allow(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "a test fails by panicking, its helpers too"
)]

mod allocator;
mod alone;
#[cfg(feature = "authority")]
pub mod authority;
mod deadline;
mod disk;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
#[cfg(feature = "raft")]
pub mod group;
pub mod history;
#[cfg(feature = "net")]
pub mod http_proxy;
#[cfg(feature = "net")]
pub mod lan;
pub mod linearize;
#[cfg(feature = "net")]
pub mod links;
#[cfg(feature = "net")]
mod poll;
#[cfg(feature = "net")]
pub mod port;
#[cfg(unix)]
pub mod process;
#[cfg(feature = "net")]
pub mod proxy;
#[cfg(feature = "raft")]
pub mod raft_script;
#[cfg(feature = "net")]
pub mod tcp;
pub mod wal;

pub use allocator::CountingAllocator;
pub use alone::alone;
pub use deadline::deadline;
pub use disk::{FaultDisk, SECTOR_BYTES};
#[cfg(feature = "net")]
pub use poll::{block_until, block_within, poll_within, until};
pub use raftwire_storage::disk::Disk;
