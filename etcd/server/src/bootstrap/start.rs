//! Starts a member, and serves clients until it is told to stop.

use super::advice::with_advice;
use super::cluster::{self, ClusterError};
use super::data_dir::DataDir;
use super::parts::Parts;
use super::threads::ClientThreads;
use super::{format_0, log};
use crate::client::{Port, Serves};
use crate::config::protection::{self, ProtectionError};
use crate::config::{Config, ConfigError, ListenUrl, Settings};
use crate::member::{Member, Server};
use crate::peer::PeerHandler;
use crate::state::MemberAttributes;
use crate::tasks::publish;
use raftwire::tls::Tls;
use raftwire_consensus::NodeError;
use raftwire_storage::disk::OsDisk;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use std::net::TcpListener;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;
use tracing::{error, info};

/// How long a member waits before it tries again to publish itself.
const PUBLISH_PAUSE: Duration = Duration::from_millis(100);

/// Why the member does not start.
#[derive(Debug, Error)]
enum StartError {
    #[error("{0}")]
    Cluster(#[from] ClusterError),
    #[error("{0}")]
    Config(#[from] ConfigError),
    #[error("--max-request-bytes is too small for the name and the addresses of this member")]
    RequestLimit,
    #[error("cannot listen on {url}: {error}")]
    Listen { url: ListenUrl, error: io::Error },
    #[error("{0}")]
    Protection(#[from] ProtectionError),
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    /// The text of a [`NodeError`], with advice.
    #[error("{0}")]
    Node(String),
    #[error("it has not stopped in time: check its disk. The next start recovers from the log")]
    Stalled,
}

impl Settings {
    /// Runs a member until it ends or gets a signal.
    #[must_use]
    pub fn run(&self) -> ExitCode {
        log::warn_always(&self.all_warnings());
        log::start(self.values.log_level);
        match Config::new(self).map_err(StartError::from).and_then(|config| run(&config)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                error!("the member ends: {error}");
                ExitCode::FAILURE
            }
        }
    }
}

/// The sockets for clients, each with its TLS.
type ClientListeners = Vec<(TcpListener, Option<Tls>)>;

fn run(config: &Config) -> Result<(), StartError> {
    info!(
        "snapshot-catchup-entries" = config.snapshot_catchup_entries,
        "snapshot-count" = config.snapshot_count,
        "data-dir" = %config.data_dir().display(),
        "client-threads" = config.client_threads,
        "memory-limit" = config.host.memory_bytes,
        "settings" = config.origins(),
        "starting a member"
    );
    format_0::refuse(&config.data_dir()).map_err(StartError::Node)?;
    // Go raises this limit for etcd. It is often 1024, and each client takes a file.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let threads = ClientThreads::start(config.client_threads).map_err(StartError::Thread)?;
    let (parts, clients) = start(config, &threads)?;
    threads.handle.block_on(async {
        let mut terminate = signal(SignalKind::terminate()).map_err(StartError::Thread)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(StartError::Thread)?;
        tokio::spawn(parts.clone().run_tasks());
        let (node, id) = (&parts.member.server.node, parts.member.id);
        tokio::select! {
            failed = serve(config, &parts, clients) => failed,
            _ = terminate.recv() => stop(&parts).await,
            _ = interrupt.recv() => stop(&parts).await,
            ended = node.ended() => {
                // As in etcd, a removal is no failure. Otherwise systemd would start the member again.
                let error = ended.filter(|error| !matches!(**error, NodeError::Removed(_)));
                let is_alone = Some(node.status().voters == [id.0]);
                error.map_or(Ok(()), |error| Err(StartError::Node(with_advice(&error, is_alone))))
            }
        }
    })
}

/// Checks the directory, opens the ports, finds the cluster, and starts the member.
fn start(config: &Config, threads: &ClientThreads) -> Result<(Parts, ClientListeners), StartError> {
    // This comes before TLS, which may write a certificate into the directory.
    let mut dir = DataDir::new(&config.data_dir());
    let checked = dir.check();
    let failed = |error: NodeError| StartError::Node(with_advice(&error, dir.is_alone));
    checked.map_err(failed)?;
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
    let handler = PeerHandler::default();
    let mut node = threads.handle.block_on(cluster::find(config, &peers, peer_tls))?;
    node.http_handler = Some(Arc::new(handler.clone()));
    node.clients = Some(threads.handle.clone());
    // `peers` is not empty, because `Config::new` refuses an empty --listen-peer-urls.
    let server =
        Server::start(node, peers.remove(0), Arc::new(OsDisk::default())).map_err(failed)?;
    let member = Member::new(server, config.service.clone(), &config.host);
    let parts = Parts::new(member, &config.clients, config.tls.client_cert_auth);
    handler.attach(&parts.member);
    peers.into_iter().try_for_each(|it| parts.member.server.node.listen(it)).map_err(failed)?;
    Ok((parts, clients))
}

/// Publishes the member, and then serves clients. Returns only after an error.
async fn serve(config: &Config, parts: &Parts, clients: ClientListeners) -> Result<(), StartError> {
    let (name, client_urls) = (config.name.clone(), config.advertise_client_urls.clone());
    let attributes = MemberAttributes { name, client_urls };
    while let Err(error) = publish(&parts.member, &parts.others, attributes.clone()).await {
        if error == crate::error::Error::RequestTooLarge {
            return Err(StartError::RequestLimit);
        }
        sleep(PUBLISH_PAUSE).await;
    }
    info!("ready to serve client requests");
    for (listener, tls) in clients {
        let address = listener.local_addr().map_err(StartError::Thread)?.to_string();
        info!(address, "serving client traffic");
        let listener = listener.try_into().map_err(StartError::Thread)?;
        tokio::spawn(parts.clients.clone().serve(Port::tcp(listener, tls), Serves::All));
    }
    std::future::pending().await
}

fn listen(url: &ListenUrl) -> Result<Vec<TcpListener>, StartError> {
    url.listen().map_err(|error| StartError::Listen { url: url.clone(), error })
}

async fn stop(parts: &Parts) -> Result<(), StartError> {
    if parts.stop().await.is_err() {
        // Dropping the member would wait for its thread.
        std::mem::forget(parts.clone());
        return Err(StartError::Stalled);
    }
    Ok(())
}
