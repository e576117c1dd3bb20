//! The gRPC methods of a node.

use crate::cli::{Options, describe};
use crate::grpc::{self, Methods, Result};
use crate::node::{Event, Events, Node};
use crate::{MyRaft, old};
use futures_util::Stream;
use prometheus::{Registry, TextEncoder};
use raftwire_raft_rs_any::{MemberId, Network};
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
    has_old_method: bool,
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
            has_old_method: false,
        }
    }

    pub fn with_old_method(self) -> Self {
        Self { has_old_method: true, ..self }
    }

    pub fn with_raftwire(self, network: &Network<MyRaft>) -> Result<Self> {
        self.registry.register(Box::new(network.transport().metrics()))?;
        Ok(Self { network: Some(network.clone()), ..self })
    }

    pub fn start(
        self,
        incoming: impl Stream<Item = std::io::Result<TcpStream>> + Send + 'static,
    ) -> Self {
        grpc::spawn_server(self.clone(), incoming);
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

impl Methods for Service {
    async fn answer(&self, method: &str, body: String) -> Result<String> {
        match method {
            "set" => self.set(body).await.map(|()| "stored".into()),
            "status" => Ok(self.status()),
            "metrics" => Ok(TextEncoder::new().encode_to_string(&self.registry.gather())?),
            "raft" if self.has_old_method => old::receive(&self.events, &body),
            _ => Err(format!("there is no method {method}").into()),
        }
    }
}
