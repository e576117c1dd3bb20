//! A log in memory. In production, its entries also go to the disk before raft counts them.

use std::io;

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{EntryPayload, LogState};
use raftwire_openraft_010::{MemoryLog, Payload};

use super::Types;
use crate::production::DISK;

#[derive(Default)]
pub(super) struct Log(MemoryLog<Types>);

impl RaftLogStorage<Types> for Log {
    type LogReader = MemoryLog<Types>;

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>, IntoIter: Send> + Send,
    {
        let Some(disk) = DISK.get() else { return self.0.append(entries, callback).await };
        let (entries, mut bytes) = (Vec::from_iter(entries), Vec::new());
        for entry in &entries {
            bytes.extend_from_slice(&entry.log_id.index.to_le_bytes());
            if let EntryPayload::Normal(Payload(value)) = &entry.payload {
                bytes.extend_from_slice(value);
            }
        }
        self.0.append(entries, IOFlushed::noop()).await?;
        let synced = disk.write(bytes);
        tokio::spawn(async { callback.io_completed(synced.await) });
        Ok(())
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        self.0.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.0.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.0.save_vote(vote).await
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.0.truncate_after(last).await
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        self.0.purge(last).await
    }
}
