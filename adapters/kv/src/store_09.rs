//! The log and the state machine for openraft 0.9.
//!
//! The state lives in memory. After a restart, openraft applies the log to the last snapshot.

#![allow(clippy::result_large_err, reason = "openraft's traits return StorageError")]

use crate::disk::{self, Disk};
use crate::state::{Command, Response, State};
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{BasicNode, EntryPayload, ErrorSubject, ErrorVerb, LogState, RaftLogReader};
use openraft::{RaftSnapshotBuilder, StorageError, StoredMembership, Vote};
use std::io::{self, Cursor};
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::Mutex;

openraft::declare_raft_types!(pub Types: D = Command, R = Response);

pub type Raft = openraft::Raft<Types>;
type Entry = openraft::Entry<Types>;
type LogId = openraft::LogId<u64>;
type Meta = openraft::SnapshotMeta<u64, BasicNode>;
type Snapshot = openraft::Snapshot<Types>;
type Result<T> = std::result::Result<T, StorageError<u64>>;

/// Both the log and the state machine. All clones are the same store.
#[derive(Clone)]
pub struct Store {
    disk: Disk,
    /// The state, with the last entry and the last membership that were applied.
    applied: Arc<Mutex<(Meta, State)>>,
    /// Why the leader's snapshot was not saved. The log must then stay.
    failure: Arc<OnceLock<StorageError<u64>>>,
}

impl Store {
    pub async fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let disk = Disk::open(path.as_ref()).await?;
        let applied = Arc::new(Mutex::new(disk.get("snapshot")?.unwrap_or_default()));
        Ok(Self { disk, applied, failure: Arc::default() })
    }

    pub async fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.applied.lock().await.1)
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Result<Vec<Entry>> {
        self.disk.entries(range).map_err(reading)
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let purged = self.disk.get("purged").map_err(reading)?;
        let last = self.disk.last_entry::<Entry>().map_err(reading)?.map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.or(purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<()> {
        self.disk.set("vote", vote).await.map_err(writing)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>> {
        self.disk.get("vote").map_err(reading)
    }

    // Without this, a node would restart with an older state than it has shown.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<()> {
        self.disk.set("committed", &committed).await.map_err(writing)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>> {
        Ok(self.disk.get("committed").map_err(reading)?.flatten())
    }

    async fn append<I>(&mut self, entries: I, flushed: LogFlushed<Types>) -> Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let entries = entries.into_iter().map(|entry| (entry.log_id.index, entry)).collect();
        self.disk.append(entries).await.map_err(writing)?;
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId) -> Result<()> {
        self.disk.truncate(first.index).await.map_err(writing)
    }

    async fn purge(&mut self, last: LogId) -> Result<()> {
        // openraft 0.9 does not wait until the leader's snapshot is saved. After a crash, the node would have neither
        // that nor its log. `install_snapshot` holds the lock until it has saved. The wait ends after a time, because
        // openraft's tests of a store purge without a snapshot.
        for _ in 0..1000 {
            let applied = self.applied.lock().await.0.last_log_id;
            if let Some(failure) = self.failure.get() {
                return Err(failure.clone());
            }
            if applied >= Some(last) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        self.disk.purge(last.index, &last).await.map_err(writing)
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership<u64, BasicNode>)> {
        let meta = self.applied.lock().await.0.clone();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Response>>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let (meta, state) = &mut *self.applied.lock().await;
        let apply = |entry: Entry| {
            meta.last_log_id = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => return state.apply(command),
                EntryPayload::Membership(members) => {
                    meta.last_membership = StoredMembership::new(meta.last_log_id, members);
                }
            }
            Response::default()
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, meta: &Meta, data: Box<Cursor<Vec<u8>>>) -> Result<()> {
        let mut applied = self.applied.lock().await;
        let install = async {
            *applied = (meta.clone(), disk::decode(data.get_ref()).map_err(reading)?);
            self.disk.set("snapshot", &*applied).await.map_err(writing)
        };
        install.await.map_err(|error| self.failure.get_or_init(|| error).clone())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        self.disk.get("snapshot").map_err(reading)?.as_ref().map(snapshot).transpose()
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        // The lock keeps this snapshot from replacing a newer one of the leader.
        let mut applied = self.applied.lock().await;
        // The id tells chunks of different snapshots apart. The same entries give the same bytes.
        applied.0.snapshot_id = applied.0.last_log_id.unwrap_or_default().to_string();
        self.disk.set("snapshot", &*applied).await.map_err(writing)?;
        snapshot(&applied)
    }
}

fn snapshot((meta, state): &(Meta, State)) -> Result<Snapshot> {
    let data = disk::export(state).map_err(writing)?;
    Ok(Snapshot { meta: meta.clone(), snapshot: Box::new(Cursor::new(data)) })
}

fn reading(error: impl Into<io::Error>) -> StorageError<u64> {
    StorageError::from_io_error(ErrorSubject::Store, ErrorVerb::Read, error.into())
}

fn writing(error: impl Into<io::Error>) -> StorageError<u64> {
    StorageError::from_io_error(ErrorSubject::Store, ErrorVerb::Write, error.into())
}
