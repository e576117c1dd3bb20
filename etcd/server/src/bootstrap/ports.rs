//! Opens the ports for members and clients, and hands them to those who serve them.

use super::parts::Parts;
use crate::client::{Acceptor, Port, Serves};
use crate::config::protection::{self, ProtectionError};
use crate::config::{Config, ListenUrl};
use crate::member::Server;
use hyper::body::Incoming;
use hyper::{Request, Response};
use raftwire::tls::Tls;
use raftwire_consensus::{NodeConfig, NodeError, StartOptions};
use raftwire_storage::disk::Disk;
use std::io;
use std::net::TcpListener;
use std::sync::Arc;
use thiserror::Error;
use tokio::task::JoinSet;
use tracing::info;

/// Why a port cannot be used.
#[derive(Debug, Error)]
pub(super) enum PortsError {
    #[error("cannot listen on {url}: {error}")]
    Listen { url: ListenUrl, error: io::Error },
    #[error("cannot accept connections: {0}")]
    Accept(#[from] io::Error),
    #[error("{0}")]
    Protection(#[from] ProtectionError),
}

/// All sockets on which the member listens. Keep it until the member ends.
#[derive(Debug)]
pub(super) struct Ports {
    peer_tls: Option<Tls>,
    peers: Vec<TcpListener>,
    clients: Vec<(TcpListener, Option<Tls>)>,
}

/// Checks the addresses and the certificates. Writes nothing, and opens no port.
///
/// Returns a line for each thing that an operator should know, although the member would start.
pub(super) fn check(config: &Config) -> Result<Vec<String>, PortsError> {
    if !config.tls.auto_tls {
        protection::clients(config)?;
    }
    if !config.tls.peer_auto_tls {
        protection::members(config)?;
    }
    Ok(Vec::new())
}

impl Ports {
    /// Reads the certificates, and listens. It may write a certificate into the data directory.
    pub(super) fn open(config: &Config) -> Result<Self, PortsError> {
        let (tls, peer_tls) = (protection::clients(config)?, protection::members(config)?);
        let (mut peers, mut clients) = (Vec::new(), Vec::new());
        for url in &config.listen_peer_urls {
            peers.extend(listen(url)?);
        }
        for url in config.listen_client_urls.iter().chain(&config.listen_client_http_urls) {
            let tls = tls.clone().filter(|_| url.is_tls);
            clients.extend(listen(url)?.into_iter().map(|listener| (listener, tls.clone())));
        }
        for address in peers.iter().filter_map(|listener| listener.local_addr().ok()) {
            info!(address = address.to_string(), "accepting members");
        }
        Ok(Self { peer_tls, peers, clients })
    }

    /// Returns the TLS with which this member connects to others.
    pub(super) const fn peer_tls(&self) -> Option<&Tls> {
        self.peer_tls.as_ref()
    }

    /// Answers members before this one has started. Stops when the result is dropped.
    pub(super) fn answer_members(
        &self,
        answer: impl Fn(Request<Incoming>) -> Response<String> + Clone + Send + Sync + 'static,
    ) -> io::Result<JoinSet<()>> {
        let (acceptor, mut tasks) = (Acceptor::default(), JoinSet::new());
        for listener in &self.peers {
            let port = Port::tcp(listener.try_clone()?.try_into()?, self.peer_tls.clone());
            tasks.spawn(acceptor.clone().answer(port, answer.clone()));
        }
        Ok(tasks)
    }

    /// Starts the member, with the TLS for members.
    pub(super) fn start_server(
        &mut self,
        mut node: NodeConfig,
        options: &StartOptions,
        disk: Arc<dyn Disk>,
    ) -> Result<Server, NodeError> {
        node.tls.clone_from(&self.peer_tls);
        // `peers` is not empty, because `Config::new` refuses an empty --listen-peer-urls.
        Server::start_with(node, options, self.peers.remove(0), disk)
    }

    /// Serves what needs no quorum: the other members, metrics and probes. Call it within a runtime.
    pub(super) fn serve_members(&mut self, parts: &Parts) -> Result<(), PortsError> {
        let node = &parts.member.server.node;
        Ok(self.peers.drain(..).try_for_each(|it| node.listen(it)).map_err(io::Error::other)?)
    }

    /// Serves the clients. Call it within a runtime.
    pub(super) fn serve_clients(&mut self, parts: &Parts) -> Result<(), PortsError> {
        for (listener, tls) in self.clients.drain(..) {
            info!(address = listener.local_addr()?.to_string(), "serving client traffic");
            let port = Port::tcp(listener.try_into()?, tls);
            tokio::spawn(parts.clients.clone().serve(port, Serves::All));
        }
        Ok(())
    }
}

fn listen(url: &ListenUrl) -> Result<Vec<TcpListener>, PortsError> {
    url.listen().map_err(|error| PortsError::Listen { url: url.clone(), error })
}
