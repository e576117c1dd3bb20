//! Each part of the API, with the checks of its answers.
//!
//! A client works in rounds. A round ends at the first change whose outcome is unknown. The next one uses new names, because
//! that change may still take effect.

mod bulk;
pub(crate) mod keys;
pub(crate) mod leases;
mod locks;
pub(crate) mod maintenance;
pub(crate) mod recorder;
mod rights;
pub(crate) mod users;
mod v2;
mod watches;

use crate::cluster::{Client, Cluster};
use crate::machine::one_of;
use tokio::task::JoinSet;
use tonic::Status;

/// Starts a random mix of clients.
pub(crate) fn start(cluster: &'static Cluster) -> JoinSet<()> {
    let mut clients = Clients { cluster, tasks: JoinSet::new() };
    let mix = cluster.plan.clients;
    clients.add(mix.keys, 1, keys::round);
    clients.add(mix.bursts, 60, keys::burst);
    clients.add(mix.floods, 40, watches::flood);
    clients.add(mix.bulk, 10, bulk::round);
    clients.add(mix.watches, 3, watches::round);
    clients.add(mix.leases, 3, leases::round);
    clients.add(mix.locks, 3, locks::round);
    clients.add(mix.compactions, one_of(&[5, 30]), maintenance::compact);
    clients.add(mix.backups, 15, maintenance::back_up);
    clients.add(mix.maintenance, 15, maintenance::round);
    clients.add(4 * u8::from(cluster.plan.has_users), 8, users::round);
    clients.add(cluster.plan.has_users.into(), 3, rights::round);
    clients.add(cluster.plan.has_v2.into(), 3, v2::round);
    clients.tasks
}

struct Clients {
    cluster: &'static Cluster,
    tasks: JoinSet<()>,
}

impl Clients {
    /// Adds `count` clients. Between two rounds, each waits `pauses` times as long as the plan's normal pause.
    fn add(
        &mut self,
        count: u8,
        pauses: u32,
        round: impl AsyncFn(&mut Client) -> Result<(), Status> + Copy + 'static,
    ) {
        for _ in 0..count {
            let mut client = Client::new(self.cluster);
            self.tasks.spawn_local(async move {
                while client.cluster.pause(pauses).await {
                    // `Client` has already checked that the error is allowed.
                    let _ = round(&mut client).await;
                }
            });
        }
    }
}
