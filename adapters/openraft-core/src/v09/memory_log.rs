//! A log in memory.

use super::types::RaftTypes;
use crate::mutex::lock;
use openraft_09::storage::{LogFlushed, RaftLogStorage};
use openraft_09::{Entry, LogId, LogState, RaftLogReader, StorageError, Vote};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex};

type Result<T, C> =
    std::result::Result<T, StorageError<<C as openraft_09::RaftTypeConfig>::NodeId>>;

/// A log in memory, for a first try and for tests. All clones are the same log. It needs the feature `storage-v2`.
///
/// A node with this log forgets its votes when its process ends. It must not return under the same id.
#[derive(Clone, Default)]
pub struct MemoryLog<C: RaftTypes>(Arc<Mutex<Log<C>>>);

#[derive(Default)]
struct Log<C: RaftTypes> {
    vote: Option<Vote<C::NodeId>>,
    purged: Option<LogId<C::NodeId>>,
    entries: BTreeMap<u64, Entry<C>>,
}

impl<C: RaftTypes> MemoryLog<C> {
    /// Creates an empty log.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

impl<C: RaftTypes<D: Clone>> RaftLogReader<C> for MemoryLog<C> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry<C>>, C> {
        let log = lock(&self.0);
        // `BTreeMap::range` panics if a range ends before its start.
        let from = log.entries.range((range.start_bound().cloned(), std::ops::Bound::Unbounded));
        Ok(from.take_while(|(index, _)| range.contains(*index)).map(|it| it.1.clone()).collect())
    }
}

impl<C: RaftTypes<D: Clone>> RaftLogStorage<C> for MemoryLog<C> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<C>, C> {
        let log = lock(&self.0);
        let last = log.entries.last_key_value().map(|(_, entry)| &entry.log_id);
        let last_log_id = last.or(log.purged.as_ref()).cloned();
        Ok(LogState { last_purged_log_id: log.purged.clone(), last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<C::NodeId>) -> Result<(), C> {
        lock(&self.0).vote = Some(vote.clone());
        Ok(())
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<C::NodeId>>, C> {
        Ok(lock(&self.0).vote.clone())
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<C>) -> Result<(), C>
    where
        I: IntoIterator<Item = Entry<C>> + Send,
    {
        lock(&self.0).entries.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId<C::NodeId>) -> Result<(), C> {
        lock(&self.0).entries.split_off(&first.index);
        Ok(())
    }

    async fn purge(&mut self, last: LogId<C::NodeId>) -> Result<(), C> {
        let mut log = lock(&self.0);
        log.entries = log.entries.split_off(&(last.index + 1));
        log.purged = Some(last);
        Ok(())
    }
}

impl<C: RaftTypes> fmt::Debug for MemoryLog<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryLog").field("entries", &lock(&self.0).entries.len()).finish()
    }
}
