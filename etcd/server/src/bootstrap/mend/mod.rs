//! Replaces a damaged database with a copy from a healthy member.
//!
//! The log stays as it is. So the member keeps its id, its vote, and each entry that it has acknowledged. The copy may
//! have later entries than the log, as etcd's database may after a kill. The leader sends those again.
//!
//! The member does not run meanwhile. Otherwise it would drop the entries that the copy needs from its log.
//!
//! ```text
//! fetch   gets the copy, and compares it with the majority
//! ```

mod fetch;

use super::assembly::Assembly;
use super::data_dir::DataDir;
use super::ports::Ports;
use super::stored_log::Log;
use crate::config::Config;
use crate::member::health::Sickness;
use crate::peer::CopyRequest;
use crate::state::io_error;
use crate::world::Incident;
use fetch::Fetcher;
use raftwire::MemberId;
use raftwire_consensus::NodeError;
use raftwire_storage::disk::{Disk, DiskError};
use raftwire_storage::wal::SEGMENT_BYTES;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use thiserror::Error;
use tokio::time::sleep;
use tracing::warn;

/// The damaged database, after the member has mended itself.
const DAMAGED: &str = "db.damaged";
/// The copy, until it is installed. A start removes files that begin with `tmp`.
const COPY: &str = "tmp-mended-db";

/// How often a stopped member tries to get a copy. That outlasts an election.
const ATTEMPTS: u32 = 4;
const PAUSE: Duration = Duration::from_secs(1);

/// Why the member does not mend itself.
#[derive(Debug, Error)]
pub(super) enum MendError {
    #[error("RAFTWIRE_MEND is false")]
    Off,
    #[error("it has done so before. Check the disk, and then move {} away to allow it again", .0.display())]
    Again(PathBuf),
    #[error("it starts with --force-new-cluster")]
    Forced,
    #[error("the disk lacks room for a second database")]
    NoRoom,
    #[error("the healthy members are no majority")]
    NoMajority,
    #[error("no healthy member gives a copy: {0}")]
    NoCopy(String),
    #[error("the copy is of no use: {0}")]
    BadCopy(&'static str),
    #[error("{0}")]
    Files(#[from] NodeError),
    #[error("{0}")]
    Disk(#[from] DiskError),
    #[error("{0}")]
    Io(#[from] io::Error),
}

impl MendError {
    pub(super) fn log(&self) {
        warn!("this member cannot mend itself: {self}");
    }
}

/// Returns the damage once the running member is damaged, and is likely to get a copy. Until then, the cluster keeps its vote.
pub(super) async fn await_chance(config: &Config, assembly: &Assembly) -> io::Error {
    let (member, mut logged) = (&assembly.member, String::new());
    member.damage.wait().await;
    loop {
        sleep(PAUSE).await;
        match (check_chance(config, assembly).await, member.store().damage()) {
            // The file of an outvoted member must have its mark first, in case the mending fails.
            (Ok(()), Some(damage)) => return io_error(&member.state().file, &damage),
            (Err(error), _) if error.to_string() != logged => {
                error.log();
                logged = error.to_string();
            }
            _ => {}
        }
    }
}

async fn check_chance(config: &Config, assembly: &Assembly) -> Result<(), MendError> {
    let snap = config.data_dir().join("member/snap");
    check_allowed(config, &snap)?;
    if config.world.free_bytes(&snap)? < assembly.member.store().file_size().0 + SEGMENT_BYTES {
        return Err(MendError::NoRoom);
    }
    let (reports, quorum) = assembly.others.reports_of_voters().await;
    if reports.iter().filter(|(_, report)| report.may_be_well()).count() < quorum {
        return Err(MendError::NoMajority);
    }
    if !reports.iter().any(|(_, report)| report.well().is_some_and(|it| it.gives_copies)) {
        return Err(MendError::NoCopy(
            "they run etcd or an older release, or have RAFTWIRE_MEND=false".into(),
        ));
    }
    Ok(())
}

fn check_allowed(config: &Config, snap: &Path) -> Result<(), MendError> {
    if !config.mends {
        return Err(MendError::Off);
    }
    match config.world.disk().list(snap)?.iter().any(|name| name == DAMAGED) {
        true => Err(MendError::Again(snap.join(DAMAGED))),
        false => Ok(()),
    }
}

/// Mends the directory of a member that does not run. After an error, the directory is as before, or a start [finishes](finish) it.
pub(super) async fn run(config: &Config) -> Result<(), MendError> {
    let disk = config.world.disk();
    let mut dir = DataDir::new(config, disk.clone());
    check_allowed(config, &dir.snap)?;
    if config.founding.force_new_cluster {
        return Err(MendError::Forced);
    }
    let damaged = std::mem::replace(&mut dir.database, dir.snap.join(COPY));
    let _locked = disk.open_database(&damaged)?;
    let fetched = fetch_checked(config, &*disk, &mut dir).await;
    // If the removal fails, the next attempt or the next start removes the copy.
    let source = fetched.inspect_err(|_| drop(disk.remove_if_exists(&dir.database)))?;
    let kept = dir.snap.join(DAMAGED);
    disk.sync_dir(&dir.snap)?;
    disk.rename(&damaged, &kept)?;
    finish(&*disk, &dir.snap)?;
    warn!(peer = %source, "damaged-file" = %kept.display(), "this member has mended itself. Check its disk");
    config.world.observe(Incident::Mended);
    Ok(())
}

/// Fetches the database of `dir`, and checks that the member would start with it. Returns who has given it.
async fn fetch_checked(
    config: &Config,
    disk: &dyn Disk,
    dir: &mut DataDir,
) -> Result<MemberId, MendError> {
    let mut log = Log::read(disk, &dir.wal, 0).map_err(NodeError::from)?;
    log.loss.take().map_or(Ok(()), |loss| Err(NodeError::from(loss)))?;
    let known = log.other_members(&dir.newest_snapshot(&log));
    if known.is_empty() {
        return Err(MendError::NoMajority);
    }
    let ports = Ports::open(config).map_err(io::Error::other)?;
    let request = CopyRequest::new(MemberId(log.owner.member))?;
    let (asked, client) = (request.clone(), ports.peer_client());
    let _answering = (
        ports.answer_peers(move |call| asked.answer(&call))?,
        ports.answer_sick(Sickness::Damaged)?,
    );
    let bytes_max = config.service.snapshot_bytes_max();
    let fetcher =
        Fetcher { disk, path: &dir.database, log: &log, client: &client, request, bytes_max };
    let mut fetched = fetcher.fetch(&known).await;
    for _ in 1..ATTEMPTS {
        if fetched.is_err() {
            sleep(PAUSE).await;
            fetched = fetcher.fetch(&known).await;
        }
    }
    let source = fetched?;
    dir.check()?;
    Ok(source)
}

/// Installs a checked copy, if the damaged database has been moved away. A crash may come between these two steps.
pub(super) fn finish(disk: &dyn Disk, snap: &Path) -> Result<(), DiskError> {
    // The check of the directory reports an error here, with advice.
    let names = disk.list(snap).unwrap_or_default();
    let has = |name| names.iter().any(|it| it == name);
    if has(DAMAGED) && has(COPY) && !has("db") {
        disk.sync_dir(snap)?;
        disk.rename(&snap.join(COPY), &snap.join("db"))?;
        disk.sync_dir(snap)?;
    }
    Ok(())
}
