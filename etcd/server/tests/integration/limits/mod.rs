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
use crate::support::{Program, Site};

/// A wrapper that leaves a member 10 places for clients.
const FEW_FILES: [&str; 4] = ["sh", "-c", r#"ulimit -n 160 && exec "$@""#, "sh"];

/// Starts the only member of a cluster with the v2 API, after `change` has adapted its site.
fn start_site(change: impl FnOnce(&mut Site)) -> Site {
    let [mut site] = Site::founders(["a"], &["--enable-v2"]);
    change(&mut site);
    site.serve(Program::Raftwire);
    site
}
