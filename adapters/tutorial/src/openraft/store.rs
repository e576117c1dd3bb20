//! The log and the state machine. The log keeps all entries, so there are no snapshots.

use crate::file;
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{BasicNode, EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder, Vote};
use serde::{Deserialize, Serialize};
use std::io::{self, Cursor};
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, Mutex};

openraft::declare_raft_types!(pub Types: D = String, R = ());

pub type Raft = openraft::Raft<Types>;
type Entry = openraft::Entry<Types>;
type LogId = openraft::LogId<u64>;
type Membership = openraft::StoredMembership<u64, BasicNode>;
type Meta = openraft::SnapshotMeta<u64, BasicNode>;
type Result<T> = std::result::Result<T, openraft::StorageError<u64>>;

#[derive(Clone)]
pub struct Store {
    file: Arc<Path>,
    log: Arc<Mutex<Log>>,
    applied: Arc<Mutex<(Option<LogId>, Membership, String)>>,
}

#[derive(Default, Serialize, Deserialize)]
struct Log {
    vote: Option<Vote<u64>>,
    entries: Vec<Entry>,
}

impl Store {
    pub fn open(file: &Path) -> io::Result<Self> {
        let log = Arc::new(Mutex::new(file::load(file)?));
        Ok(Self { file: file.into(), log, applied: Arc::default() })
    }

    pub fn word(&self) -> String {
        self.applied.lock().unwrap().2.clone()
    }

    fn change(&self, change: impl FnOnce(&mut Log)) {
        let mut log = self.log.lock().unwrap();
        change(&mut log);
        file::save(&self.file, &*log);
    }
}

impl RaftLogReader<Types> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(&mut self, range: R) -> Result<Vec<Entry>> {
        let log = self.log.lock().unwrap();
        Ok(log.entries.iter().filter(|it| range.contains(&it.log_id.index)).cloned().collect())
    }
}

impl RaftLogStorage<Types> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let last_log_id = self.log.lock().unwrap().entries.last().map(|it| it.log_id);
        Ok(LogState { last_purged_log_id: None, last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<()> {
        self.change(|log| log.vote = Some(*vote));
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>> {
        Ok(self.log.lock().unwrap().vote)
    }

    async fn append<I>(&mut self, entries: I, flushed: LogFlushed<Types>) -> Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
    {
        self.change(|log| log.entries.extend(entries));
        flushed.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId) -> Result<()> {
        self.change(|log| log.entries.retain(|it| it.log_id.index < first.index));
        Ok(())
    }

    async fn purge(&mut self, _: LogId) -> Result<()> {
        unreachable!("the register takes no snapshots")
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, Membership)> {
        let (last, membership, _) = self.applied.lock().unwrap().clone();
        Ok((last, membership))
    }

    async fn apply<I: IntoIterator<Item = Entry> + Send>(&mut self, entries: I) -> Result<Vec<()>> {
        let (last, membership, word) = &mut *self.applied.lock().unwrap();
        let apply = |entry: Entry| {
            *last = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(new) => *word = new,
                EntryPayload::Membership(new) => *membership = Membership::new(*last, new),
            }
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, _: &Meta, _: Box<Cursor<Vec<u8>>>) -> Result<()> {
        unreachable!("the register takes no snapshots")
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<openraft::Snapshot<Types>>> {
        Ok(None)
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    async fn build_snapshot(&mut self) -> Result<openraft::Snapshot<Types>> {
        unreachable!("the register takes no snapshots")
    }
}
