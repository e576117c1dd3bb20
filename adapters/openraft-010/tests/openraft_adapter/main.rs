//! The adapter with real rafts, and against a follower whose answers the test writes.

#![allow(clippy::unwrap_used, reason = "a test")]

mod contract;
mod memory;
mod node;
mod scripted;
mod snapshots;
#[path = "../../examples/openraft_kv/store.rs"]
mod store;
