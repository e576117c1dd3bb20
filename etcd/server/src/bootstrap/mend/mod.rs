//! Replaces a damaged database with a copy from a healthy member.
//!
//! The log stays as it is. So the member keeps its id, its vote, and each entry that it has acknowledged. The copy may
//! have later entries than the log, as etcd's database may after a kill. The leader sends those again.
//!
//! A starting member that gets no copy at once opens its damaged file, so that it can vote and forward renewals. It serves
//! no key, and keeps asking for a copy like a member that has found damage while it runs.
//!
//! ```text
//! staged   the file of the copy, and how it takes the place of the database
//! fetch    gets the copy, and compares it with the others
//! ```

mod fetch;
mod staged;

pub(super) use staged::{Staged, finish};

use super::assembly::Assembly;
use super::data_dir::{DataDir, wal_dir};
use super::ports::Ports;
use super::stored_log::Log;
use crate::config::Config;
use crate::member::Member;
use crate::member::health::Sickness;
use crate::member::leadership::leads;
use crate::peer::{CopyRequest, Peers, Report};
use crate::state::check_database;
use fetch::{Addresses, Fetcher};
use raftwire::MemberId;
use raftwire_consensus::NodeError;
use raftwire_consensus::json::MemberJson;
use raftwire_storage::disk::DiskError;
use raftwire_storage::wal::{Metadata, SEGMENT_BYTES};
use staged::DAMAGED;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;
use thiserror::Error;
use tokio::time::{sleep, timeout};
use tracing::warn;

/// How many times a stopped member asks for a copy. The attempts last longer than an election.
const ATTEMPTS: u32 = 4;
const PAUSE: Duration = Duration::from_secs(1);
/// How long a starting member tries to fetch a copy before it opens its client ports.
/// Clients cannot renew leases meanwhile, so short leases could expire during a longer wait.
const STOPPED_TIME_MAX: Duration = Duration::from_millis(500);
/// A running member doubles the pause after each failed transfer, up to this time.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// The time between two checks whether the operator has removed the damaged file.
const FILE_PERIOD: Duration = Duration::from_secs(10);
/// How long the member waits for a healthy majority after a transfer. The log grows meanwhile.
const COPY_AGE_MAX: Duration = Duration::from_secs(30);
/// A damaged leader cannot send snapshots. When a follower needs one, the leader waits this long for any healthy follower to catch up.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);
/// The disk space that must stay free during a transfer, so that the log can create its next segment.
const SPARE_BYTES: u64 = 2 * SEGMENT_BYTES;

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
    #[error(
        "the healthy members are no majority. Start each voter that is down, and keep this one running"
    )]
    NoMajority,
    #[error("the healthy members are no majority. Start member {0}")]
    Absent(MemberId),
    #[error("the copy has not arrived within a moment. The member will ask again while it runs")]
    Slow,
    #[error("it knows no other member")]
    Alone,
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
    /// Returns whether mending failed because of the other members. In that case they may need this member's vote.
    pub(super) const fn is_about_others(&self) -> bool {
        matches!(
            self,
            Self::NoMajority | Self::Absent(_) | Self::NoCopy(_) | Self::BadCopy(_) | Self::Slow
        )
    }
}

