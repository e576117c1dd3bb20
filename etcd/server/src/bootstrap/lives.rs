//! Runs the member, and restarts it after a full disk or a damaged database.

use super::cluster::ClusterError;
use super::data_dir::wal_dir;
use super::room::SpaceWaiter;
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
        match &ended {
            Ok(()) => info!("closed etcd server"),
            Err(error) => error!("the member ends: {error}"),
        }
        log.flush();
        if ended.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// Runs a member in a simulator. The caller must install a `tracing` subscriber to see the logs.
    ///
    /// # Errors
    ///
    /// Why the member has not started, or has ended by itself.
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
        "memory-limit" = config.resources.memory_bytes,
        "settings" = config.origins(),
        "starting a member"
    );
    founders::check_flags(config).map_err(ClusterError::from)?;
    format_0::refuse(&config.data_dir()).map_err(StartError::Node)?;
    raise_file_limit();
    let (mut process, mut room, mut accepts_damage) =
        (Process::default(), SpaceWaiter::default(), false);
    loop {
        let watch = Arc::default();
        let error = match start::run(config, &watch, &mut process, accepts_damage) {
            Err(error @ (StartError::Damaged { .. } | StartError::Restart)) => error,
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
                cured = cure(config, error, &watch, &mut room, &mut accepts_damage) => cured.map(|()| false),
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
/// If the member gets no copy, this may set `accepts_damage`, so that the next start opens the damaged database.
/// If that was already tried and has failed, this returns the error with which the process exits.
async fn cure(
    config: &Config,
    error: StartError,
    watch: &Arc<DiskWatch>,
    room: &mut SpaceWaiter,
    accepts_damage: &mut bool,
) -> Result<(), StartError> {
    // A thread that still has a file could write to it during the next run.
    let closed = timeout(CLOSE_TIME_MAX, async {
        while Arc::strong_count(watch) > 1 {
            sleep(CLOSE_POLL).await;
        }
    });
    if closed.await.is_err() {
        warn!("the member has not closed its files in time");
        return Err(error);
    }
    match error {
        StartError::Damaged { text, cause, copy } => {
            if copy.is_none() {
                error!(cause = Sickness::Damaged.name(), "this member is damaged: {cause}");
            }
            // The member can vote unless opening the damaged file has failed. If it stopped only to install a copy, the file did open.
            let can_vote = !std::mem::take(accepts_damage) || copy.is_some();
            match Box::pin(mend::run(config, copy, can_vote)).await {
                Ok(()) => Ok(()),
                Err(why) if can_vote && why.is_about_others() => {
                    warn!(
                        "this member cannot mend itself: {why}. It tries to start as a voter that serves no key"
                    );
                    *accepts_damage = true;
                    Ok(())
                }
                // The operator loses data by following the usual advice, so print that advice last.
                Err(why) => Err(StartError::Node(format!(
                    "this member cannot mend itself: {why}. Try to change that before you replace the member or \
                    restore a backup. The damage: {text}"
                ))),
            }
        }
        StartError::Restart => {
            *accepts_damage = false;
            Ok(())
        }
        StartError::Full { ref cause, .. } => {
            error!(
                cause = Sickness::FullDisk.name(),
                "this member is sick: {cause}. The disk is full. Make room for 70 MB without touching the \
                data directory. {}",
                SpaceWaiter::outlook(config)
            );
            config.world.observe(Incident::AwaitsRoom);
            room.wait(config)
                .await
                .inspect_err(|it| warn!("cannot wait for room: {it}"))
                .or(Err(error))
        }
        _ => Err(error),
    }
}
