//! The tests of the log and the snapshot files. They are one binary, so that they link once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod snap;
mod support;
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod system_calls;
mod wal;
mod wal_crash;
mod wal_damage;
mod wal_golden;
mod wal_loss;
