//! The harness of all tests that start members.
//!
//! A [`Cluster`] has numbered members. A member is a [`Site`] if it runs as a process, and a [`Local`] if it runs in the
//! process of the test. A test whose members come and go one by one uses sites without a cluster.
//!
//! | file | holds |
//! |---|---|
//! | `cluster.rs` | the members, their links and their leader |
//! | `site.rs` | a member that runs as a process of raftwire or etcd |
//! | `local.rs` | a member in the process of the test, for details that the API does not show |
//! | `process.rs` | the process of a site, or of a test's own command line |
//! | `client.rs` | an async client of etcd's API |
//! | `requests.rs` | the requests that many tests send |
//! | `calls.rs` | single requests of gRPC and HTTP that block the thread |
//! | `poll.rs` | waits for a condition |
//! | `links.rs` | the network between members |
//! | `load.rs` | clients that write and read |
//! | `checks.rs` | checks of the clients' requests |
//! | `faults.rs` | random faults |
//! | `released.rs` | the data of earlier releases |
//!
//! The flags, the processes and the search for the leader are in `raftwire-launcher`, which the benchmarks use too.
//!
//! This crate depends on the server, and `raftwire-testkit` does not. So an edit of the server does not rebuild the tests
//! that only use `raftwire-testkit`.

#![forbid(unsafe_code)]
#![allow(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "a test fails by panicking, its helpers too"
)]
#![allow(clippy::missing_errors_doc, reason = "each error is the member's answer to a request")]
#![allow(clippy::disallowed_methods, reason = "tests use the clock, threads and sleep")]
#![allow(missing_debug_implementations, reason = "a test that fails prints the members' logs")]

mod calls;
pub mod checks;
pub mod client;
mod cluster;
pub mod faults;
mod links;
pub mod load;
mod local;
mod poll;
mod process;
pub mod released;
mod requests;
mod site;

pub use raftwire_launcher::leader::View;
pub use {calls::*, cluster::*, links::*, local::*, poll::*, process::*, requests::*, site::*};

/// Declares a test for each `name: call;`. They need etcd's programs, so `cargo test` ignores them.
#[macro_export]
macro_rules! tests_with_etcd {
    ($($name:ident: $call:expr;)*) => {$(
        #[test]
        #[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
        fn $name() {
            $call;
        }
    )*};
}
