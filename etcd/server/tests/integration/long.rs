//! The root of the test program `long`: the tests that also run with long durations in a release build.
//!
//! They compile much faster without the other tests of `main.rs`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod kills;
mod large_values;
mod scale;
