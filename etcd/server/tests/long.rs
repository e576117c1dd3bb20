//! The tests of `integration` that also run for long in a release build. They compile much faster without the others.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

#[path = "integration/kills.rs"]
mod kills;
#[path = "integration/large_values.rs"]
mod large_values;
#[path = "integration/scale.rs"]
mod scale;
#[path = "integration/support/mod.rs"]
mod support;
