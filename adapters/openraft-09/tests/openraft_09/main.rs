//! The adapter with real rafts over loopback.

#![allow(clippy::unwrap_used, reason = "a test")]

mod node;
mod simulation;
mod snapshots;
#[allow(unreachable_pub, reason = "the documentation uses the module too")]
mod store;
mod types;
