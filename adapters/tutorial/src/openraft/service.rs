//! The gRPC methods of a node.

use crate::old;
use crate::store::{Raft, Store, Types};
use futures_util::Stream;
use openraft::error::{InitializeError, RaftError};
use openraft::{BasicNode, Config, SnapshotPolicy};
use prometheus::Registry;
use raftwire_openraft::{Forwarder, Host, member_of};
use raftwire_tutorial::{Addresses, Result, Routes, describe, metrics, spawn_server};
use std::{collections::BTreeMap, io, sync::Arc};
use tokio::net::TcpStream;

pub fn config() -> Arc<Config> {
    Arc::new(Config {
        heartbeat_interval: 150,
        election_timeout_min: 400,
        election_timeout_max: 800,
        snapshot_policy: SnapshotPolicy::Never,
        ..Config::default()
    })
}

#[derive(Clone)]
pub struct Service {
    raft: Raft,
    store: Store,
    pub host: Option<Host>,
    forwarder: Option<Forwarder<Types>>,
    registry: Registry,
    routes: Routes,
}

impl Service {
    pub fn new(raft: Raft, store: Store) -> Self {
        let (registry, routes) = Default::default();
        Self { raft, store, host: None, forwarder: None, registry, routes }
    }

    pub fn with_old_methods(self) -> Self {
        Self { routes: old::add_routes(self.routes, &self.raft), ..self }
    }

    pub fn with_raftwire(self, host: Host, forwarder: Forwarder<Types>) -> Result<Self> {
        self.registry.register(Box::new(host.transport().metrics()))?;
        Ok(Self { host: Some(host), forwarder: Some(forwarder), ..self })
    }

    /// Initializes the group with these addresses unless it exists, and starts the gRPC server.
    pub async fn start(
        self,
        addresses: &Addresses,
        incoming: impl Stream<Item = io::Result<TcpStream>> + Send + 'static,
    ) -> Result<Self> {
        let nodes = addresses.iter().map(|(id, address)| (*id, BasicNode::new(address)));
        match self.raft.initialize(BTreeMap::from_iter(nodes)).await {
            Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {}
            Err(error) => return Err(error.into()),
        }
        let routes = (self.routes.clone())
            .with("set", &self, async |it: Self, word| it.set(word).await)
            .with("status", &self, async |it: Self, ()| Ok(it.status().await))
            .with("metrics", &self.registry, metrics);
        spawn_server(routes, incoming);
        Ok(self)
    }

    pub async fn set(&self, word: String) -> Result<()> {
        let Some(forwarder) = &self.forwarder else {
            return old::forward(&self.raft, word).await;
        };
        match forwarder.write(word.clone()).await {
            Err(error) if error.is_old_peer() => old::forward(&self.raft, word).await,
            written => Ok(written.map(|response| response.data)?),
        }
    }

    pub async fn word(&self) -> String {
        self.store.read(|state| state.word.clone()).await
    }

    async fn status(&self) -> String {
        let metrics = self.raft.metrics().borrow().clone();
        let mut text = format!("node {} has {:?}\n", metrics.id, self.word().await);
        let Some(host) = &self.host else { return text };
        for id in metrics.membership_config.voter_ids().filter(|id| *id != metrics.id) {
            let status = host.transport().status(member_of(&id));
            text += &format!("peer {id}: {}\n", describe(status));
        }
        text
    }
}
