//! Goes past the limits in `docs/limits.md` that need a whole member.

#![cfg(target_os = "linux")]

mod clients;
mod connections;
mod followers;
mod frames;
mod gzip;
mod large_requests;
mod overload;
mod pauses;
mod probes;
mod snapshot_cost;
mod stop;

use crate::support::cluster::{Cluster, Options};
use crate::support::site::{Program, Site};
use crate::support::until;

/// Starts the only member of a cluster. Returns its address for clients, too.
fn start() -> (Cluster, String) {
    let cluster = Cluster::start(Options::new().members(1));
    let address = until("the member serves clients", || cluster.process(1)?.client_address());
    (cluster, address)
}

/// Starts the only member of a cluster with the v2 API, after `change` has adapted its site.
fn start_site(change: impl FnOnce(&mut Site)) -> Site {
    let [mut site] = Site::founders(["a"], &["--enable-v2"]);
    change(&mut site);
    site.start(Program::Raftwire);
    until("the member serves clients", || site.versions());
    site
}
