//! Helpers for tests of whole clusters.
//!
//! | file | holds |
//! |---|---|
//! | `cluster.rs` | a cluster, with a process for each member |
//! | `process.rs` | the process of one member |
//! | `launched.rs` | the program with a test's own command line |
//! | `site.rs` | a member at which raftwire and etcd take turns |
//! | `local.rs` | a cluster in the process of the test |
//! | `servers.rs` | starts members inside the test's process, for async tests |
//! | `links.rs` | the network between members |
//! | `load.rs` | clients that write and read |
//! | `checks.rs` | checks of the clients' requests |
//! | `faults.rs` | random faults |

#![allow(dead_code, reason = "some tests run only on Linux")]
#![allow(clippy::disallowed_methods, reason = "tests use the clock, threads and sleep")]

pub(crate) mod checks;
pub(crate) mod cluster;
pub(crate) mod faults;
pub(crate) mod launched;
pub(crate) mod links;
pub(crate) mod load;
pub(crate) mod local;
pub(crate) mod process;
pub(crate) mod servers;
pub(crate) mod site;

use std::thread;
use std::time::{Duration, Instant};

/// The interval between two polls.
pub(crate) const POLL: Duration = Duration::from_millis(5);
/// The arguments of `check` on ports that no other program has.
pub(crate) const CHECK: [&str; 3] =
    ["check", "--listen-peer-urls=http://127.0.0.1:0", "--listen-client-urls=http://127.0.0.1:0"];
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
