//! The part of the service that the switch does not change.

use crate::store::{Raft, Store};
use crate::{campaign, old};
use openraft::{BasicNode, Config, SnapshotPolicy};
use raftwire_openraft::{BoxError, Host};
use raftwire_switch_tests::{CAMPAIGN, COMPACT, Client, Options, Routes, STATUS, Status, traffic};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A write that only the leader takes.
const FORWARDED: &str = "forwarded";

pub fn config() -> Arc<Config> {
    Arc::new(Config {
        heartbeat_interval: 400,
        election_timeout_min: 900,
        election_timeout_max: 1000,
        enable_elect: false,
        install_snapshot_timeout: 10_000,
        snapshot_policy: SnapshotPolicy::Never,
        // So that the old network of 0.9 needs several chunks.
        snapshot_max_chunk_size: 256,
        max_in_snapshot_log_to_keep: 0,
        ..Config::default()
    })
}

#[derive(Clone)]
pub struct Service {
    raft: Raft,
    store: Store,
    others: BTreeMap<u64, Client>,
    /// Only for the statistics.
    host: Option<Host>,
}

impl Service {
    /// Node 1 founds the cluster.
    pub async fn start(
        options: &Options,
        raft: Raft,
        store: Store,
        host: Option<Host>,
    ) -> Result<Self, BoxError> {
        if options.id == 1 && !raft.is_initialized().await? {
            let nodes = options.addresses.iter().map(|(id, it)| (*id, BasicNode::new(it)));
            raft.initialize(BTreeMap::from_iter(nodes)).await?;
        }
        Ok(Self { raft, store, others: options.clients()?, host })
    }

    pub fn routes(&self) -> Routes {
        old::add_routes(Routes::default(), &self.raft)
            .with(FORWARDED, self, Self::write)
            .with(STATUS, self, Self::status)
            .with(CAMPAIGN, &self.raft, campaign)
            .with(COMPACT, self, Self::compact)
    }

    pub async fn forward_as_before(self, number: u64) -> Result<(), BoxError> {
        let leader = self.raft.current_leader().await.ok_or("there is no leader")?;
        self.others[&leader].call(FORWARDED, &number).await
    }

    async fn write(self, number: u64) -> Result<(), BoxError> {
        self.raft.client_write(number).await?;
        Ok(())
    }

    async fn status(self, (): ()) -> Result<Status, BoxError> {
        let metrics = self.raft.wait(None).metrics(|_| true, "the status").await?;
        metrics.running_state?;
        Ok(Status {
            term: metrics.current_term,
            leader: metrics.current_leader,
            numbers: self.store.read(|state| state.numbers.clone()).await,
            raftwire: self.host.map(|host| traffic(host.transport())).unwrap_or_default(),
        })
    }

    async fn compact(self, (): ()) -> Result<(), BoxError> {
        let applied = self.raft.wait(None).metrics(|_| true, "the status").await?.last_applied;
        self.raft.trigger().snapshot().await?;
        self.raft.wait(None).metrics(|it| it.purged >= applied, "the purge").await?;
        Ok(())
    }
}
