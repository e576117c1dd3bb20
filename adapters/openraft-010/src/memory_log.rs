//! A log in memory.

use crate::{RaftTypes, TypeConfig};
use bytes::BytesMut;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{LogIdOf, VoteOf};
use openraft::{EntryPayload, LogIdOptionExt, LogState, RaftLogReader, RaftTypeConfig};
use std::collections::VecDeque;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A log in memory, for a first try, for tests and for benchmarks. All clones are the same log.
///
/// A node with this log forgets its votes when its process ends. It must not return under the same id.
///
/// If `COPIES` is true, the commands are bytes, and the log copies them out of the transport's receive buffers.
#[derive(Clone, Debug)]
pub struct MemoryLog<C: RaftTypeConfig, const COPIES: bool = true>(Arc<Mutex<Log<C>>>);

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
    /// Creates an empty log for commands that are bytes, such as [`Payload`](crate::Payload).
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

impl<C: RaftTypeConfig, const COPIES: bool> MemoryLog<C, COPIES> {
    fn log(&self) -> MutexGuard<'_, Log<C>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<C: RaftTypeConfig<Entry: Clone>, const COPIES: bool> RaftLogReader<C>
    for MemoryLog<C, COPIES>
{
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<C::Entry>> {
        let log = self.log();
        let start = log.count_before(match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index.saturating_add(1),
            Bound::Unbounded => 0,
        });
        let entries = log.entries.range(start..).take_while(|entry| range.contains(&entry.index()));
        Ok(entries.cloned().collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<C>>> {
        Ok(self.log().vote.clone())
    }
}

/// Copies the new payloads into one allocation. Otherwise each payload would keep its whole receive buffer alive.
fn copy_payloads<C: TypeConfig>(log: &mut Log<C>, start: usize) {
    let len = |entry: &C::Entry| match &entry.payload {
        EntryPayload::Normal(data) => data.as_ref().len(),
        _ => 0,
    };
    let mut copies = BytesMut::with_capacity(log.entries.range(start..).map(len).sum());
    for entry in log.entries.range_mut(start..) {
        if let EntryPayload::Normal(data) = &mut entry.payload {
            copies.extend_from_slice(data.as_ref());
            *data = copies.split().freeze().into();
        }
    }
}

/// Implements openraft's storage trait. After an append, `$keep` is called with the log and the position of the new entries.
macro_rules! storage {
    ($types:ident, $copies:literal, $keep:expr) => {
        impl<C: $types<Entry: Clone>> RaftLogStorage<C> for MemoryLog<C, $copies> {
            type LogReader = Self;

            async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
                let log = self.log();
                let last_log_id = log.entries.back().map(|entry| entry.log_id());
                let last_log_id = last_log_id.or_else(|| log.purged.clone());
                Ok(LogState { last_purged_log_id: log.purged.clone(), last_log_id })
            }

            async fn get_log_reader(&mut self) -> Self {
                self.clone()
            }

            async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> {
                self.log().vote = Some(vote.clone());
                Ok(())
            }

            async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
            where
                I: IntoIterator<Item = C::Entry> + Send,
            {
                let mut log = self.log();
                let start = log.entries.len();
                log.entries.extend(entries);
                $keep(&mut log, start);
                drop(log);
                callback.io_completed(Ok(()));
                Ok(())
            }

            async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
                let mut log = self.log();
                let kept = log.count_before(last.next_index());
                log.entries.truncate(kept);
                Ok(())
            }

            async fn purge(&mut self, last: LogIdOf<C>) -> io::Result<()> {
                let mut log = self.log();
                let purged = log.count_before(last.index + 1);
                log.entries.drain(..purged);
                log.purged = Some(last);
                Ok(())
            }
        }
    };
}

storage!(TypeConfig, true, copy_payloads);
storage!(RaftTypes, false, |_, _| {});
