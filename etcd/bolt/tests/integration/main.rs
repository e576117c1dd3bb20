//! Tests of whole databases.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod checksums;
mod cold;
mod costs;
mod crashes;
mod defragment;
mod equals_a_map;
mod erasing;
mod held_pages;
mod interop;
mod model;
mod shrink;
