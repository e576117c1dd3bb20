//! Checks the data directory before the member opens it. Changes no byte.
//!
//! Opening repairs the log and removes old files. So a directory that etcd must get back is refused here.

use crate::state::entry;
use crate::state::unsupported::{Unsupported, check_v2_store, value};
use crate::state::{check_database, io_error};
use raftwire::MemberId;
use raftwire::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState, Snapshot, Wire};
use raftwire_consensus::NodeError;
use raftwire_storage::disk::OsDisk;
use raftwire_storage::snap;
use raftwire_storage::wal::{self, Metadata, RecordKind, SnapshotRecord, WalReader};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// A data directory, and what the check has found out about it.
#[derive(Debug)]
pub(super) struct DataDir {
    dir: PathBuf,
    wal: PathBuf,
    snap: PathBuf,
    /// Whether the cluster has no other voter, if that is known.
    pub(super) is_alone: Option<bool>,
}

/// What the check needs of the log.
#[derive(Default)]
struct Log {
    owner: MemberId,
    /// The snapshots that are committed, oldest first.
    snapshots: Vec<SnapshotRecord>,
    /// The entries that the member cannot apply, with their indexes.
    refused: Vec<(u64, Unsupported)>,
    /// The changes of members, with their indexes.
    changes: Vec<(u64, ConfChange)>,
}

/// A database that was checked.
struct Checked {
    /// The last entry that it has.
    index: u64,
    /// The number of members.
    members: usize,
}

impl DataDir {
    pub(super) fn new(dir: &Path) -> Self {
        Self {
            dir: dir.to_owned(),
            wal: dir.join("member/wal"),
            snap: dir.join("member/snap"),
            is_alone: None,
        }
    }

    /// Fails if the directory is in use, is damaged, or has something that the member cannot honour.
    pub(super) fn check(&mut self) -> Result<(), NodeError> {
        let has_log = wal::exists(&OsDisk::new(), &self.wal)?;
        // After damage to the database, the log still says how many members there are.
        let (database, damage) = match check_file(&self.snap.join("db")) {
            Err(error) if error.kind() == ErrorKind::InvalidData && has_log => (None, Some(error)),
            checked => (checked.map_err(NodeError::OpenState)?, None),
        };
        let index = database.as_ref().map_or(0, |database| database.index);
        self.is_alone = database.as_ref().filter(|it| it.members > 0).map(|it| it.members == 1);
        if !has_log {
            return self.check_new(index);
        }

        let log = self.read_log(database.as_ref())?;
        let snapshot = log.snapshots.iter().rev().find_map(|record| self.read_snapshot(record));
        let snapshot = snapshot.unwrap_or_default();
        let from = snapshot.metadata.index;
        self.is_alone = log.is_alone(&snapshot).or(self.is_alone);
        damage.map_or(Ok(()), |damage| Err(NodeError::OpenState(damage)))?;

        let refuse = |why: &Unsupported, what: String| NodeError::OpenState(why.refuse(what));
        check_v2_store(snapshot.data.as_deref().unwrap_or_default())
            .map_err(|why| refuse(&why, format!("the snapshot at index {from}")))?;
        let newest = log.snapshots.last().map_or(0, |record| record.index);
        if index < newest {
            // The member may have stopped before it had installed the database that a leader sent.
            let received = check_file(&snap::state_path(&self.snap, newest));
            // The log cannot replace the database, because a restored backup is not in it.
            received.map_err(NodeError::OpenState)?.ok_or_else(|| {
                lost(format!(
                    "the database ends at entry {index}, but the log has a snapshot at {newest}"
                ))
            })?;
        }
        match log.refused.iter().find(|(index, _)| *index > from) {
            Some((index, why)) => Err(refuse(why, format!("entry {index} of the log"))),
            None => Ok(()),
        }
    }

    /// Checks a directory without a log. `index` is the last entry in its database.
    fn check_new(&self, index: u64) -> Result<(), NodeError> {
        if self.dir.join("wal").is_dir() && self.dir.join("snap").is_dir() {
            return Err(NodeError::Config(
                "--data-dir names the folder `member`: name the one above it",
            ));
        }
        if index == 0 {
            return Ok(());
        }
        Err(lost(format!(
            "the member has already been bootstrapped, but {} has no log. If etcd kept the log \
            elsewhere (--wal-dir), move it there",
            self.wal.display()
        )))
    }

