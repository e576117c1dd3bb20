//! Starts a member, and serves clients until it is told to stop.

use super::advice::{cause, with_advice};
use super::assembly::Assembly;
use super::cluster::{self, ClusterError};
use super::data_dir::DataDir;
use super::ports::{Ports, PortsError};
use super::remains::FilesLeft;
use super::threads::ClientThreads;
use super::{defrag, mend, stop_mark, systemd};
use crate::config::{Config, ConfigError};
use crate::member::Member;
use crate::member::health::{Condition, DiskWatch, Health};
use crate::peer::{PeerHandler, learn_patch};
use crate::state::{ClusterVersion, MemberAttributes, io_error, is_about};
use crate::tasks::{InitialCheckError, check_initially, publish, publish_again, v2};
use futures_util::future::BoxFuture;
use raftwire_consensus::{NodeConfig, NodeError, StartOptions};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;
use tokio::time::{sleep, timeout};
use tracing::info;

/// How long a member waits before it tries again to publish itself.
const PUBLISH_PAUSE: Duration = Duration::from_millis(100);

/// How long a member that has stopped its transport may take to end.
const ENDING_TIME_MAX: Duration = Duration::from_secs(1);

/// How much of its log a damaged member keeps in memory. etcd keeps five files of 64 MB by default (`--max-wals`).
const DAMAGED_LOG_BYTES: u64 = 256 << 20;

/// Why the member does not start.
#[derive(Debug, Error)]
pub(super) enum StartError {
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
    /// The database is damaged, and the member may be able to replace it.
    ///
    /// `cause` is the error text without the advice for the operator.
    #[error("{text}")]
    Damaged { text: String, cause: String, copy: Option<mend::Staged> },
    /// The member has stopped only to open its files again.
    #[error("it must be restarted")]
    Restart,
    /// The disk is full.
    #[error("{text}")]
    Full { text: String, cause: String },
    #[error("it has not stopped in time: check its disk. The next start recovers from the log")]
    Stalled,
}

impl StartError {
    /// Explains why the member cannot open its directory.
    pub(super) fn of_dir(error: &NodeError, dir: &DataDir) -> Self {
        let is_damage = cause(error) == Some(ErrorKind::InvalidData);
        let remains = if is_damage { FilesLeft::after(error, dir) } else { FilesLeft::Unknown };
        Self::of(error, &dir.database, dir.is_alone, remains)
    }

    fn of(error: &NodeError, database: &Path, is_alone: Option<bool>, remains: FilesLeft) -> Self {
        let text = with_advice(error, is_alone, remains);
        match (error, cause(error)) {
            (_, Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded)) => {
                Self::Full { text, cause: error.to_string() }
            }
            (
                NodeError::OpenState(inner) | NodeError::State(inner),
                Some(ErrorKind::InvalidData),
            ) if is_about(database, inner) && is_alone != Some(true) => {
                Self::Damaged { text, cause: error.to_string(), copy: None }
            }
            _ => Self::Node(text),
        }
    }

    fn damaged(copy: Option<mend::Staged>) -> Self {
        let error = NodeError::State(io::Error::new(ErrorKind::InvalidData, "it is damaged"));
        let text = with_advice(&error, Some(false), FilesLeft::Unknown);
        Self::Damaged { text, cause: error.to_string(), copy }
    }

    /// Explains the error with which a running member has ended.
    fn of_member(error: &NodeError, member: &Member) -> Self {
        // The index or term in the file is damaged. The usual error message would advise the operator to keep this member's data.
        if member.is_suspect && matches!(error, NodeError::Conflict { .. }) {
            return Self::damaged(None);
        }
        let (file, is_alone) =
            (&member.state().file, Some(member.status().voters == [member.id.0]));
        // After its first error, the store reports only that it has failed.
        let first = match (error, member.store().damage(), member.health.disk.database_error()) {
            (NodeError::State(it), ..) if it.kind() != ErrorKind::Other || !is_about(file, it) => {
                None
            }
            (NodeError::State(_), Some(damage), _) => Some(io_error(file, &damage)),
            (NodeError::State(it), _, Some(kind)) => Some(io::Error::new(kind, it.to_string())),
            _ => None,
        };
        let first = first.map(NodeError::State);
        Self::of(first.as_ref().unwrap_or(error), file, is_alone, FilesLeft::Unknown)
    }
}

/// The state that the process keeps when it restarts the member.
#[derive(Default)]
pub(super) struct Process {
    /// The signal listener. All runs share it, so no signal is lost during a restart.
    stop_request: Option<BoxFuture<'static, ()>>,
    pub(super) has_started: bool,
}

impl Process {
    /// Returns a future that ends when the member shall stop. Call it within a runtime.
    pub(super) fn stop_request(
        &mut self,
        config: &Config,
    ) -> Result<impl Future + use<'_>, StartError> {
        let request = self.stop_request.take().map_or_else(|| config.world.stop_request(), Ok);
        Ok(self.stop_request.insert(request.map_err(StartError::Thread)?))
    }
}

