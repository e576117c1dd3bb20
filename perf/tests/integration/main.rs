//! The tests of the command. They are one binary, so that they link once and wait side by side.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod bench;
mod cluster;
mod craft;
mod exchange;
mod inspect;
mod inspect_wal;
mod released;
mod replace;
mod support;
mod tap;
mod usage;
