//! Goes past the limits in `docs/limits.md` that need a whole member.

#![cfg(target_os = "linux")]

mod clients;
mod connections;
mod followers;
pub(crate) mod frames;
mod gzip;
mod large_requests;
mod overload;
mod pauses;
mod probes;
mod snapshot_cost;
mod stop;
use raftwire_memberkit::{Site, range_request};
use raftwire_mvcc::messages::RangeRequest;

/// A wrapper that leaves a member 10 places for clients.
const FEW_FILES: [&str; 4] = ["sh", "-c", r#"ulimit -n 160 && exec "$@""#, "sh"];

/// Starts the only member of a cluster with the v2 API, after `change` has adapted its site.
fn start_site(change: impl FnOnce(&mut Site)) -> Site {
    Site::alone_with(&["--enable-v2"], change)
}

/// Returns a read of all keys that begin with `k`.
fn all() -> RangeRequest {
    range_request("k", "l")
}
