//! Tools for tests of a whole member.
//!
//! They use the server, and the tools of `raftwire-testkit` do not. So an edit of the server rebuilds no test of the
//! crates below it.

#![forbid(unsafe_code)]
#![allow(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "a test fails by panicking, its helpers too"
)]

pub mod client;
pub mod released;
pub mod servers;
