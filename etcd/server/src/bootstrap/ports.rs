//! Opens the ports for members, clients and metrics, and hands them to those who serve them.

mod certificates;
mod plan;
mod probes;
mod socket;
#[cfg(test)]
mod tests;

use super::assembly::Assembly;
use super::folders::check_writable;
use crate::client::{Acceptor, Port, Serves};
use crate::config::protection::{Protection, ProtectionError};
use crate::config::values::ports::PortsConfig;
use crate::config::{Config, ListenUrl, ServiceConfig};
use crate::member::health::Sickness;
use crate::member::{Applier, start_node_with};
use crate::peer::PeerClient;
use crate::state::State;
use crate::world::{Accept, AnyListener, World};
use certificates::Findings;
use hyper::body::Incoming;
use hyper::{Request, Response};
use plan::{Plan, plan, resolve};
use raftwire::raftpb::Message;
use raftwire::tls::{Tls, TlsError};
use raftwire::transport::{Cleartext, SocketOptions, Transport};
use raftwire_consensus::{Node, NodeConfig, NodeError, StartOptions};
use raftwire_storage::disk::Disk;
use socket::{Binder, Bound};
use std::io;
use std::path::Path;
use std::sync::Arc;
use thiserror::Error;
use tokio::task::JoinSet;
use tracing::{info, warn};

/// How long the message of a snapshot may be. It has the whole v2 store and 64 MiB of history, also without `--enable-v2`.
const V2_SNAPSHOT_BYTES_MAX: u64 = 512 << 20;

