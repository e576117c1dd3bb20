//! Goes past the limits in `docs/design.md` that need a whole member.

#![cfg(target_os = "linux")]

mod clients;
mod followers;
mod frames;
mod gzip;
mod overload;
mod snapshot_cost;

use crate::support::cluster::{Cluster, Options};
use crate::support::until;

/// Starts the only member of a cluster. Returns its address for clients, too.
fn start() -> (Cluster, String) {
    let cluster = Cluster::start(Options::new().members(1));
    let address = until("the member serves clients", || cluster.process(1)?.client_address());
    (cluster, address)
}
