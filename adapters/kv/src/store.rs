//! The log and the state machine for openraft 0.10.
//!
//! The state lives in memory. After a restart, openraft applies the log to the last snapshot.

use crate::disk::{self, Disk};
use crate::state::{Command, Response, State};
use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::{EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder, StoredMembership};
use std::io::Result;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::Arc;
use tokio::sync::Mutex;

openraft::declare_raft_types!(pub Types: D = Command, R = Response);

pub type Raft = openraft::Raft<Types, Store>;
type Entry = EntryOf<Types>;
type LogId = LogIdOf<Types>;
type Meta = SnapshotMetaOf<Types>;
type Snapshot = SnapshotOf<Types, Vec<u8>>;

/// Both the log and the state machine. All clones are the same store.
#[derive(Clone)]
pub struct Store {
    disk: Disk,
    /// The state, with the last entry and the last membership that were applied.
    applied: Arc<Mutex<(Meta, State)>>,
}

impl Store {
    pub async fn open(path: impl AsRef<Path>) -> Result<Self> {
        let disk = Disk::open(path.as_ref()).await?;
        let applied = Arc::new(Mutex::new(disk.get("snapshot")?.unwrap_or_default()));
        Ok(Self { disk, applied })
    }

    pub async fn read<T>(&self, read: impl FnOnce(&State) -> T) -> T {
        read(&self.applied.lock().await.1)
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Result<Vec<Entry>> {
        self.disk.entries(range)
    }

    async fn read_vote(&mut self) -> Result<Option<VoteOf<Types>>> {
        self.disk.get("vote")
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let purged = self.disk.get("purged")?;
        let last = self.disk.last_entry::<Entry>()?.map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: purged, last_log_id: last.or(purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> Result<()> {
        self.disk.set("vote", vote).await
    }

    // Without this, a node would restart with an older state than it has shown.
    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<()> {
        self.disk.set("committed", &committed).await
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>> {
        Ok(self.disk.get("committed")?.flatten())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        let entries = entries.into_iter().map(|entry| (entry.log_id.index, entry)).collect();
        self.disk.append(entries).await?;
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<()> {
        self.disk.truncate(last.map_or(0, |last| last.index + 1)).await
    }

    async fn purge(&mut self, last: LogId) -> Result<()> {
        self.disk.purge(last.index, &last).await
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembershipOf<Types>)> {
        let meta = self.applied.lock().await.0.clone();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> Result<()>
    where
        S: Stream<Item = Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let (meta, state) = &mut *self.applied.lock().await;
            meta.last_log_id = Some(entry.log_id);
            let mut response = Response::default();
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => response = state.apply(command),
                EntryPayload::Membership(members) => {
                    meta.last_membership = StoredMembership::new(meta.last_log_id, members);
                }
            }
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &Meta, data: Vec<u8>) -> Result<()> {
        let mut applied = self.applied.lock().await;
        *applied = (meta.clone(), disk::decode(&data)?);
        self.disk.set("snapshot", &*applied).await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>> {
        self.disk.get("snapshot")?.as_ref().map(snapshot).transpose()
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> Result<Snapshot> {
        // The lock keeps this snapshot from replacing a newer one of the leader.
        let applied = self.applied.lock().await;
        self.disk.set("snapshot", &*applied).await?;
        snapshot(&applied)
    }
}

fn snapshot((meta, state): &(Meta, State)) -> Result<Snapshot> {
    Ok(Snapshot { meta: meta.clone(), snapshot: disk::export(state)? })
}
