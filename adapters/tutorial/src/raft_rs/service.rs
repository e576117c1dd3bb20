//! The gRPC methods of a node.

use crate::MyRaft;
use crate::node::{Event, Events, Node};
use futures_util::Stream;
use prometheus::Registry;
use raftwire_raft_rs_any::{MemberId, Network};
use raftwire_services::{grpc::Json, raft_rs::Rival};
use raftwire_tutorial::{
    Addresses, Client, Options, Result, Routes, describe, metrics, spawn_server,
};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};

#[derive(Clone)]
pub struct Service {
    id: u64,
    others: Vec<u64>,
    events: Events,
    pub word: watch::Receiver<String>,
    pub network: Option<Network<MyRaft>>,
    registry: Registry,
    routes: Routes,
}

impl Service {
    pub fn new(options: &Options, node: &Node) -> Self {
        Self {
            id: options.id,
            others: options.addresses.keys().copied().filter(|id| *id != options.id).collect(),
            events: node.events(),
            word: node.word.subscribe(),
            network: None,
            registry: Registry::new(),
            routes: Routes::default(),
        }
    }

    /// Starts the network before raftwire, and adds its methods. The switch deletes this function.
    pub fn start_old_network(&self, addresses: &Addresses) -> Rival<Json> {
        let (addresses, events) = (addresses.clone(), self.events.clone());
        let client = move |id| Client::lazy(&addresses[&id], None).expect("the address is valid");
        Rival::start(self.routes.clone(), client, move |event| drop(events.send(Event::Old(event))))
    }

    pub fn with_raftwire(self, network: &Network<MyRaft>) -> Result<Self> {
        self.registry.register(Box::new(network.transport().metrics()))?;
        Ok(Self { network: Some(network.clone()), ..self })
    }

    pub fn start(
        self,
        incoming: impl Stream<Item = std::io::Result<TcpStream>> + Send + 'static,
    ) -> Self {
        let routes = (self.routes.clone())
            .with("set", &self, async |it: Self, word| it.set(word).await)
            .with("status", &self, async |it: Self, ()| Ok(it.status()))
            .with("metrics", &self.registry, metrics);
        spawn_server(routes, incoming);
        self
    }

    pub async fn set(&self, word: String) -> Result<()> {
        let (reply, applied) = oneshot::channel();
        self.events.send(Event::Set(word, reply))?;
        Ok(applied.await.map_err(|_| "there is no leader, or the leader has changed")?)
    }

    fn status(&self) -> String {
        let mut text = format!("node {} has {:?}\n", self.id, *self.word.borrow());
        let Some(network) = &self.network else { return text };
        for &id in &self.others {
            let status = network.transport().status(MemberId(id));
            text += &format!("peer {id}: {}\n", describe(status));
        }
        text
    }
}
