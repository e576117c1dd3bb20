//! The tests of the store. They are one binary, so that they link once.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking, its helpers too")]

mod cached;
mod crash;
mod etcd;
mod hostile;
mod model;
mod support;
mod threads;
mod watch;
mod watch_progress;