    /// Reads the log. A malformed record is skipped, because opening the log reports it.
    fn read_log(&self, database: Option<&Checked>) -> Result<Log, NodeError> {
        let mut reader = WalReader::open(&OsDisk::new(), &self.wal)?;
        let (mut log, mut commit) = (Log::default(), 0);
        while let Some(record) = reader.next_record()? {
            match record.kind {
                RecordKind::SNAPSHOT => {
                    log.snapshots.extend(SnapshotRecord::decode(&record.data).ok())
                }
                RecordKind::METADATA => {
                    log.owner = MemberId(Metadata::decode(&record.data).map_or(0, |it| it.member));
                }
                RecordKind::HARD_STATE => {
                    commit = HardState::decode(&record.data).map_or(commit, |state| state.commit);
                }
                RecordKind::ENTRY => {
                    if let Ok(entry) = Entry::decode(&record.data) {
                        log.add(&entry, database);
                    }
                }
                _ => {}
            }
        }
        log.snapshots.retain(|snapshot| snapshot.index <= commit);
        log.snapshots.sort_by_key(|snapshot| (snapshot.term, snapshot.index));
        Ok(log)
    }

    fn read_snapshot(&self, record: &SnapshotRecord) -> Option<Snapshot> {
        snap::read(&OsDisk::new(), &snap::path(&self.snap, record.term, record.index)).ok()
    }
}

impl Log {
    /// Adds an entry, which replaces those from its index on.
    ///
    /// An entry counts even if it may not be committed. The commit index on disk can be old.
    fn add(&mut self, entry: &Entry, database: Option<&Checked>) {
        let index = entry.index;
        self.refused.truncate(self.refused.partition_point(|(other, _)| *other < index));
        self.changes.truncate(self.changes.partition_point(|(other, _)| *other < index));
        let Some(data) = entry.data.as_ref().filter(|data| !data.is_empty()) else { return };
        if entry.entry_type == EntryType::CONF_CHANGE {
            let change = ConfChange::decode(data).map(|it| ConfChange { context: None, ..it });
            self.changes.extend(change.ok().map(|change| (index, change)));
        }
        if entry.entry_type != EntryType::NORMAL {
            return;
        }
        let checked = match database {
            Some(database) if index <= database.index => entry::check_applied(data),
            _ => entry::check(data),
        };
        self.refused.extend(checked.err().map(|why| (index, why)));
    }

    /// Returns whether the owner is the only voter, unless the voters are unknown.
    fn is_alone(&self, snapshot: &Snapshot) -> Option<bool> {
        let from = snapshot.metadata.index;
        // Without a snapshot, the log must begin with the founders.
        if from == 0 && self.changes.first().is_none_or(|(index, _)| *index != 1) {
            return None;
        }
        let mut voters: BTreeSet<_> = snapshot.metadata.conf_state.voters.iter().copied().collect();
        for (_, change) in self.changes.iter().filter(|(index, _)| *index > from) {
            match change.change_type {
                ConfChangeType::ADD_NODE => drop(voters.insert(change.node_id)),
                ConfChangeType::REMOVE_NODE => drop(voters.remove(&change.node_id)),
                _ => {}
            }
        }
        Some(voters.iter().eq([&self.owner]))
    }
}

/// Returns the error for data that is lost.
fn lost(text: String) -> NodeError {
    NodeError::OpenState(io::Error::new(ErrorKind::InvalidData, text))
}

/// Checks the database in a file. Returns `None` if there is none yet.
fn check_file(path: &Path) -> io::Result<Option<Checked>> {
    if !path.try_exists().unwrap_or(true) {
        return Ok(None);
    }
    let Some(records) = check_database(&OsDisk::new(), path)? else { return Ok(None) };
    let read = || -> Result<_, raftwire_bolt::Error> {
        let index = value(&records, "meta", b"consistent_index")?;
        let index = index.and_then(|index| index[..].try_into().ok()).map_or(0, u64::from_be_bytes);
        let members = records.bucket(b"members")?.map_or(0, |it| it.range(..).take(2).count());
        Ok((index, members))
    };
    let (index, members) = read().map_err(|error| io_error(path, &error.into()))?;
    Ok(Some(Checked { index, members }))
}
