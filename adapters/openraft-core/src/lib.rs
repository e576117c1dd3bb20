//! raftwire's networks for openraft 0.9 and 0.10.
//!
//! Applications use `raftwire-openraft-010` or `raftwire-openraft-09`. Each package turns on the feature of its release, and
//! re-exports that release's module together with the items below.
//!
//! # Inside
//!
//! Each module uses only those above it in this table. Only the last two know openraft, and they do not use each other.
//! No files depend on each other in a circle. `layers.rs` has the tests.
//!
//! | module | job |
//! |---|---|
//! | `mutex` | locks a mutex |
//! | `error` | the error of a call between nodes |
//! | `format` | turns an application's values into bytes |
//! | `wire` | turns openraft's requests, answers and ids into the transport's |
//! | `traits` | what the network needs to know of an application's nodes and snapshots |
//! | `host` | the port, the addresses and the calls that all groups of a process share |
//! | `group` | one raft on one host, and the requests that it receives |
//! | `client` | the requests that a raft sends to one other node |
//! | `forwarder` | sends writes and reads to the leader |
//! | `commands` | an entry's data that keeps its encoding |
//! | `allocator` | tunes glibc for the size of a request |
//! | `v09` | implements the traits of openraft 0.9, with the feature `openraft-09` |
//! | `v010` | implements the traits of openraft 0.10, with the feature `openraft-010` |
//!
//! # Copies
//!
//! The adapters replicate a command of type `Bytes` with only the copies of [`raftwire::buf`]. The table lists the other copies.
//! [`Commands`] are copied when they are created or joined, and are then treated as `Bytes`.
//! The size limits in the table have no recorded measurement. `tests/shared/allocations.rs` counts the allocations of a write.
//!
//! | what is copied | when | why |
//! |---|---|---|
//! | a value that is not `Bytes`, even a `Vec<u8>` | whenever it is encoded or decoded | A [`Format`] only borrows the value that it encodes, and a decoded value owns its memory. |
//! | a field of type `Bytes` | whenever [`Prost`] decodes it | A small field would keep its whole command alive. |
//! | a command that is not `Bytes`, by encoding and decoding | before a `Forwarder` writes it | An entry that the leader cannot send would cause an election. |
//! | a command in any format but [`Raw`], by decoding | once for all followers, when the leader sends it | `client_write` checks nothing, and the followers must apply the leader's command. |
//! | a command of up to 4 KiB, in the same way | again if [`Packing`] joins it with others | Commands that pass the check alone may fail together. |
//! | an encoded command for the leader | if its format writes into a pooled buffer | A slow call would occupy that buffer. Copies of up to 2 KiB share an allocation. |
//! | a forwarded response | always, at the leader | The answer of a call is one buffer, which also holds the log id. |
//! | a forwarded response, by encoding and decoding | at the leader | A response that would arrive changed is an error. |
//! | a forwarded command or response of up to 2 KiB | if its format may keep the bytes, as [`Raw`] does | Such values share a block, which one of them would pin. |

#![forbid(unsafe_code)]
#![warn(missing_docs)]
#![cfg_attr(
    not(all(feature = "openraft-09", feature = "openraft-010")),
    allow(dead_code, reason = "some shared code serves only one release")
)]

mod allocator;
mod client;
mod commands;
mod error;
mod format;
mod forwarder;
mod group;
mod host;
#[cfg(test)]
mod layers;
mod mutex;
mod traits;
#[cfg(feature = "openraft-010")]
pub mod v010;
#[cfg(feature = "openraft-09")]
pub mod v09;
mod wire;

pub use allocator::raise_glibc_thresholds;
pub use commands::Commands;
pub use error::{Error, ErrorKind};
#[cfg(feature = "postcard")]
pub use format::Postcard;
#[cfg(feature = "serde")]
pub use format::Serde;
#[cfg(feature = "__fuzzing")]
pub use format::TARGETS as FUZZ_TARGETS;
pub use format::{BoxError, Format, Prost, Raw, RoundTrip, Shortcuts};
pub use forwarder::{Forwarder, Packing};
pub use host::config::HostConfig;
pub use host::handle::Host;
pub use host::method::Method;
pub use traits::{NodeAddress, SnapshotData};
pub use wire::id::{NodeId, member_of};
pub use wire::release::AppTypes;
