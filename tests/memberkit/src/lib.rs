//! Tools for tests of a whole member.
//!
//! This crate depends on the server, and `raftwire-testkit` does not. So an edit of the server does not rebuild the tests
//! that only use `raftwire-testkit`.

#![forbid(unsafe_code)]
#![allow(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "a test fails by panicking, its helpers too"
)]

pub mod client;
pub mod released;
pub mod requests;
