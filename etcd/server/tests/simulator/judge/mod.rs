//! Checks keys, leases, files and raft. From the member's code, the checks use only message types and file readers.
//!
//! ```text
//! history   all changes of keys, by revision
//! model     what a request does to them
//! leases    what the cluster has promised about each lease
//! refusal   the errors that the checks tell apart
//! ledger    checks that all requests are linearizable
//! files     compares a database file with the recorded changes of keys
//! raft      votes, leaders and committed entries
//! ```

pub(crate) mod files;
pub(crate) mod history;
pub(crate) mod leases;
pub(crate) mod ledger;
mod model;
pub(crate) mod raft;
pub(crate) mod refusal;
