//! The state machine, and the log that syncs.

use crate::disk::Disk;
use crate::openraft::{Applies, Pace, Synced};
use bytes::Bytes;
use futures_util::{FutureExt, Stream, StreamExt};
use openraft_010::entry::RaftEntry;
use openraft_010::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use openraft_010::type_config::alias::{
    LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft_010::{LogState, RaftSnapshotBuilder, RaftTypeConfig, Snapshot, StoredMembership};
use std::{io, iter};

pub type Machine<C, S, P = ()> = crate::openraft::Machine<C, SnapshotMetaOf<C>, S, P>;

impl<C: RaftTypeConfig, S, P: Pace> RaftStateMachine<C> for Machine<C, S, P>
where
    S: Applies<C::Entry, Response = C::R>,
{
    type SnapshotData = Bytes;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        Ok(self.locked(|_, it| (it.last_log_id.clone(), it.last_membership.clone())))
    }

    async fn apply<E>(&mut self, entries: E) -> io::Result<()>
    where
        E: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + Send,
    {
        let mut entries = entries.fuse();
        while let Some(first) = entries.next().await {
            self.1.before_apply().await;
            // All entries that are ready share the locks. Two locks for each entry would show in the benchmarks.
            let rest = iter::from_fn(|| entries.next().now_or_never().flatten());
            self.locked(|state, applied| {
                for item in iter::once(first).chain(rest) {
                    let (entry, responder) = item?;
                    applied.last_log_id = Some(entry.log_id());
                    if let Some(members) = entry.get_membership() {
                        applied.last_membership =
                            StoredMembership::new(Some(entry.log_id()), members);
                    }
                    let response = state.apply(entry);
                    if let Some(responder) = responder {
                        responder.send(response);
                    }
                }
                io::Result::Ok(())
            })?;
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<C>, data: Bytes) -> io::Result<()> {
        self.install(meta, &data).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, Bytes>>> {
        Ok(self.last_snapshot().map(|(meta, data)| Snapshot { meta, snapshot: data.into() }))
    }
}

impl<C: RaftTypeConfig, S, P: Pace> RaftSnapshotBuilder<C> for Machine<C, S, P>
where
    S: Applies<C::Entry, Response = C::R>,
{
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, Bytes>> {
        self.take_snapshot();
        Ok(self.get_current_snapshot().await?.expect("a snapshot"))
    }
}

impl<C: RaftTypeConfig, L: RaftLogStorage<C>, D: Disk<C::Entry>> RaftLogStorage<C>
    for Synced<L, D>
{
    type LogReader = L::LogReader;

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = C::Entry, IntoIter: Send> + Send,
    {
        let Some(disk) = &self.1 else { return self.0.append(entries, callback).await };
        let entries = Vec::from_iter(entries);
        let bytes = disk.encode(&entries);
        // The callback must not come before the entries can be read.
        self.0.append(entries, IOFlushed::noop()).await?;
        disk.write_then(bytes, |synced| callback.io_completed(synced));
        Ok(())
    }

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        self.0.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> L::LogReader {
        self.0.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &VoteOf<C>) -> io::Result<()> {
        self.sync().await?;
        self.0.save_vote(vote).await
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        self.sync().await?;
        self.0.truncate_after(last).await
    }

    async fn purge(&mut self, last: LogIdOf<C>) -> io::Result<()> {
        self.0.purge(last).await
    }
}
