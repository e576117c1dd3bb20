//! Checks that run beside the faults.

use crate::cluster::events::{ELECTED, LEADER, is_harmed};
use crate::cluster::{Cluster, DATABASE};
use crate::judge::files;
use crate::machine::counts::count;
use crate::machine::ms;
use crate::plan::RETENTION;
use crate::promise::ensure;
use crate::reach::Seen;
use std::collections::VecDeque;
use std::path::Path;
use tokio::time::sleep;

/// Periodically checks the log and the database of each initial member. They must be valid at all times.
pub(super) async fn read_files(cluster: &Cluster) {
    for host in cluster.hosts().iter().cycle() {
        sleep(ms(if cluster.plan.has_small_values() { 1000 } else { 10_000 })).await;
        if !is_harmed(host.number) && !cluster.is_ending.get() {
            let disk = host.drive.disk();
            host.check_log();
            let rows = files::read(&disk.contents(Path::new(DATABASE)).unwrap());
            files::compare(&rows, &mut cluster.ledger());
            count(Seen::AuditOfFiles);
        }
    }
}

/// Tells the checks which revisions may be compacted. It enforces only half the retention, because clients see revisions late.
pub(super) async fn allow_compactions(cluster: &Cluster) {
    let mut revisions = VecDeque::from([0; 10]);
    loop {
        sleep(RETENTION / 20).await;
        let mut ledger = cluster.ledger();
        revisions.push_back(ledger.seen);
        ledger.compacting = ledger.compacting.max(revisions.pop_front().unwrap());
    }
}

pub(super) async fn forbid_elections(cluster: &Cluster) {
    ELECTED.notified().await;
    ensure!(Calm, cluster.is_ending.get(), "m{} has won one", LEADER.with(|it| *it));
}
