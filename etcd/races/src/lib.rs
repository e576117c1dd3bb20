//! Tests the store and the mailbox with many schedules of their threads.
//!
//! This package compiles the sources of `raftwire-mvcc` and `raftwire-consensus` with `cfg(shuttle)`.
//! Each crate then takes its locks and atomics from shuttle, and includes its tests from this folder.
//! shuttle runs one thread at a time, and may switch threads at each lock and each atomic operation.
//!
//! `.ci/run races` runs the tests.
//!
//! | variable | meaning |
//! |---|---|
//! | `RAFTWIRE_SEED` | the first seed. 0 by default |
//! | `RAFTWIRE_RACES` | the number of seeds for each test |
