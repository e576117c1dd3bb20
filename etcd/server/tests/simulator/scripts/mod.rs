//! Tests with fixed steps. Their seeds decide only the timing.
//!
//! ```text
//! failover   how fast a leader is replaced, and that no request fails or runs twice
//! memory     queues stay within their limits when a client, a follower or a disk stands still
//! damage     a member with a wrong value stops serving
//! tasks      checkpoints of leases, and downgrades
//! ```

mod damage;
mod failover;
mod memory;
mod tasks;

use crate::cluster::logs::LEADER;
use crate::cluster::{Client, Cluster, Host};
use crate::runner::{Case, Runner};
use crate::timeline::Counts;
use raftwire_etcd::messages::StatusResponse;

/// Runs `count` seeds, and returns the counters of each.
fn run_seeds(count: u64, body: fn(Case)) -> Vec<Counts> {
    let runner = Runner::new(body);
    let run = |seed| {
        let outcome = runner.run(Case::of(seed), fastrand::usize(..1024));
        assert_eq!(outcome.failure, None, "seed {seed}\n{}", outcome.output);
        outcome.counts
    };
    (0..count).map(run).collect()
}

/// Returns the host of the leader, and those of the followers in a random order.
fn roles(cluster: &Cluster) -> (&'static Host, Vec<&'static Host>) {
    let mut hosts = cluster.hosts();
    let leader = hosts.remove(usize::from(LEADER.with(|it| *it)) - 1);
    fastrand::shuffle(&mut hosts);
    (leader, hosts)
}

async fn status(cluster: &'static Cluster, host: &Host) -> StatusResponse {
    Client::at(cluster, host.number).call("Maintenance/Status", &()).await.unwrap()
}
