//! A host with many groups of openraft. The first host leads all of them.

use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::{BoxFuture, try_join_all};
use raftwire::transport::{PeerStats, Transport};
use raftwire_embedded::{LEADER, Load, Network, Ticks};
use raftwire_services::{Shared, lock};

use super::{Plan, Rafts, Release};
use crate::ledger::Ledger;
use crate::node::{Node, Outcome, record_latency};

/// The heartbeat interval. At 100 ms, unary tonic would need more than two cores for the heartbeats of 1000 groups.
const HEARTBEAT_MS: u64 = 500;

/// The election timeout. It is so long that no leader lease expires while the ticks are off.
const ELECTION_MS: u64 = 3_600_000;

/// The defaults of both releases.
const SNAPSHOT_ENTRIES: u64 = 5000;
const KEPT_ENTRIES: u64 = 1000;

pub(crate) struct Groups<R: Release> {
    id: u64,
    rafts: Arc<Rafts<R>>,
}

pub(crate) async fn start<R: Release>(
    id: u64,
    network: Network,
    count: u32,
    listener: TcpListener,
    url: &str,
    ledger: Shared<Ledger>,
) -> Outcome<Groups<R>> {
    lock(&ledger).has_groups = true;
    let plan = Plan {
        id,
        network,
        groups: Some(count),
        are_packed: false,
        heartbeat_ms: HEARTBEAT_MS,
        election_ms: ELECTION_MS..ELECTION_MS + 1,
        has_ticks: false,
        snapshot_entries: SNAPSHOT_ENTRIES,
        kept_entries: KEPT_ENTRIES,
        disk: None,
        ledger,
    };
    Ok(Groups { id, rafts: Arc::new(plan.start(url, listener).await?) })
}

impl<R: Release> Node for Groups<R> {
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async move {
            for (raft, _) in self.rafts.all.iter().filter(|_| self.id == LEADER) {
                raft.found(&urls).await?;
            }
            Ok(())
        })
    }

    /// A run without writers counts each heartbeat interval of each group as one operation.
    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>> {
        Box::pin(async move {
            if load.window == 0 {
                let intervals = u64::try_from(load.time.as_millis())?.div_ceil(HEARTBEAT_MS);
                // openraft 0.9 ticks twice in three intervals. Round up, so that a trial has a whole number of ticks in both releases.
                let intervals = intervals.next_multiple_of(3);
                tokio::time::sleep(Duration::from_millis(intervals * HEARTBEAT_MS)).await;
                return Ok(intervals * self.rafts.all.len() as u64);
            }
            let end = Instant::now() + load.time;
            let writers =
                (0..load.window).map(|_| tokio::spawn(write(self.rafts.clone(), load, end)));
            try_join_all(writers).await?.into_iter().sum()
        })
    }

    fn set_ticks(&self, ticks: Ticks) {
        self.rafts.all.iter().for_each(|(raft, _)| raft.set_ticks(ticks.are_on));
    }

    fn peers(&self) -> Vec<PeerStats> {
        self.rafts.transport.iter().flat_map(Transport::stats).collect()
    }
}

/// Writes one value at a time until `end`, each in a random group. Returns their number.
async fn write<R: Release>(rafts: Arc<Rafts<R>>, load: Load, end: Instant) -> Outcome<u64> {
    let command = R::commands(load, false, Network::Raftwire)?;
    let (mut count, mut now) = (0, Instant::now());
    while count == 0 || now < end {
        let at = fastrand::usize(..rafts.all.len());
        match &rafts.all[at] {
            (_, Some(forwarder)) => R::forward(forwarder, command(at as u64)).await?,
            (raft, None) => raft.write(command(at as u64)).await?,
        }
        let began = std::mem::replace(&mut now, Instant::now());
        record_latency(now - began, 1);
        count += 1;
    }
    Ok(count)
}
