//! Checks the data directory before the member opens it, and prepares it.
//!
//! Opening repairs the log and removes old files. So a directory that etcd must get back is refused here, before any
//! byte has changed.

use super::folders::check_writable;
use super::stored_log::Log;
use crate::config::Config;
use crate::member::ReleaseChoice;
use crate::peer::LogAtStart;
use crate::state::unsupported::{Unsupported, value};
use crate::state::{ClusterVersion, check_database, cluster_id, io_error};
use bytes::Bytes;
use raftwire::raftpb::Snapshot;
use raftwire::{ClusterId, MemberId};
use raftwire_consensus::NodeError;
use raftwire_storage::disk::Disk;
use raftwire_storage::snap;
use raftwire_storage::wal::{self, Metadata, SnapshotRecord, WITNESS_NAME, WalError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf, absolute};
use std::sync::Arc;
use tracing::warn;

/// How many members of a database are read.
const MEMBERS_MAX: usize = 1024;

/// The warning for [`Contents::is_short_copy`].
pub(super) const SHORT_COPY: &str = "the data directory is a copy that lacks the last writes of its \
    member. Use `etcdctl snapshot save` for backups";

/// A data directory, and what the check has found out about it.
#[derive(Debug)]
pub(super) struct DataDir {
    pub(super) disk: Arc<dyn Disk>,
    dir: PathBuf,
    pub(super) wal: PathBuf,
    pub(super) snap: PathBuf,
    pub(super) database: PathBuf,
    /// Whether the member starts with `--force-new-cluster`.
    is_forced: bool,
    founds_alone: bool,
    /// Whether the cluster has no other voter, if that is known.
    pub(super) is_alone: Option<bool>,
    /// Whether another process may write the log during the check. The log then seems to lose records.
    pub(super) is_held: bool,
    pub(super) unapplied: LogAtStart,
}

/// What a directory with a log has.
#[derive(Debug)]
pub(super) struct Contents {
    pub(super) owner: Metadata,
    /// The loss of durable records that `--force-new-cluster` accepts.
    pub(super) loss: Option<WalError>,
    /// Whether it is a copy of the only member that lacks its last writes. Nobody counts on those.
    pub(super) is_short_copy: bool,
    /// The index of the last entry.
    pub(super) last: u64,
    /// The index of the last entry in the database.
    pub(super) applied: u64,
    /// Whether the witness shows that no record is missing at the end of the log.
    pub(super) is_witnessed: bool,
    /// The version of etcd that the data needs.
    pub(super) version: Option<ClusterVersion>,
    /// Whether etcd has written the database last.
    pub(super) is_from_etcd: bool,
    /// Whether the log has a change of members that etcd cannot apply.
    pub(super) has_joint_change: bool,
    /// The v2 store in the newest snapshot, and whether the log after it has a request of a client for that store.
    pub(super) v2_dump: Bytes,
    pub(super) has_v2_entry: bool,
}

/// A database that was checked.
pub(super) struct Checked {
    /// The last entry that it has.
    pub(super) index: u64,
    members: Vec<MemberId>,
    version: Option<ClusterVersion>,
    is_from_etcd: bool,
}

/// The log is missing, or ends before the database does.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct LostLog(pub(super) String);

/// Returns the directory of the snapshots and the database.
pub(super) fn snap_dir(config: &Config) -> PathBuf {
    config.data_dir().join("member/snap")
}

/// Returns the directory of the log.
pub(super) fn wal_dir(config: &Config) -> PathBuf {
    config.founding.wal_dir.clone().unwrap_or_else(|| config.data_dir().join("member/wal"))
}

impl DataDir {
    pub(super) fn new(config: &Config, disk: Arc<dyn Disk>) -> Self {
        let dir = config.data_dir();
        let (wal, snap) = (wal_dir(config), snap_dir(config));
        let (is_forced, founds_alone) = (config.founding.force_new_cluster, config.founds_alone());
        let (is_alone, is_held, unapplied) = (None, false, LogAtStart::default());
        let database = snap.join("db");
        Self {
            disk,
            wal,
            snap,
            database,
            dir,
            is_forced,
            founds_alone,
            is_alone,
            is_held,
            unapplied,
        }
    }

