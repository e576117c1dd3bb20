//! Runs the member, and restarts it after a full disk or a damaged database.

use super::cluster::ClusterError;
use super::data_dir::wal_dir;
use super::room::Room;
use super::start::{self, Process, StartError, raise_file_limit};
use super::threads::ClientThreads;
use super::{format_0, founders, log, mend, systemd};
use crate::config::{Config, Settings};
use crate::member::health::{DiskWatch, Sickness};
use crate::state::ETCD_VERSION;
use crate::tasks::InitialCheckError;
use crate::world::{Incident, World};
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tracing::{error, info, warn};

/// How long the threads of a stopped member may keep its files open.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(30);
/// The time between two checks for open files.
const CLOSE_POLL: Duration = Duration::from_millis(10);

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
        let ended = opened.map_err(StartError::Log).and_then(|()| run(&mut Config::new(self)?));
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
        let Err(error) = run(&mut config) else { return Ok(()) };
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

fn run(config: &mut Config) -> Result<(), StartError> {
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
        "mend" = config.mends,
        "memory-limit" = config.host.memory_bytes,
        "settings" = config.origins(),
        "starting a member"
    );
    founders::check_flags(config).map_err(ClusterError::from)?;
    format_0::refuse(&config.data_dir()).map_err(StartError::Node)?;
    raise_file_limit();
    let (mut process, mut room) = (Process::default(), Room::default());
    loop {
        let watch = Arc::default();
        let mut error = match start::run(config, &watch, &mut process) {
            Err(error @ StartError::Damaged { .. }) => error,
            // If the member cannot even open its files at the first start, the operator gets the error at once.
            Err(error @ StartError::Full { .. }) if process.has_started => error,
            ended => return ended,
        };
        if process.has_started {
            config.end_forcing();
        }
        let threads = ClientThreads::start(1).map_err(StartError::Thread)?;
        let is_stopping = threads.handle.block_on(async {
            tokio::select! {
                _ = process.stop_request(config)? => Ok(true),
                cured = cure(config, &mut error, &watch, &mut room) => cured.map(|()| false).ok_or(error),
            }
        })?;
        if is_stopping {
            info!("received a signal, and stops");
            systemd::notify(systemd::STOPPING);
            return Ok(());
        }
        info!("starting the member again");
    }
}

/// Waits for free disk space or replaces the database, so that the member can restart.
///
/// Returns `None` if the member cannot restart. The reason is then in the log or in `error`.
async fn cure(
    config: &Config,
    error: &mut StartError,
    watch: &Arc<DiskWatch>,
    room: &mut Room,
) -> Option<()> {
    // A thread that still has a file could write to it during the next run.
    let closed = timeout(CLOSE_TIME_MAX, async {
        while Arc::strong_count(watch) > 1 {
            sleep(CLOSE_POLL).await;
        }
    });
    closed.await.inspect_err(|_| warn!("the member has not closed its files in time")).ok()?;
    match error {
        StartError::Damaged { text, cause, copy } => {
            if copy.is_none() {
                error!(cause = Sickness::Damaged.name(), "this member is damaged: {cause}");
            }
            let Err(why) = Box::pin(mend::run(config, copy.take())).await else { return Some(()) };
            // The operator loses data by following the usual advice, so print that advice last.
            *text = format!(
                "this member cannot mend itself: {why}. Try to change that before you remove it or \
                restore a backup. The damage: {text}"
            );
            None
        }
        StartError::Full { cause, .. } => {
            error!(
                cause = Sickness::FullDisk.name(),
                "this member is sick: {cause}. The disk is full. Make room for 70 MB without touching the \
                data directory. The member then starts again by itself"
            );
            config.world.observe(Incident::AwaitsRoom);
            room.wait(config).await.inspect_err(|it| warn!("cannot wait for room: {it}")).ok()
        }
        _ => None,
    }
}
