//! Checks once a second that each member stays within limits for memory, threads, connections and connection attempts.

use crate::cluster::Cluster;
use crate::machine::counts::peak;
use crate::machine::{ms, network};
use crate::promise::ensure;
use tokio::time::sleep;

// These limits are a few times what a healthy member needs in a run. They find leaks, and retries without a pause.
const THREADS_MAX: usize = 64;
const CONNECTIONS_MAX: usize = 128;
const DIALS_PER_SECOND_MAX: usize = 500;

pub(super) async fn watch(cluster: &Cluster) {
    loop {
        sleep(ms(1000)).await;
        let dials = network::with(|it| std::mem::take(&mut it.dials));
        for host in cluster.hosts() {
            let Some(process) = host.process() else { continue };
            let check = |name, value: usize, limit: usize| {
                peak(name, value);
                ensure!(
                    Bounds,
                    value <= limit,
                    "{name}: {value} at m{}, but the limit is {limit}",
                    host.number
                );
            };
            check("most MiB of a member", process.peak_bytes() >> 20, cluster.plan.memory_mib_max);
            check("most threads of a member", process.threads(), THREADS_MAX);
            for link in (1..cluster.next_host()).map(|peer| (host.number, peer)) {
                let connections = network::with(|it| it.connections(link));
                check("most connections with a peer", connections, CONNECTIONS_MAX);
                let dials = dials.get(&link).copied().unwrap_or(0);
                check("most dials of a peer in a second", dials, DIALS_PER_SECOND_MAX);
            }
        }
    }
}
