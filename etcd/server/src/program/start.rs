//! Starts a member, and serves clients until it is told to stop.

use super::cluster::{self, ClusterError};
use super::flags::Flags;
use super::{ListenUrl, log};
use crate::api::{self, Api, PeerHandler};
use crate::kv::MemberAttributes;
use crate::publish::publish;
use crate::{Server, lead};
use raftwire::tls::TlsError;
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
    #[error("cannot listen on {url} without --cert-file or --auto-tls")]
    NoCertificate { url: ListenUrl },
    #[error("cannot use TLS for clients: {0}")]
    Tls(TlsError),
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
    #[error("cannot start: {0}")]
    Node(#[from] NodeError),
    #[error("{0}")]
    Ended(Arc<NodeError>),
    #[error("it has not stopped in time: check its disk. The next start recovers from the log")]
    Stalled,
}

/// Runs a member until it ends or gets a signal.
#[must_use]
pub fn run(flags: &Flags) -> ExitCode {
    log::start(flags.log_level);
    match serve(flags) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            error!("the member ends: {error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(flags: &Flags) -> Result<(), StartError> {
    info!(
        "snapshot-catchup-entries" = flags.snapshot_catchup_entries,
        "snapshot-count" = flags.snapshot_count,
        "starting a member"
    );
    if flags.election_timeout < 5 * flags.heartbeat_interval {
        return Err(StartError::ElectionTimeout);
    }
    // Go raises this limit for etcd. It is often 1024, and each client takes a file.
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    // The member's own thread waits for the disk, so clients get another one.
    let driver = Driver::start().map_err(StartError::Thread)?;
    let handler = PeerHandler::default();
    let peers = flags.listen_peer_urls.iter().map(listen).collect::<Result<Vec<_>, _>>()?;
    let tls = flags.tls.clients(&flags.data_dir(), &cluster::hosts(&flags.listen_client_urls));
    let tls = tls.map_err(StartError::Tls)?;
    let urls = flags.listen_client_urls.iter().chain(&flags.listen_client_http_urls);
    let clients = urls.map(|url| {
        if url.is_tls && tls.is_none() {
            return Err(StartError::NoCertificate { url: url.clone() });
        }
        Ok((listen(url)?, tls.clone().filter(|_| url.is_tls)))
    });
    let clients = clients.collect::<Result<Vec<_>, _>>()?;
    for address in peers.iter().filter_map(|listener| listener.local_addr().ok()) {
        info!(address = address.to_string(), "accepting members");
    }
    let mut config = driver.handle().block_on(cluster::config(flags, &peers))?;
    config.http_handler = Some(Arc::new(handler.clone()));
    config.clients = Some(driver.handle().clone());
    let mut peers = peers.into_iter();
    let first = peers.next().ok_or(StartError::NoPeerUrl)?;

    let mut api = Api::new(Server::start(config, first, Arc::new(OsDisk::default()))?);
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
    peers.try_for_each(|listener| api.server.node.listen(listener))?;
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
                let failed = ended.filter(|error| !matches!(**error, NodeError::Removed(_)));
                failed.map_or(Ok(()), |error| Err(StartError::Ended(error)))
            }
        }
    })
}

fn listen(url: &ListenUrl) -> Result<std::net::TcpListener, StartError> {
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