/// Waits until the running member has found damage and fetched a copy of the database.
///
/// The member keeps voting during the transfer.
pub(super) async fn await_copy(config: &Config, assembly: &Assembly) -> Staged {
    let (mut pause, mut logged) = (PAUSE, String::new());
    await_damage(config, &assembly.member).await;
    let keeps_log = &assembly.member.node.machine().keeps_log;
    // Wait only briefly after a damaged start, because the first attempt has already taken time.
    sleep(if assembly.member.is_suspect { PAUSE / 10 } else { PAUSE }).await;
    loop {
        let attempt = async {
            check_allowed(config)?;
            check_peers(assembly).await?;
            pause = (2 * pause).min(PAUSE_MAX);
            check_running_log(config)?;
            // The member could not start with a copy that is older than its last snapshot.
            keeps_log.store(true, Ordering::SeqCst);
            let copy = fetch_while_running(config, assembly).await?;
            // The log or a peer may have failed during the transfer. Check both again before the member restarts.
            check_running_log(config)?;
            await_majority(assembly).await.map(|()| copy)
        };
        let error = match Box::pin(attempt).await {
            Ok(copy) => return copy,
            Err(error) => error,
        };
        keeps_log.store(false, Ordering::SeqCst);
        if std::mem::replace(&mut logged, error.to_string()) != logged {
            warn!("this member cannot mend itself: {error}");
        }
        sleep(pause).await;
    }
}

/// Waits until a restart would help the damaged member or its cluster. Returns why.
pub(super) async fn await_restart(assembly: &Assembly) -> &'static str {
    let Assembly { member, others, .. } = assembly;
    member.health.damaged().await;
    let flag = &member.node.machine().is_snapshot_needed;
    let needs_snapshot = || flag.swap(false, Ordering::Relaxed);
    // Clear the flag, so that only requests for snapshots from now on count.
    needs_snapshot();
    loop {
        sleep(PAUSE).await;
        if member.is_suspect {
            member.await_unlocked().await;
            if !member.store().is_suspect() {
                return "a leader's snapshot has replaced its damaged database";
            }
        } else if needs_snapshot() {
            let (reports, _) = others.reports_of_voters().await;
            let healthy =
                Vec::from_iter(reports.iter().filter(|it| it.1.may_be_well()).map(|it| it.0));
            let (applied, ()) =
                tokio::join!(others.await_applied(&healthy, CATCH_UP_TIME), sleep(CATCH_UP_TIME));
            if !healthy.is_empty() && applied.is_empty() && leads(member) {
                return "only a start loads the old entries that the healthy members lack";
            }
        }
    }
}

/// Waits for damage. Meanwhile keeps the metric for a leftover `db.damaged` up to date.
async fn await_damage(config: &Config, member: &Member) {
    let (disk, kept) = (config.world.disk(), member.state().file.with_file_name(DAMAGED));
    while disk.open_to_read(&kept).is_ok() {
        member.health.has_mended.store(true, Ordering::Relaxed);
        if timeout(FILE_PERIOD, member.health.damaged()).await.is_ok() {
            return;
        }
    }
    member.health.has_mended.store(false, Ordering::Relaxed);
    member.health.damaged().await;
}

async fn fetch_while_running(config: &Config, assembly: &Assembly) -> Result<Staged, MendError> {
    let (member, Peers { client, cluster_id, urls }) = (&assembly.member, assembly.others.peers());
    let request = CopyRequest::new(member.id)?;
    member.copy_token.send_replace(Some(request.token.clone()));
    let (owner, commit) =
        (Metadata { member: member.id.0, cluster: cluster_id }, member.status().commit);
    let fetcher = Fetcher { config, owner, commit, client, request, member: Some(member) };
    let copy = fetcher.fetch(&urls).await?;
    let mut dir = copy.data_dir(config);
    dir.is_held = true;
    dir.check()?;
    Ok(copy)
}

/// Fails if the log of the running member has lost records.
fn check_running_log(config: &Config) -> Result<(), NodeError> {
    let read = || Log::read(&*config.world.disk(), &wal_dir(config), 0);
    let Log { loss: Some(_), last: end, .. } = read()? else { return Ok(()) };
    // A concurrent write can cause a false report of a loss. In that case, a second read finds more entries.
    let Log { loss, last, .. } = read()?;
    loss.filter(|_| last == end).map_or(Ok(()), |loss| Err(loss.into()))
}