/// Why a port cannot be used.
#[derive(Debug, Error)]
pub(super) enum PortsError {
    #[error("cannot listen on {url}: {error}")]
    Listen { url: ListenUrl, error: io::Error },
    #[error("--{0} and --{1} both have the address of {2}. Give each its own port")]
    Twice(&'static str, &'static str, ListenUrl),
    #[error("{1} in --{0} is part of {3} in --{2}. Remove one of them, or give each its own port")]
    Covered(&'static str, ListenUrl, &'static str, ListenUrl),
    #[error("cannot save a generated certificate in --data-dir: {0}")]
    Generated(io::Error),
    #[error("cannot accept connections: {0}")]
    Accept(#[from] io::Error),
    #[error("{0}")]
    Protection(#[from] ProtectionError),
    #[error("cannot use TLS: {0}")]
    Tls(#[from] TlsError),
    #[error("{}", .0.join("; "))]
    Certificates(Vec<String>),
}

impl PortsError {
    fn at(url: &ListenUrl) -> impl FnOnce(io::Error) -> Self {
        move |error| Self::Listen { url: url.clone(), error }
    }
}

/// A socket that listens, and what it is for.
#[derive(Debug)]
struct Open {
    bound: Bound,
    serves: Option<Serves>,
    tls: Option<Tls>,
    is_tls_optional: bool,
}

/// All sockets on which the member listens. Dropping it removes the files of Unix sockets.
#[derive(Debug)]
pub(super) struct Ports {
    world: Arc<dyn World>,
    peer_tls: Option<Tls>,
    config: PortsConfig,
    /// The sockets that nobody serves yet.
    waiting: Vec<Open>,
    /// The acceptors for the time in which the member does not run.
    early: Acceptor,
    early_probes: Acceptor,
    _binder: Binder,
}

/// Tries what [`Ports::open`] does, without listening. Call it outside of a runtime.
///
/// It generates certificates only in `scratch`. With `is_running`, the ports may be in use. Returns a line for each
/// thing that an operator should know, although the member would work.
pub(super) fn check(
    config: &Config,
    scratch: Option<&Path>,
    is_running: bool,
) -> Result<Vec<String>, PortsError> {
    let plans = plan(config, resolve)?;
    let protection = Protection::new(config, scratch.is_some(), scratch)?;
    for tls in protection.clients.iter().chain(&protection.members) {
        let file = &tls.config().certificate.certificate;
        if let Some(name) = scratch.and_then(|scratch| file.parent()?.strip_prefix(scratch).ok()) {
            check_writable(&config.data_dir().join(name)).map_err(PortsError::Generated)?;
        }
    }
    let mut binder = Binder::dry(config.ports.socket_reuse_port);
    for plan in &plans {
        match binder.listen(plan) {
            Err(error) if is_running && error.kind() == io::ErrorKind::AddrInUse => {}
            tried => drop(tried.map_err(PortsError::at(plan.url))?),
        }
    }
    let mut findings = Findings::of_dates(&protection)?;
    if let Some(tls) = protection.clients.as_ref().filter(|tls| tls.config().check_servers) {
        findings.check_client_urls(config, tls)?;
    }
    if let Some(tls) = &protection.members {
        findings.check_peer_urls(config, tls)?;
    }
    match findings.faults.is_empty() {
        true => Ok([protection.warnings, findings.warnings, proxy_warnings(config)].concat()),
        false => Err(PortsError::Certificates(findings.faults)),
    }
}

/// Returns a line for each proxy in the environment that the member cannot use.
fn proxy_warnings(config: &Config) -> Vec<String> {
    config.world.proxies().iter().flat_map(|it| it.warnings()).map(str::to_owned).collect()
}

/// Returns TLS that offers only HTTP/1.1. Probes and scrapers would otherwise choose HTTP/2.
fn without_http2(tls: Tls) -> Tls {
    let mut config = tls.config().clone();
    config.protocols.retain(|name| name != "h2");
    // An operator may be replacing the files just now.
    Tls::new(config).unwrap_or(tls)
}

/// Passes the connections of a simulated port to the transport, until that has stopped.
async fn accept_members(port: Arc<dyn Accept>, transport: Transport<Message>) {
    loop {
        let (socket, from) = port.accept(SocketOptions::default()).await;
        if transport.accept(socket, Some(from)).is_err() {
            return;
        }
    }
}

impl Open {
    fn port(&self) -> io::Result<Port> {
        let (tls, is_tls_optional) = (self.tls.clone(), self.is_tls_optional);
        Ok(Port { listener: self.bound.listener()?, tls, is_tls_optional })
    }

    /// Serves clients. `message` is that of the line in the log.
    fn serve(self, assembly: &Assembly, message: &str) -> io::Result<()> {
        if let Some(serves) = self.serves {
            let address = &self.bound.address;
            info!(address, "{message}");
            // Test containers wait for these words of etcd.
            if serves != Serves::Metrics && (self.tls.is_none() || self.is_tls_optional) {
                info!(address, "{message} insecurely; this is strongly discouraged!");
            }
            if serves != Serves::Metrics && self.tls.is_some() {
                info!(address, "{message} securely");
            }
            tokio::spawn(assembly.clients.clone().serve(self.port()?, serves));
        }
        Ok(())
    }
}

impl Ports {
    /// Reads the certificates, and listens. It may write a certificate into the data directory.
    pub(super) fn open(config: &Config) -> Result<Self, PortsError> {
        Self::open_planned(config, &plan(config, resolve)?)
    }

    /// Opens the ports of a stopped member: those for metrics, and those for members if it `has_peers`.
    ///
    /// The ports for clients stay closed. A proxy such as `etcd gateway` uses each member that accepts a connection.
    pub(super) fn open_stopped(config: &Config, has_peers: bool) -> Result<Self, PortsError> {
        let mut plans = plan(config, resolve)?;
        plans.retain(|plan| plan.serves.map_or(has_peers, |it| it == Serves::Metrics));
        Self::open_planned(config, &plans)
    }

    fn open_planned(config: &Config, plans: &[Plan<'_>]) -> Result<Self, PortsError> {
        let protection = Protection::new(config, true, None)?;
        // The member starts all the same, because the files can be replaced while it runs.
        let dates = Findings::of_dates(&protection).unwrap_or_default();
        for warning in protection.warnings.iter().chain(&dates.faults).chain(&dates.warnings) {
            warn!("{warning}");
        }
        proxy_warnings(config).iter().for_each(|warning| warn!("{warning}"));
        let (mut binder, mut waiting) = (Binder::new(config.ports.socket_reuse_port), Vec::new());
        for plan in plans {
            let Plan { url, serves, has_both, .. } = *plan;
            let tls = match serves {
                None => {
                    protection.members.clone().filter(|_| url.is_tls || protection.forces_peer_tls)
                }
                Some(_) => protection.clients.clone().filter(|_| url.is_tls || has_both),
            };
            let sockets = match Bound::simulated(&*config.world, plan) {
                Some(bound) => vec![bound],
                None => binder.listen(plan).map_err(PortsError::at(url))?,
            };
            for bound in sockets {
                waiting.push(Open { bound, serves, tls: tls.clone(), is_tls_optional: has_both });
            }
        }
        for open in waiting.iter().filter(|it| it.serves.is_none()) {
            info!(address = open.bound.address, "accepting members");
        }
        let (world, config) = (config.world.clone(), config.ports.clone());
        let early = Acceptor::default();
        let (early_probes, peer_tls) = (early.for_probes(), protection.members);
        Ok(Self { world, peer_tls, config, waiting, early, early_probes, _binder: binder })
    }

    /// Returns a new client for the other members.
    pub(super) fn peer_client(&self) -> PeerClient {
        PeerClient::new(&*self.world, self.peer_tls.clone())
    }

    /// Answers peers for a member that does not run, until the result is dropped.
    pub(super) fn answer_peers(
        &self,
        answer: impl Fn(Request<Incoming>) -> Response<String> + Clone + Send + Sync + 'static,
    ) -> io::Result<JoinSet<()>> {
        let mut tasks = JoinSet::new();
        for open in self.waiting.iter().filter(|it| it.serves.is_none()) {
            tasks.spawn(self.early.clone().answer(open.port()?, "peer", answer.clone()));
        }
        Ok(tasks)
    }

    /// Answers probes for a member that does not run, until the result is dropped.
    pub(super) fn answer_probes(&self, sickness: Option<Sickness>) -> io::Result<JoinSet<()>> {
        let mut tasks = JoinSet::new();
        let answer = move |request: Request<Incoming>| probes::answer(request.uri(), sickness);
        for open in self.waiting.iter().filter(|it| it.serves == Some(Serves::Metrics)) {
            let mut port = open.port()?;
            port.tls = port.tls.map(without_http2);
            tasks.spawn(self.early_probes.clone().answer(port, "client", answer));
        }
        Ok(tasks)
    }

    /// Starts the member's node, with the TLS and the timeouts for members.
    pub(super) fn start_node(
        &self,
        mut node: NodeConfig,
        options: &StartOptions,
        disk: &Arc<dyn Disk>,
        service: &ServiceConfig,
        prepare: impl FnOnce(&NodeConfig, &State),
    ) -> Result<Node<Applier>, NodeError> {
        node.tls.clone_from(&self.peer_tls);
        let PortsConfig { raft_read_timeout: read, raft_write_timeout: write, .. } = self.config;
        start_node_with(&node, options, service, disk, prepare, |transport| {
            // As etcd does, the member admits anybody unless its flags name a CA, and it follows each URL as it is.
            (transport.trusts_network, transport.cleartext) = (true, Cleartext::Warn);
            (transport.timeouts.read, transport.timeouts.write) = (read, write);
            // A TCP timeout below the write timeout would let the kernel end a stream too early.
            transport.socket.user_timeout = transport.socket.user_timeout.max(Some(write));
            transport.dial = self.world.dial(transport.socket);
            transport.proxies = self.world.proxies();
            transport.compresses = service.upkeep.compresses();
            transport.snapshot_limits.bytes_per_second = service.upkeep.snapshot_rate();
            // A snapshot holds pages of the database. A follower whose disk hangs must not keep them for ever.
            transport.snapshot_limits.waits = false;
            transport.snapshot_limits.message_bytes_max = V2_SNAPSHOT_BYTES_MAX;
            transport.snapshot_limits.database_bytes_max = service.snapshot_bytes_max();
        })
    }

    /// Serves what needs no quorum: the other members, metrics and probes. Call it within a runtime.
    pub(super) fn serve_members(&mut self, assembly: &Assembly) -> Result<(), PortsError> {
        let node = &assembly.member.node;
        for Open { bound, tls, .. } in self.waiting.extract_if(.., |it| it.serves.is_none()) {
            info!(address = bound.address, "serving peer traffic");
            let _entered = node.handle().enter();
            match bound.listener()? {
                AnyListener::Os(listener) => {
                    node.listen(listener, tls.is_some()).map_err(io::Error::other)?;
                }
                AnyListener::Simulated(port) => {
                    tokio::spawn(accept_members(port, node.transport().clone()));
                }
            }
        }
        let mut metrics = self.waiting.extract_if(.., |it| it.serves == Some(Serves::Metrics));
        Ok(metrics.try_for_each(|open| open.serve(assembly, "serving metrics"))?)
    }

    /// Serves the clients. Call it within a runtime.
    pub(super) fn serve_clients(&mut self, assembly: &Assembly) -> Result<(), PortsError> {
        Ok(self
            .waiting
            .drain(..)
            .try_for_each(|open| open.serve(assembly, "serving client traffic"))?)
    }
}