    /// Fails if the directory is in use, is damaged, or has something that the member cannot honour.
    ///
    /// Returns `None` if there is no log yet.
    pub(super) fn check(&mut self) -> Result<Option<Contents>, NodeError> {
        // If the folder is closed to this user, its own check has the better advice.
        let has_log = wal::exists(&*self.disk, &self.wal)
            .map_err(|error| self.check_log_folder().err().unwrap_or_else(|| error.into()))?;
        // After damage to the database, the log still says how many members there are.
        let (database, damage) = match check_file(self, &self.database) {
            Err(error) if error.kind() == ErrorKind::InvalidData && has_log => (None, Some(error)),
            checked => (checked.map_err(NodeError::OpenState)?, None),
        };
        let index = database.as_ref().map_or(0, |database| database.index);
        let members = database.as_ref().map_or(&[][..], |database| &database.members);
        self.is_alone = (!members.is_empty()).then_some(members.len() == 1);
        if !has_log {
            return self.check_new(index).map(|()| None);
        }

        let mut log = Log::read(&*self.disk, &self.wal, index)?;
        self.unapplied = std::mem::take(&mut log.unapplied);
        // The lost records may have added members, so only the database can tell `is_alone`.
        let is_short_copy = log.is_short_copy && self.is_alone == Some(true) && !self.is_held;
        let loss = match log.loss.take().filter(|_| !self.is_held && !is_short_copy) {
            Some(loss) if !self.is_forced => return Err(loss.into()),
            loss => loss,
        };
        let snapshot = self.newest_snapshot(&log);
        let from = snapshot.metadata.index;
        self.is_alone = log.is_alone(&snapshot).or(self.is_alone);
        damage.map_or(Ok(()), |damage| Err(NodeError::OpenState(damage)))?;

        let refuse = |why: &Unsupported, what: String| NodeError::OpenState(why.refuse(what));
        let newest = log.snapshots.last().map_or(0, |record| record.index);
        if index < newest {
            // The member may have stopped before it had installed the database that a leader sent.
            let received = check_file(self, &snap::state_path(&self.snap, newest));
            // The log cannot replace the database, because a restored backup is not in it.
            received.map_err(NodeError::OpenState)?.ok_or_else(|| {
                lost(format!(
                    "the database ends at entry {index}, but the log has a snapshot at {newest}: \
                    failed to find database snapshot file (snap: snapshot file doesn't exist)"
                ))
            })?;
        } else if log.last.max(newest) > 0
            && !members.is_empty()
            && !members.iter().any(|id| log.knows(*id, &snapshot))
        {
            return Err(lost(format!(
                "{} belongs to another cluster: the log of cluster {} knows none of its members",
                self.database.display(),
                ClusterId(log.owner.cluster)
            )));
        }
        let last = log.last.max(newest);
        // etcd may apply an entry before it has written it to its log, if the other members have it.
        // The leader sends such entries again. The only founder can write its first entry again.
        let is_unfounded = last == 0 && self.founds_alone && is_only_founder(log.owner);
        // A mended member has the database of a member that was ahead. A forced start goes on from that database.
        let may_be_copy = loss.is_none() && database.as_ref().is_some_and(|it| !it.is_from_etcd);
        let has_no_leader = self.is_forced && !may_be_copy || log.is_alone(&snapshot) == Some(true);
        if index > last && (has_no_leader || (is_unfounded && index > 1)) {
            // The lost entries may have added members.
            if members.len() > 1 {
                self.is_alone = Some(false);
            }
            return Err(lost_log(format!(
                "the log lost the committed entries {} to {index}, which the database has: \
                adjusted commit index is ahead of the last WAL entry",
                last + 1
            )));
        }
        log.check_continues(&snapshot)?;
        match log.refused.iter().find(|(index, _)| *index > from) {
            Some((index, why)) => Err(refuse(why, format!("entry {index} of the log"))),
            None => Ok(Some(Contents {
                owner: log.owner,
                loss,
                is_short_copy,
                last,
                applied: index,
                is_witnessed: log.is_witnessed,
                is_from_etcd: database.as_ref().is_some_and(|database| database.is_from_etcd),
                version: database.and_then(|database| database.version),
                has_joint_change: log.joint_change > from,
                has_v2_entry: log.v2_entry > from,
                v2_dump: snapshot.data.unwrap_or_default(),
            })),
        }
    }

    /// Makes the changes that come before the member opens its files. Fails if it could not write them later.
    pub(super) fn prepare(
        &self,
        disk: &dyn Disk,
        contents: Option<&Contents>,
    ) -> Result<(), NodeError> {
        check_writable(&self.snap).map_err(|error| self.unwritable(&error))?;
        self.check_log_folder()?;
        let Some(contents) = contents else {
            if self.is_forced {
                warn!("ignored --force-new-cluster: the data directory has no log");
            }
            return Ok(());
        };
        if contents.is_short_copy {
            warn!("{SHORT_COPY}");
            disk.remove_if_exists(&self.wal.join(WITNESS_NAME)).map_err(WalError::from)?;
        }
        // After the first write to the database, nothing else shows that etcd has run here.
        if contents.is_from_etcd && contents.version < Some(ClusterVersion::NEWEST) {
            ReleaseChoice::hold(disk, &self.dir).map_err(NodeError::OpenState)?;
        }
        Ok(())
    }

    /// Fails unless this user may write the folder of the log, or create it.
    fn check_log_folder(&self) -> Result<(), NodeError> {
        check_writable(&self.wal).map_err(|error| match self.wal.starts_with(&self.dir) {
            true => self.unwritable(&error),
            // The usual advice would blame the data directory.
            false => refusal(format!(
                "--wal-dir names {}, but {error}. Give this user a folder of that name",
                self.wal.display()
            )),
        })
    }

