//! Migrates the directory of a cluster from format 0, which has no database.
//!
//! In format 0 a member keeps its keys in the newest `.snap` file and in the log after it. Its address
//! changes with each start. So the migration founds a new cluster of the same size, whose members begin
//! with these keys.
//!
//! ```text
//! DIR/migrated.tmp/   the new cluster, while it is written. After a crash it is written again
//! DIR/migrated/       the complete new cluster, until its files have moved to DIR
//! DIR/format-0/       the old cluster. It stays until the user deletes it
//! ```

#[cfg(test)]
mod tests;

use super::cluster_dir::{DESCRIPTION, Description, member_name};
use bytes::Bytes;
use prost::Message;
use raftwire::raftpb::{Entry, EntryType};
use raftwire_bolt::{Batch, Database};
use raftwire_consensus::{Founder, NodeConfig, NodeCore};
use raftwire_etcd::parts::{Applier, InternalRaftRequest, Operation};
use raftwire_etcd::program::{cluster_id, member_id};
use raftwire_mvcc::KeyValue;
use raftwire_storage::disk::{Disk, OsDisk};
use raftwire_storage::snap;
use raftwire_storage::wal::{self, PrepareSpares, SnapshotRecord, Wal, WalOptions};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::error::Error;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

const UNFINISHED: &str = "migrated.tmp";
const FINISHED: &str = "migrated";
/// Where the old cluster is afterwards.
pub(super) const OLD: &str = "format-0";

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

/// The data of a snapshot. The `mod_revision` of a pair is the index of its entry.
#[derive(Message)]
struct Snapshot {
    #[prost(message, repeated, tag = "1")]
    pairs: Vec<KeyValue>,
}

/// What a member has on its disk.
struct Log {
    snapshot: Snapshot,
    entries: Vec<Entry>,
    /// The term and the index of its last entry.
    last: (u64, u64),
}

/// Returns the number of members, if these bytes are a `cluster.json` of format 0.
pub(super) fn members(description: &[u8]) -> Option<usize> {
    #[derive(Deserialize)]
    struct Old {
        members: usize,
    }
    serde_json::from_slice::<Old>(description).ok().map(|old| old.members)
}

/// Replaces the cluster in `dir` with one that has this description and the same keys.
pub(super) fn migrate(dir: &Path, description: &Description) -> Result<()> {
    let disk: Arc<dyn Disk> = Arc::new(OsDisk::default());
    let pairs = pairs(newest_log(&disk, dir, description.members.len())?)?;
    let new = dir.join(UNFINISHED);
    disk.remove_dir_all(&new)?;
    fs::create_dir(&new)?;
    let mut founders = Vec::new();
    for addresses in &description.members {
        let urls = vec![format!("http://{}", addresses.peer).parse()?];
        founders.push(Founder {
            id: member_id(&urls, &description.token),
            urls,
            is_learner: false,
        });
    }
    let cluster = cluster_id(founders.iter().map(|founder| founder.id));
    for (number, founder) in (1..).zip(&founders) {
        let mut config = NodeConfig::new(founder.id, cluster, new.join(member_name(number)));
        (config.members, config.wal) = (founders.clone(), short_segments());
        let database = config.dir.join("member/snap/db");
        let open = |dir: &Path| Applier::open(disk.clone(), dir, Default::default());
        drop(NodeCore::open(config, &Default::default(), open, &disk, 0)?);
        write_pairs(&database, &pairs)?;
    }
    description.write(&new.join(DESCRIPTION))?;
    fs::rename(&new, dir.join(FINISHED))?;
    Ok(finish(dir)?)
}

/// Moves a complete new cluster into place, if there is one. Continues after a crash at any step.
pub(super) fn finish(dir: &Path) -> io::Result<()> {
    let (new, old) = (dir.join(FINISHED), dir.join(OLD));
    if !new.is_dir() || !dir.join(DESCRIPTION).exists() && !old.join(DESCRIPTION).exists() {
        return Ok(());
    }
    fs::create_dir_all(&old)?;
    let sync = || [&old, dir, &new].into_iter().try_for_each(|dir| File::open(dir)?.sync_all());
    sync()?;
    for entry in fs::read_dir(&new)?.collect::<io::Result<Vec<_>>>()? {
        let name = entry.file_name();
        if dir.join(&name).exists() {
            fs::rename(dir.join(&name), old.join(&name))?;
            sync()?;
        }
        fs::rename(entry.path(), dir.join(&name))?;
        sync()?;
    }
    fs::remove_dir(&new)
}

