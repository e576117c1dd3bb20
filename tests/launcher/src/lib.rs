//! Starts, watches and ends the members of a cluster on one machine.
//!
//! The command `raftwire` and the tests of the member both start their clusters with this crate.
//!
//! | module | job |
//! |---|---|
//! | [`ports`] | chooses the addresses of a new cluster |
//! | [`flags`] | writes etcd's flags for a member |
//! | [`process`] | starts a process, sends it signals, and ends it |
//! | [`log`] | reads from a log whether the member is ready, or why it has exited |
//! | [`leader`] | decides whether the members agree on a leader |
//! | [`usage`] | reads the processor time and the memory of a process |
//!
//! The crate has no client, so it does not depend on the server. The callers ask the members for their status.
//!
//! This crate is internal to raftwire, and has no stable API.

#![allow(clippy::missing_errors_doc, reason = "the errors come from the operating system")]

pub mod flags;
pub mod leader;
pub mod log;
pub mod ports;
pub mod process;
pub mod usage;
