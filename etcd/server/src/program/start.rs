//! Starts a member, and serves clients until it is told to stop.

use super::advice::with_advice;
use super::cluster::{self, ClusterError};
use super::data_dir::DataDir;
use super::protection::{self, ProtectionError};
use super::{Flags, ListenUrl, Settings, log};
use crate::api::{self, Api, PeerHandler};
use crate::kv::MemberAttributes;
use crate::publish::publish;
use crate::{Server, lead};
use raftwire::transport::Driver;
use raftwire_consensus::NodeError;
use raftwire_storage::disk::OsDisk;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::sleep;
use tracing::{error, info};

/// The shortest time between two progress notifications of a watch, as in etcd.
const PROGRESS_PERIOD_MIN: Duration = Duration::from_millis(100);
/// How long a member waits before it tries again to publish itself.
const PUBLISH_PAUSE: Duration = Duration::from_millis(100);

/// Why the member does not start.
#[derive(Debug, Error)]
enum StartError {
    #[error("{0}")]
    Cluster(#[from] ClusterError),
    #[error("--listen-peer-urls has no address")]
    NoPeerUrl,
    #[error("--election-timeout must be at least 5 times as long as --heartbeat-interval")]
    ElectionTimeout,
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

/// Runs a member until it ends or gets a signal. [`Settings`] has more of etcd's flags.
#[must_use]
pub fn run(flags: &Flags) -> ExitCode {
    Settings::from(flags.clone()).run()
}

impl Settings {
    /// Runs a member until it ends or gets a signal.
    #[must_use]
    pub fn run(&self) -> ExitCode {
        log::warn_always(&self.all_warnings());
        log::start(self.flags.log_level);
        match serve(self) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                error!("the member ends: {error}");
                ExitCode::FAILURE
            }
        }
    }
}

fn serve(settings: &Settings) -> Result<(), StartError> {
    let Settings { flags, more, .. } = settings;
    info!(
        "snapshot-catchup-entries" = flags.snapshot_catchup_entries,
        "snapshot-count" = flags.snapshot_count,
        "data-dir" = %flags.data_dir().display(),
        "starting a member"
    );
    if flags.election_timeout < 5 * flags.heartbeat_interval {
        return Err(StartError::ElectionTimeout);
    }
    super::format_0::refuse(&flags.data_dir()).map_err(StartError::Node)?;
    // Go raises this limit for etcd. It is often 1024, and each client takes a file.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    // The member's own thread waits for the disk, so clients get another one.
    let driver = Driver::start().map_err(StartError::Thread)?;
    let handler = PeerHandler::default();
    // This comes before TLS, which may write a certificate into the directory.
    let mut dir = DataDir::new(&flags.data_dir());
    let checked = dir.check();
    let failed = |error: &NodeError| StartError::Node(with_advice(error, dir.is_alone));
    checked.map_err(|error| failed(&error))?;
    let (tls, peer_tls) = (protection::clients(settings)?, protection::members(settings)?);
    let (mut peers, mut clients) = (Vec::new(), Vec::new());
    for url in &flags.listen_peer_urls {
        peers.extend(listen(url)?);
    }
    for url in flags.listen_client_urls.iter().chain(&flags.listen_client_http_urls) {
        let tls = tls.clone().filter(|_| url.is_tls);
        clients.extend(listen(url)?.into_iter().map(|listener| (listener, tls.clone())));
    }
    for address in peers.iter().filter_map(|listener| listener.local_addr().ok()) {
        info!(address = address.to_string(), "accepting members");
    }
    let mut config = driver.handle().block_on(cluster::config(flags, &peers, peer_tls))?;
    config.pre_vote = more.pre_vote;
    config.http_handler = Some(Arc::new(handler.clone()));
    config.clients = Some(driver.handle().clone());
    let mut peers = peers.into_iter();
    let first = peers.next().ok_or(StartError::NoPeerUrl)?;

    let server = Server::start(config, first, Arc::new(OsDisk::default()));
    let mut api = Api::new(server.map_err(|error| failed(&error))?);
    api.txn_ops_max = more.max_txn_ops;
    api.streams_max = more.max_concurrent_streams.unwrap_or(api.streams_max);
    api.keepalive_interval = more.grpc_keepalive_interval.unwrap_or(api.keepalive_interval);
    api.keepalive_timeout = more.grpc_keepalive_timeout.unwrap_or(api.keepalive_timeout);
    api.learners_max = flags.max_learners;
    api.protects_quorum = flags.strict_reconfig_check;
    api.progress_period = match flags.watch_progress_notify_interval {
        Duration::ZERO => api.progress_period,
        period => period.max(PROGRESS_PERIOD_MIN),
    };
    api.quota_bytes = match u64::try_from(flags.quota_backend_bytes) {
        Ok(0) => api.quota_bytes,
        Ok(bytes) => bytes,
        Err(_) => u64::MAX,
    };
    let api = Arc::new(api);
    handler.set(&api);
    peers
        .try_for_each(|listener| api.server.node.listen(listener))
        .map_err(|error| failed(&error))?;
    driver.handle().block_on(async {
        let mut terminate = signal(SignalKind::terminate()).map_err(StartError::Thread)?;
        let mut interrupt = signal(SignalKind::interrupt()).map_err(StartError::Thread)?;
        tokio::spawn(lead(api.clone()));
        let serving = async {
            let (name, client_urls) = (flags.name.clone(), flags.advertise_client_urls.clone());
            let attributes = MemberAttributes { name, client_urls };
            while publish(&api, attributes.clone()).await.is_err() {
                sleep(PUBLISH_PAUSE).await;
            }
            info!("ready to serve client requests");
            for (listener, tls) in clients {
                let address = listener.local_addr().map_err(StartError::Thread)?.to_string();
                info!(address, "serving client traffic");
                let listener = TcpListener::from_std(listener).map_err(StartError::Thread)?;
                tokio::spawn(api::serve(api.clone(), listener, tls));
            }
            std::future::pending().await
        };
        tokio::select! {
            failed = serving => failed,
            _ = terminate.recv() => stop(&api).await,
            _ = interrupt.recv() => stop(&api).await,
            ended = api.server.node.ended() => {
                // As in etcd, a removal is no failure. Otherwise systemd would start the member again.
                let error = ended.filter(|error| !matches!(**error, NodeError::Removed(_)));
                let is_alone = Some(api.server.node.status().voters == [api.id.0]);
                error.map_or(Ok(()), |error| Err(StartError::Node(with_advice(&error, is_alone))))
            }
        }
    })
}

fn listen(url: &ListenUrl) -> Result<Vec<std::net::TcpListener>, StartError> {
    url.listen().map_err(|error| StartError::Listen { url: url.clone(), error })
}

async fn stop(api: &Arc<Api>) -> Result<(), StartError> {
    if api.stop().await.is_err() {
        // Dropping the member would wait for its thread.
        std::mem::forget(api.clone());
        return Err(StartError::Stalled);
    }
    Ok(())
}