/// Returns the log that would win an election. It has all acknowledged writes.
fn newest_log(disk: &Arc<dyn Disk>, dir: &Path, members: usize) -> Result<Option<Log>> {
    let (mut logs, mut failure) = (Vec::new(), None);
    for name in (1..).map(member_name).take(members) {
        match read_log(disk, &dir.join(&name).join("member")) {
            Ok(log) => logs.extend(log),
            Err(error) => failure = Some(format!("cannot read {name}: {error}")),
        }
    }
    // Each majority has a member with all acknowledged writes.
    if 2 * logs.len() <= members {
        let missing = || "most members have no log: put their folders back".to_owned();
        return Err(failure.unwrap_or_else(missing).into());
    }
    Ok(logs.into_iter().max_by_key(|log| log.last))
}

/// Reads the snapshot and the log of a member. Returns `None` if the member has never started.
fn read_log(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Option<Log>> {
    let wal_dir = dir.join("wal");
    if !wal::exists(&**disk, &wal_dir)? {
        return Ok(None);
    }
    let usable = wal::usable_snapshots(&**disk, &wal_dir)?;
    let newest = snap::load_newest(&**disk, &dir.join("snap"), &usable)?.snapshot;
    let newest = newest.unwrap_or_default();
    let (term, index) = (newest.metadata.term, newest.metadata.index);
    let from = SnapshotRecord { index, term, conf_state: None };
    let (_, replay) = Wal::open(disk.clone(), &wal_dir, &from, short_segments(), &mut Err)?;
    let entries = replay.entries;
    let last = entries.last().map_or((term, index), |entry| (entry.term, entry.index));
    let has_gap = entries.first().is_some_and(|entry| entry.index - 1 != index);
    if has_gap || last.1 < replay.hard_state.commit {
        return Err("its snapshot and its log lack committed entries".into());
    }
    Ok(Some(Log { snapshot: Snapshot::decode(newest.data.unwrap_or_default())?, entries, last }))
}

/// Applies all entries. Returns the pairs in the order of their last puts.
fn pairs(log: Option<Log>) -> Result<Vec<KeyValue>> {
    let Some(Log { snapshot, entries, .. }) = log else { return Ok(Vec::new()) };
    let by_key = snapshot.pairs.into_iter().map(|pair| (pair.key.clone(), pair));
    let mut pairs: BTreeMap<Bytes, KeyValue> = by_key.collect();
    for entry in entries.into_iter().filter(|entry| entry.entry_type == EntryType::NORMAL) {
        match InternalRaftRequest::decode(entry.data.unwrap_or_default())?.operation {
            Some(Operation::Put(put)) => {
                let pair = pairs.entry(put.key.clone()).or_default();
                (pair.key, pair.value) = (put.key, put.value);
                pair.mod_revision = entry.index.try_into()?;
                pair.version = pair.version.saturating_add(1);
            }
            Some(Operation::DeleteRange(range)) if range.range_end.is_empty() => {
                pairs.remove(&range.key);
            }
            // A later release may have started the member, and published it.
            None | Some(Operation::ClusterVersion(_) | Operation::MemberAttributes(_)) => {}
            Some(_) => return Err(format!("entry {} is not of format 0", entry.index).into()),
        }
    }
    let mut pairs: Vec<_> = pairs.into_values().collect();
    pairs.sort_by_key(|pair| pair.mod_revision);
    Ok(pairs)
}

/// Stores each pair with a revision of its own. The keys keep their versions.
fn write_pairs(file: &Path, pairs: &[KeyValue]) -> Result<()> {
    let mut batch = Batch::new();
    for (revision, pair) in (2_i64..).zip(pairs) {
        let pair = KeyValue { create_revision: revision, mod_revision: revision, ..pair.clone() };
        // etcd's key of a record: the revision, and the number of the change in it.
        let key = [&revision.to_be_bytes()[..], b"_", &0_u64.to_be_bytes()].concat();
        batch.put("key", key, pair.encode_to_vec());
    }
    Ok(Database::open(file, &Default::default())?.commit(batch)?)
}

/// Returns settings with which a log writes few zeros. A member extends its segment when it starts.
fn short_segments() -> WalOptions {
    WalOptions { segment_bytes: 1 << 20, prepare: PrepareSpares::Inline, ..WalOptions::default() }
}
