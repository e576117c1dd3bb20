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
//! | `client.rs` | single requests of gRPC and HTTP |
//! | `links.rs` | the network between members |
//! | `load.rs` | clients that write and read |
//! | `checks.rs` | checks of the clients' requests |
//! | `faults.rs` | random faults |

#![allow(dead_code, unused_imports, unused_macros, reason = "each test program uses only a part")]
#![allow(clippy::disallowed_methods, reason = "tests use the clock, threads and sleep")]

pub(crate) mod checks;
mod client;
mod cluster;
pub(crate) mod faults;
mod links;
pub(crate) mod load;
mod local;
mod process;
mod site;

pub(crate) use raftwire_memberkit::requests::*;
pub(crate) use {client::*, cluster::*, local::*, process::*, site::*};

use std::thread;
use std::time::{Duration, Instant};

/// The interval between two polls.
pub(crate) const POLL: Duration = Duration::from_millis(5);
/// How long a condition may take on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

/// Polls until there is a value.
#[track_caller]
pub(crate) fn until<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let begin = Instant::now();
    loop {
        if let Some(value) = poll() {
            return value;
        }
        assert!(begin.elapsed() < DEADLINE, "not within {DEADLINE:?}: {what}");
        thread::sleep(POLL);
    }
}

/// Polls until a condition holds.
#[track_caller]
pub(crate) fn until_true(what: &str, mut holds: impl FnMut() -> bool) {
    until(what, || holds().then_some(()));
}

/// Declares a test for each `name: call;`. They need etcd's programs, so `cargo test` ignores them.
macro_rules! tests_with_etcd {
    ($($name:ident: $call:expr;)*) => {$(
        #[test]
        #[ignore = "needs RAFTWIRE_PEERS, etcd's own programs"]
        fn $name() {
            $call;
        }
    )*};
}
pub(crate) use tests_with_etcd;
