//! Starts a member, and serves clients until it is told to stop.

use super::advice::with_advice;
use super::assembly::Assembly;
use super::cluster::{self, ClusterError};
use super::data_dir::{DataDir, wal_dir};
use super::ports::{Ports, PortsError};
use super::threads::ClientThreads;
use super::{defrag, format_0, founders, log, stop_mark, systemd};
use crate::config::{Config, ConfigError, Settings};
use crate::member::Member;
use crate::peer::{ListingHandler, PeerHandler, learn_patch};
use crate::state::{ClusterVersion, ETCD_VERSION, MemberAttributes};
use crate::tasks::{InitialCheckError, check_initially, publish, publish_again, v2};
use crate::world::{Incident, World};
use raftwire_consensus::{NodeConfig, NodeError, StartOptions};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::time::{sleep, timeout};
use tracing::{error, info};

/// How long a member waits before it tries again to publish itself.
const PUBLISH_PAUSE: Duration = Duration::from_millis(100);

/// How long a member that has stopped its transport may take to end.
const ENDING_TIME_MAX: Duration = Duration::from_secs(1);

/// Why the member does not start.
#[derive(Debug, Error)]
enum StartError {
    #[error("{0}")]
    Cluster(#[from] ClusterError),
    #[error("{0}")]
    Config(#[from] ConfigError),
    #[error("{0}")]
    InitialCheck(#[from] InitialCheckError),
    #[error("{0}")]
    Ports(#[from] PortsError),
    #[error("{0}")]
    Log(String),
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
        let (log, opened) = match log::start(self) {
            Ok(started) => started,
            Err(error) => {
                // No other place is left to report this error.
                let _ = writeln!(io::stderr(), "the member ends: {}", StartError::Thread(error));
                return ExitCode::FAILURE;
            }
        };
        let ended = opened.map_err(StartError::Log).and_then(|()| run(&Config::new(self)?));
        if let Err(error) = &ended {
            error!("the member ends: {error}");
        }
        log.flush();
        if ended.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// Runs a member in a simulator. The caller must install a `tracing` subscriber to see the logs.
    ///
    /// # Errors
    ///
    /// Why the member has not started, or has ended by itself.
    #[doc(hidden)]
    pub fn run_in(&self, world: Arc<dyn World>) -> Result<(), String> {
        let mut config = Config::new(self).map_err(|error| error.to_string())?;
        config.world = world;
        let Err(error) = run(&config) else { return Ok(()) };
        match error {
            StartError::InitialCheck(InitialCheckError::Differs(_)) => {
                config.world.observe(Incident::FailedInitialCheck);
            }
            StartError::Cluster(ClusterError::NoAnswer(_) | ClusterError::NotAdded { .. }) => {
                config.world.observe(Incident::FailedToJoin);
            }
            StartError::Stalled => config.world.observe(Incident::FailedToStop),
            _ => {}
        }
        Err(error.to_string())
    }
}

fn run(config: &Config) -> Result<(), StartError> {
    info!(
        "snapshot-catchup-entries" = config.snapshot_catchup_entries,
        "snapshot-count" = config.snapshot_count,
        "data-dir" = %config.data_dir().display(),
        "wal-dir" = %wal_dir(config).display(),
        "name" = config.name,
        "etcd-version" = ETCD_VERSION,
        "max-wals" = config.founding.max_wals,
        "max-snapshots" = config.founding.max_snapshots,
        "force-new-cluster" = config.founding.force_new_cluster,
        "v2-deprecation" = if config.service.enable_v2 { "not-yet" } else { "write-only" },
        "client-threads" = config.client_threads,
        "early-commit" = ?config.early_commit,
        "peer-compression" = config.service.upkeep.compresses(),
        "memory-limit" = config.host.memory_bytes,
        "settings" = config.origins(),
        "starting a member"
    );
    founders::check_flags(config).map_err(ClusterError::from)?;
    format_0::refuse(&config.data_dir()).map_err(StartError::Node)?;
    raise_file_limit();
    let threads = ClientThreads::start(config.client_threads).map_err(StartError::Thread)?;
    let (assembly, mut ports) = start(config, &threads)?;
    threads.handle.block_on(async {
        let stop_request = config.world.stop_request().map_err(StartError::Thread)?;
        let (node, id) = (&assembly.member.server.node, assembly.member.id);
        // This also fails if the member has ended already. Its own error then says why.
        if let Err(error) = ports.serve_members(&assembly)
            && timeout(ENDING_TIME_MAX, node.ended()).await.is_err()
        {
            return Err(error.into());
        }
        tokio::spawn(assembly.clone().run_tasks());
        tokio::select! {
            failed = serve(config, &assembly, &mut ports) => failed,
            () = stop_request => stop(config, &assembly).await,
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
fn start(config: &Config, threads: &ClientThreads) -> Result<(Assembly, Ports), StartError> {
    let disk = config.world.disk();
    // This comes before TLS, which may write a certificate into the directory.
    let mut dir = DataDir::new(config, disk.clone());
    let checked = dir.check();
    let failed = |error: NodeError| StartError::Node(with_advice(&error, dir.is_alone));
    let contents = checked.map_err(failed)?;
    dir.prepare(&*disk, contents.as_ref()).map_err(failed)?;
    defrag::at_start(&dir.snap, config.founding.defrag_threshold_mib);
    let ports = Ports::open(config)?;
    let handler = ListingHandler::new(PeerHandler::default(), dir.unapplied.clone());
    let mut options = StartOptions::default();
    let found =
        cluster::find(config, &ports, dir.is_alone == Some(true), &mut options.founder_names);
    let mut node = threads.handle.block_on(found)?;
    node.http_handler = Some(Arc::new(handler.clone()));
    node.clients = Some(threads.handle.clone());
    configure(config, &mut node, &mut options);
    let prepare = |node: &_, state: &_| {
        threads.handle.block_on(learn_patch(node, state, &ports.peer_client()))
    };
    let server =
        ports.start_server(node, &options, disk, &config.service, prepare).map_err(failed)?;
    let member = Member::new(server, config.service.clone(), &config.host);
    let member = Member { world: config.world.clone(), ..member };
    let assembly = Assembly::new(member, &config.clients, config.tls.client_cert_auth);
    handler.attach(&assembly.member);
    Ok((assembly, ports))
}

/// Passes on the settings with which the member opens its files. `check` opens them in the same way.
pub(super) fn configure(config: &Config, node: &mut NodeConfig, options: &mut StartOptions) {
    let founding = &config.founding;
    let kept = |count| if count == 0 { usize::MAX } else { count };
    node.wal.kept_segments = kept(founding.max_wals);
    options.is_only_founder = config.founds_alone();
    options.learners_max = config.service.learners_max;
    options.kept_snapshots = kept(founding.max_snapshots);
    options.wal_dir.clone_from(&founding.wal_dir);
    options.force_new_cluster = founding.force_new_cluster;
    options.early_commit = config.early_commit;
    config.world.adjust(node, options);
}

/// Raises the limit of open files, as Go does for etcd. It is often 1024, and each client takes a file.
pub(super) fn raise_file_limit() {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
}

/// Publishes the member, and then serves clients. Returns only after an error.
async fn serve(config: &Config, assembly: &Assembly, ports: &mut Ports) -> Result<(), StartError> {
    let Assembly { member, others, .. } = assembly;
    check_initially(member, others).await?;
    let (name, client_urls) = (config.name.clone(), config.advertise_client_urls.clone());
    let attributes = MemberAttributes { name, client_urls };
    let form = loop {
        match publish(member, others, attributes.clone()).await {
            Ok(form) => break form,
            Err(crate::error::Error::RequestTooLarge) => {
                return Err(ConfigError::RequestLimit.into());
            }
            Err(_) => sleep(PUBLISH_PAUSE).await,
        }
    };
    check_version(config, member.cluster().version)?;
    v2::warn_at_start(member);
    info!("ready to serve client requests");
    ports.serve_clients(assembly)?;
    systemd::notify(systemd::READY);
    publish_again(member, others, attributes, form).await;
    std::future::pending().await
}

/// Fails if the settings pin an older version than the cluster has.
pub(super) fn check_version(
    config: &Config,
    version: Option<ClusterVersion>,
) -> Result<(), ConfigError> {
    match (config.service.versions.minor().map(ClusterVersion::of_minor), version) {
        (Some(chosen), Some(version)) if chosen < version => {
            Err(ConfigError::VersionTooLow(version.short()))
        }
        _ => Ok(()),
    }
}

async fn stop(config: &Config, assembly: &Assembly) -> Result<(), StartError> {
    info!("received a signal, and stops when the open requests have ended");
    systemd::notify(systemd::STOPPING);
    if assembly.stop().await.is_err() {
        // Dropping the member would wait for its thread.
        std::mem::forget(assembly.clone());
        return Err(StartError::Stalled);
    }
    if assembly.member.server.node.status().voters == [assembly.member.id.0] {
        stop_mark::leave(&config.data_dir());
    }
    Ok(())
}
