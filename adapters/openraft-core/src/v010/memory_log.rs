//! A log in memory.

use super::bounds::RaftTypes;
use crate::mutex::lock;
use openraft_010::entry::RaftEntry;
use openraft_010::storage::{IOFlushed, RaftLogStorage};
use openraft_010::type_config::alias::{LogIdOf, VoteOf};
use openraft_010::{LogIdOptionExt, LogState, RaftLogReader, RaftTypeConfig};
use std::collections::VecDeque;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};

/// A log in memory, for a first try, for tests and for benchmarks. All clones are the same log.
///
/// A node with this log forgets its votes when its process ends. It must not return under the same id.
///
/// `IS_BYTES` only tells the types of [`new`](Self::new) and [`typed`](Self::typed) apart. Both logs take any command.
#[derive(Clone, Debug)]
pub struct MemoryLog<C: RaftTypeConfig, const IS_BYTES: bool = true>(Arc<Mutex<Log<C>>>);

#[derive(Debug)]
struct Log<C: RaftTypeConfig> {
    vote: Option<VoteOf<C>>,
    purged: Option<LogIdOf<C>>,
    entries: VecDeque<C::Entry>,
}

impl<C: RaftTypeConfig> Log<C> {
    fn shared() -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self { vote: None, purged: None, entries: VecDeque::new() }))
    }

    /// Returns how many entries precede `index`.
    fn count_before(&self, index: u64) -> usize {
        let first = self.entries.front().map_or(0, |entry| entry.index());
        usize::try_from(index.saturating_sub(first)).unwrap_or(usize::MAX).min(self.entries.len())
    }
}

impl<C: RaftTypeConfig> Default for MemoryLog<C> {
    fn default() -> Self {
        Self(Log::shared())
    }
}

impl<C: RaftTypeConfig> MemoryLog<C> {
    /// Creates an empty log for commands that are bytes, such as [`Payload`](super::Payload).
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }
}

impl<C: RaftTypeConfig> MemoryLog<C, false> {
    /// Creates an empty log for commands that own their memory, as those of `Serde` and `Prost` do.
    #[must_use]
    pub fn typed() -> Self {
        Self(Log::shared())
    }
}

impl<C: RaftTypeConfig<Entry: Clone>, const IS_BYTES: bool> RaftLogReader<C>
    for MemoryLog<C, IS_BYTES>
{
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<C::Entry>> {
        let log = lock(&self.0);
        let start = log.count_before(match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        });
        let entries = log.entries.range(start..).take_while(|entry| range.contains(&entry.index()));
        Ok(entries.cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<C>>> {
        Ok(lock(&self.0).vote.clone())
    }
}

impl<C: RaftTypes<Entry: Clone>, const IS_BYTES: bool> RaftLogStorage<C>
    for MemoryLog<C, IS_BYTES>
{
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        let log = lock(&self.0);
        let last_log_id = log.entries.back().map(|entry| entry.log_id());
        let last_log_id = last_log_id.or_else(|| log.purged.clone());
        Ok(LogState { last_purged_log_id: log.purged.clone(), last_log_id })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> {
        lock(&self.0).vote = Some(vote.clone());
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = C::Entry> + Send,
    {
        lock(&self.0).entries.extend(entries);
        callback.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        let mut log = lock(&self.0);
        let kept = log.count_before(last.next_index());
        log.entries.truncate(kept);
        Ok(())
    }

    async fn purge(&mut self, last: LogIdOf<C>) -> io::Result<()> {
        let mut log = lock(&self.0);
        let purged = log.count_before(last.index + 1);
        log.entries.drain(..purged);
        log.purged = Some(last);
        Ok(())
    }
}
