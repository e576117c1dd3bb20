//! The adapter with real rafts, and against a follower whose answers the test writes.

#![allow(clippy::unwrap_used, reason = "a test")]

mod allocator;
mod bounds;
mod cluster;
mod scripted;
#[path = "../../examples/openraft_kv/store.rs"]
mod store;