/// Repeats [`check_majority`] for a while, so that the member does not discard its copy after one slow answer.
///
/// Damaged members must not restart together. So those with lower ids go first, unless they cannot mend themselves.
async fn await_majority(assembly: &Assembly) -> Result<(), MendError> {
    let turn = timeout(COPY_AGE_MAX, async {
        while check_majority(assembly, |id| id > assembly.member.id).await.is_err() {
            sleep(PAUSE).await;
        }
    });
    if turn.await.is_err() {
        check_majority(assembly, |_| true).await?;
    }
    Ok(())
}

/// Returns the reports of the other voters, if they are a quorum without this member.
///
/// A sick voter counts if `stays` returns true for it and it still applies entries.
/// A damaged voter applies entries, but a hung voter does not.
async fn check_majority(
    assembly: &Assembly,
    stays: impl Fn(MemberId) -> bool,
) -> Result<Vec<(MemberId, Report)>, MendError> {
    let (reports, mut quorum) = assembly.others.reports_of_voters().await;
    // With two voters, any restart stops the cluster for a moment. A member that was damaged at its start restarts anyway,
    // because it could never serve clients again without the copy.
    if reports.len() == 1 && assembly.member.is_suspect {
        quorum = 1;
    }
    let well = reports.iter().filter(|(_, report)| report.may_be_well()).count();
    let unwell =
        reports.iter().filter(|(_, it)| matches!(it, Report::Known(_)) && !it.may_be_well());
    let staying: Vec<_> = unwell.map(|(id, _)| *id).filter(|id| stays(*id)).collect();
    if well < quorum && well + assembly.others.await_applied(&staying, PAUSE).await.len() < quorum {
        return Err(MendError::NoMajority);
    }
    Ok(reports)
}

/// Fails unless the others are a quorum, and a healthy one gives copies.
async fn check_peers(assembly: &Assembly) -> Result<(), MendError> {
    let reports = check_majority(assembly, |_| true).await?;
    if !reports.iter().any(|(_, report)| report.may_be_well()) {
        return Err(MendError::NoCopy(
            "all are sick. See 'Going on after a loss' in docs/operating.md".into(),
        ));
    }
    if !reports.iter().any(|(_, report)| report.well().is_some_and(|it| it.gives_copies)) {
        return Err(MendError::NoCopy("they run etcd, or have RAFTWIRE_MEND=false".into()));
    }
    Ok(())
}

fn check_allowed(config: &Config) -> Result<(), MendError> {
    let disk = config.world.disk();
    let DataDir { snap, database, .. } = DataDir::new(config, disk.clone());
    if !config.mends {
        Err(MendError::Off)
    } else if disk.list(&snap)?.iter().any(|name| name == DAMAGED) {
        Err(MendError::Again(snap.join(DAMAGED)))
    } else if config.world.free_bytes(&snap)?
        < disk.open_to_read(&database)?.length()? + SPARE_BYTES
    {
        Err(MendError::NoRoom)
    } else {
        Ok(())
    }
}

/// Replaces the database of a stopped member. Uses the `fetched` copy if that is still valid.
///
/// If the member `can_vote` with its damaged file, this asks the others only once, because they may be waiting for that vote.
pub(super) async fn run(
    config: &Config,
    fetched: Option<Staged>,
    can_vote: bool,
) -> Result<(), MendError> {
    let dir = DataDir::new(config, config.world.disk());
    // Read the member list before locking the database file. `stored_members` takes the same lock.
    // If a copy is already fetched, the stored addresses have worked. An empty list then skips their check.
    let stored = if fetched.is_none() { stored_members(&dir) } else { Some(Vec::new()) };
    let _locked = config.world.disk().open_database(&dir.database)?;
    // The leader may have sent a snapshot that is newer than the fetched copy.
    let copy = match fetched.and_then(|copy| copy.check(config).ok()) {
        Some(copy) => copy,
        None => fetch_while_stopped(config, &dir, stored, can_vote).await?.check(config)?,
    };
    copy.install(config)
}

