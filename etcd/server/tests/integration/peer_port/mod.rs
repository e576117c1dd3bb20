//! The requests between our members and real etcd.
//!
//! | file | holds |
//! |---|---|
//! | `mixed.rs` | a cluster whose members run either program |
//! | `http.rs` | a client of the peer port |
//! | `cases.rs` | a request for each path and each error |
//! | `answers.rs` | compares our answers with those of etcd 3.7 |
//! | `forwarding.rs` | each release forwards requests to us, and we to it |

#![cfg(unix)]

mod answers;
mod cases;
mod forwarding;
mod http;
pub(crate) mod mixed;
