//! The tests of the test kit. They are one binary, so that they link once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod corpus;
mod linearizable;
mod process;
