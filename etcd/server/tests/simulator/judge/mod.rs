//! What must hold for keys, leases and files. Of the store, this uses only the types of its messages.
//!
//! ```text
//! history   all changes of keys, by revision
//! model     what a request does to them
//! leases    what the cluster has promised about each lease
//! ledger    checks that requests and history explain each other
//! files     compares a database with the history
//! ```

pub(crate) mod files;
pub(crate) mod history;
pub(crate) mod leases;
pub(crate) mod ledger;
mod model;
