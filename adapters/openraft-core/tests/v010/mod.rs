//! The tests that only openraft 0.10 has.

mod contract;
mod memory;
mod own;
mod payloads;
mod scripted;
mod simulation;
mod snapshots;
pub(crate) mod store;
mod stuck;
mod types;