/// Returns the members that the damaged database lists, or `None` if they cannot be read.
fn stored_members(dir: &DataDir) -> Option<Vec<MemberJson>> {
    let rows = check_database(&*dir.disk, &dir.database, false).ok()??;
    let members = rows.bucket(b"members").ok()??.range(..);
    members.map(|row| serde_json::from_slice(&row.ok()?.1).ok()).collect()
}

async fn fetch_while_stopped(
    config: &Config,
    dir: &DataDir,
    stored: Option<Vec<MemberJson>>,
    can_vote: bool,
) -> Result<Staged, MendError> {
    // A crash may have left a copy, which takes room.
    staged::remove(&*config.world.disk(), &dir.snap)?;
    let allowed = check_allowed(config);
    if config.founding.force_new_cluster {
        return Err(MendError::Forced);
    }
    let mut log = Log::read(&*config.world.disk(), &dir.wal, 0).map_err(NodeError::from)?;
    log.loss.take().map_or(Ok(()), |loss| Err(NodeError::from(loss)))?;
    let snapshot = dir.newest_snapshot(&log);
    log.check_continues(&snapshot)?;
    let known = log.other_members(&snapshot);
    if known.is_empty() {
        return Err(MendError::Alone);
    }
    let ports = Ports::open_stopped(config, true).map_err(io::Error::other)?;
    let request = CopyRequest::new(MemberId(log.owner.member))?;
    let (asked, client) = (request.clone(), &ports.peer_client());
    let _peers = ports.answer_peers(move |call| asked.answer(&call))?;
    let _probes = ports.answer_probes(Some(Sickness::Damaged))?;
    let (owner, commit) = (log.owner, log.commit);
    let fetcher = Fetcher { config, owner, commit, client, request, member: None };
    if can_vote && allowed.is_ok() {
        // A running member needs memory for a second key index to mend itself. It also takes the peers' addresses from its database.
        // If memory is short or those addresses are damaged, fetch the whole copy before the member starts.
        let file_bytes = config.world.disk().open_to_read(&dir.database)?.length()?;
        let lacks_memory =
            config.resources.memory_bytes.is_some_and(|limit| file_bytes > limit / 4);
        let is_peer = |it: &&MemberJson| it.id != owner.member && !log.has_removed(MemberId(it.id));
        let has_addresses =
            stored.is_some_and(|all| all.iter().filter(is_peer).all(|it| is_logged(it, &known)));
        if lacks_memory || !has_addresses {
            return fetcher.fetch(&known).await;
        }
        return timeout(STOPPED_TIME_MAX, fetcher.fetch(&known))
            .await
            .unwrap_or(Err(MendError::Slow));
    }
    // Even a member that must not mend itself shall vote if the others lack a quorum, or one of them is sick.
    if can_vote && !fetcher.find_peers(&known).await?.with_vitals(|it| !it.is_well).await.is_empty()
    {
        return Err(MendError::NoMajority);
    }
    allowed?;
    let mut had_bad_copy = false;
    for _ in 1..ATTEMPTS {
        match fetcher.fetch_when_present(&known).await {
            Err(MendError::NoMajority | MendError::NoCopy(_)) => {}
            // A concurrent compaction can make the hashes differ. Retry only once, because each transfer loads a healthy member.
            Err(MendError::BadCopy(_)) if !had_bad_copy => had_bad_copy = true,
            fetched => return fetched,
        }
        sleep(PAUSE).await;
    }
    fetcher.fetch_when_present(&known).await
}

/// Returns whether the raft log confirms the addresses that the database stores for a member.
///
/// Returns false if the database stores no valid address for the member.
fn is_logged(stored: &MemberJson, logged: &Addresses) -> bool {
    let (urls, logged) = (stored.urls(), logged.get(&MemberId(stored.id)));
    !urls.is_empty() && logged.is_some_and(|logged| urls.iter().all(|url| logged.contains(url)))
}
