//! Simulator tests that inject specific faults in a fixed order. The seed varies the timing and the choice of members.
//!
//! ```text
//! failover   how fast a leader is replaced, and that no request fails or runs twice
//! memory     queues stay within their limits when a client, a follower or a disk stands still
//! damage     a member with a wrong value stops serving
//! tasks      checkpoints of leases, downgrades, and a forced start
//! ```

mod damage;
mod failover;
mod memory;
mod tasks;

use crate::clients::keys::{any_key, put};
use crate::cluster::logs::LEADER;
use crate::cluster::{Client, Cluster, Host};
use crate::runner::{Case, Runner, variable};
use crate::timeline::Counts;
use raftwire_etcd::messages::StatusResponse;
use raftwire_mvcc::messages::Request;
use tonic::Status;

/// Runs `count` seeds, and returns the counters of each. `RAFTWIRE_TIMES` multiplies the count.
fn run_seeds(count: u64, body: fn(Case)) -> Vec<Counts> {
    let runner = Runner::new(body);
    let run = |seed| {
        let outcome = runner.run(Case::of(seed), fastrand::usize(..1024));
        assert_eq!(
            outcome.failure, None,
            "\n{}Run {seed} has failed. The same command repeats it",
            outcome.output
        );
        outcome.counts
    };
    (0..count * variable("RAFTWIRE_TIMES").unwrap_or(1)).map(run).collect()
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

async fn write(client: &mut Client) -> Result<(), Status> {
    client.send(Request::Put(put(client.cluster, any_key(client.cluster)))).await.map(drop)
}
