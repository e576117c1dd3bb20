//! The tests of raft. They are one binary, so that they link once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod old_refusals;
mod pair_reads;
mod receipts;
mod simulation;