/// Runs the member once, and reports all its disk operations to `watch`.
///
/// With `accepts_damage`, it also opens a database whose checksum is wrong. It then votes, and serves no key.
pub(super) fn run(
    config: &Config,
    watch: &Arc<DiskWatch>,
    process: &mut Process,
    accepts_damage: bool,
) -> Result<(), StartError> {
    let threads = ClientThreads::start(config.client_threads).map_err(StartError::Thread)?;
    let (assembly, mut ports) = start(config, watch, &threads, accepts_damage)?;
    process.has_started = true;
    threads.handle.block_on(async {
        let stop_request = process.stop_request(config)?;
        let node = &assembly.member.node;
        // This also fails if the member has ended already. Its own error then says why.
        if let Err(error) = ports.serve_members(&assembly)
            && timeout(ENDING_TIME_MAX, node.ended()).await.is_err()
        {
            return Err(error.into());
        }
        tokio::spawn(assembly.clone().run_tasks());
        tokio::select! {
            failed = serve(config, &assembly, &mut ports) => failed,
            _ = stop_request => stop(config, &assembly).await,
            copy = mend::await_copy(config, &assembly) => {
                stop_in_time(&assembly).await?;
                Err(StartError::damaged(Some(copy)))
            }
            why = mend::await_restart(&assembly) => {
                info!("this member restarts, because {why}");
                stop_in_time(&assembly).await?;
                Err(StartError::Restart)
            }
            ended = node.ended() => {
                // As in etcd, a removal is no failure. Otherwise systemd would start the member again.
                let error = ended.filter(|error| !matches!(**error, NodeError::Removed(_)));
                error.map_or(Ok(()), |error| Err(StartError::of_member(&error, &assembly.member)))
            }
        }
    })
}

/// Checks the directory, opens the ports, finds the cluster, and starts the member.
fn start(
    config: &Config,
    watch: &Arc<DiskWatch>,
    threads: &ClientThreads,
    accepts_damage: bool,
) -> Result<(Assembly, Ports), StartError> {
    let disk = watch.watch(config.world.disk());
    // This comes before TLS, which may write a certificate into the directory.
    let mut dir = DataDir::new(config, disk.clone());
    let finished = mend::finish(&*disk, &dir.snap).map_err(|it| NodeError::Snap(it.into()));
    let checked = finished.and_then(|()| dir.check());
    let failed = |error: NodeError| StartError::of_dir(&error, &dir);
    let contents = checked.map_err(failed)?;
    dir.prepare(&*disk, contents.as_ref()).map_err(failed)?;
    defrag::at_start(&dir.snap, config.founding.defrag_threshold_mib);
    let ports = Ports::open(config)?;
    let handler = PeerHandler::default();
    let mut options = StartOptions::default();
    let found =
        cluster::find(config, &ports, dir.is_alone == Some(true), &mut options.founder_names);
    let mut node = threads.handle.block_on(found)?;
    node.http_handler = Some(Arc::new(handler.clone()));
    node.clients = Some(threads.handle.clone());
    configure(config, &mut node, &mut options);
    if accepts_damage {
        // The member can send no snapshot, so its log must serve a healthy member that is behind.
        let affordable = config.resources.memory_bytes.map_or(u64::MAX, |limit| limit / 8);
        node.catch_up_bytes = node.catch_up_bytes.max(DAMAGED_LOG_BYTES.min(affordable));
        (node.catch_up_entries, options.state_may_be_damaged) = (u64::MAX, true);
    }
    let prepare = |node: &_, state: &_| {
        threads.handle.block_on(learn_patch(node, state, &ports.peer_client()))
    };
    let node = ports.start_node(node, &options, &disk, &config.service, prepare).map_err(failed)?;
    let member = Member::new(node, config.service.clone(), &config.resources);
    let (world, health) = (config.world.clone(), Health::new(watch.clone()));
    let (is_suspect, is_verified) = (member.store().is_suspect(), member.store().is_verified());
    let member =
        Member { world, health, gives_copies: config.mends, is_suspect, is_verified, ..member };
    if is_suspect {
        member.health.advance(Condition::after_damage);
    }
    let assembly = Assembly::new(member, &config.clients, config.tls.client_cert_auth);
    handler.attach(&assembly.member, dir.unapplied);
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
    info!("local-member-id" = %member.id, "now serving peer/client/metrics");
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
    // Test containers and scripts wait for these lines of etcd.
    info!("local-member-id" = %member.id, "published local member to cluster through raft");
    info!("ready to serve client requests");
    info!(service = "", status = "SERVING", "grpc service status changed");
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
    stop_in_time(assembly).await?;
    if assembly.member.node.status().voters == [assembly.member.id.0] {
        stop_mark::leave(&config.data_dir());
    }
    Ok(())
}

async fn stop_in_time(assembly: &Assembly) -> Result<(), StartError> {
    if assembly.stop().await.is_err() {
        // Dropping the member would wait for its thread.
        std::mem::forget(assembly.clone());
        return Err(StartError::Stalled);
    }
    Ok(())
}