    fn unwritable(&self, error: &io::Error) -> NodeError {
        let text = format!("--data-dir is {}, but {error}", self.dir.display());
        NodeError::OpenState(io::Error::new(error.kind(), text))
    }

    /// Checks a directory without a log. `index` is the last entry in its database.
    fn check_new(&self, index: u64) -> Result<(), NodeError> {
        if self.dir.join("wal").is_dir() && self.dir.join("snap").is_dir() {
            return Err(NodeError::Config(
                "--data-dir names the folder `member`: name the one above it",
            ));
        }
        let (usual, wal) = (self.dir.join("member/wal"), self.wal.display());
        if wal::exists(&*self.disk, &usual)? {
            return Err(refusal(format!(
                "--wal-dir names {wal}, but the log is in {}. Move its files there, or remove \
                the setting",
                usual.display()
            )));
        }
        if index == 0 {
            let mut names = wal::obstacles(&*self.disk, &self.wal).map_err(WalError::from)?;
            let foreign = names.iter().find(|name| self.wal != usual && !name.ends_with(".tmp"));
            if let Some(name) = foreign {
                return Err(refusal(format!(
                    "--wal-dir names {wal}, which has {name:?} and no log. Name a new folder in it"
                )));
            }
            if let (Ok(snap), Ok(folder)) = (absolute(&self.snap), absolute(&self.wal))
                && snap.starts_with(folder)
            {
                return Err(refusal(format!(
                    "--wal-dir names {wal}, which would have the database too. Name a new folder in it"
                )));
            }
            let removed = |found| WalError::SegmentsRemoved { dir: self.wal.clone(), found };
            return names.pop().map_or(Ok(()), |found| Err(removed(found).into()));
        }
        Err(lost_log(format!(
            "the member has already been bootstrapped, but {wal} has no log. Check --wal-dir: it \
            must name the folder with the .wal files. The rest applies only if they are lost"
        )))
    }

    /// Returns the newest snapshot of the log that can be read, or an empty one.
    pub(super) fn newest_snapshot(&self, log: &Log) -> Snapshot {
        log.snapshots.iter().rev().find_map(|it| self.read_snapshot(it)).unwrap_or_default()
    }

    fn read_snapshot(&self, record: &SnapshotRecord) -> Option<Snapshot> {
        snap::read(&*self.disk, &snap::path(&self.snap, record.term, record.index)).ok()
    }
}

/// Returns whether a member has founded its cluster alone.
fn is_only_founder(Metadata { member, cluster }: Metadata) -> bool {
    cluster_id([MemberId(member)]) == ClusterId(cluster)
}

/// Returns an error whose text has its own advice.
fn refusal(text: String) -> NodeError {
    NodeError::OpenState(io::Error::new(ErrorKind::Unsupported, text))
}

/// Returns the error for data that is lost.
fn lost(text: String) -> NodeError {
    NodeError::OpenState(io::Error::new(ErrorKind::InvalidData, text))
}

/// Returns the error for a log that lacks entries of the database.
fn lost_log(text: String) -> NodeError {
    NodeError::OpenState(io::Error::new(ErrorKind::InvalidData, LostLog(text)))
}

/// Checks the database in a file. Returns `None` if there is none yet.
pub(super) fn check_file(dir: &DataDir, path: &Path) -> io::Result<Option<Checked>> {
    if dir.disk.open_to_read(path).is_err_and(|error| error.kind() == ErrorKind::NotFound) {
        return Ok(None);
    }
    // A running member would reuse pages during a long read, which would look like damage.
    let reads_ahead = !dir.is_held;
    let Some(rows) = check_database(&*dir.disk, path, reads_ahead)? else { return Ok(None) };
    let read = || -> Result<_, raftwire_bolt::Error> {
        let index = value(&rows, "meta", b"consistent_index")?;
        let index = index.and_then(|index| index[..].try_into().ok()).map_or(0, u64::from_be_bytes);
        let mut members = Vec::new();
        for pair in rows.bucket(b"members")?.iter().flat_map(|it| it.range(..)).take(MEMBERS_MAX) {
            members
                .extend(u64::from_str_radix(&String::from_utf8_lossy(&pair?.0), 16).map(MemberId));
        }
        let versions =
            [value(&rows, "cluster", b"clusterVersion")?, value(&rows, "meta", b"storageVersion")?];
        let versions = versions.iter().flatten().map(|text| String::from_utf8_lossy(text));
        Ok((index, members, versions.filter_map(|text| ClusterVersion::parse(&text)).max()))
    };
    let (index, members, version) = read().map_err(|error| io_error(path, &error.into()))?;
    Ok(Some(Checked { index, members, version, is_from_etcd: !rows.is_sealed() }))
}

#[cfg(test)]
mod tests;
