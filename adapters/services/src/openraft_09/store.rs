//! The state machine, and the log that syncs.

use crate::disk::Disk;
use crate::openraft::{Applies, Pace, Synced};
use openraft_09::entry::RaftPayload;
use openraft_09::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft_09::{
    LogId, LogState, RaftLogId, RaftLogReader, RaftSnapshotBuilder, RaftTypeConfig, Snapshot,
    SnapshotMeta, StorageError, StorageIOError, StoredMembership, Vote,
};
use std::fmt::Debug;
use std::io::Cursor;
use std::ops::RangeBounds;

pub type Machine<C, S, P = ()> = crate::openraft::Machine<C, Meta<C>, S, P>;

type Meta<C> = SnapshotMeta<<C as RaftTypeConfig>::NodeId, <C as RaftTypeConfig>::Node>;
type Stored<T, C> = Result<T, StorageError<<C as RaftTypeConfig>::NodeId>>;
type Data = Cursor<Vec<u8>>;

impl<C, S, P: Pace> RaftStateMachine<C> for Machine<C, S, P>
where
    C: RaftTypeConfig<SnapshotData: From<Data> + Into<Data>>,
    S: Applies<C::Entry, Response = C::R>,
{
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Stored<(Option<LogId<C::NodeId>>, StoredMembership<C::NodeId, C::Node>), C> {
        Ok(self.locked(|_, it| (it.last_log_id.clone(), it.last_membership.clone())))
    }

    async fn apply<I>(&mut self, entries: I) -> Stored<Vec<C::R>, C>
    where
        I: IntoIterator<Item = C::Entry> + Send,
    {
        self.1.before_apply().await;
        Ok(self.locked(|state, applied| {
            let apply = |entry: C::Entry| {
                applied.last_log_id = Some(entry.get_log_id().clone());
                if let Some(members) = entry.get_membership() {
                    applied.last_membership =
                        StoredMembership::new(applied.last_log_id.clone(), members.clone());
                }
                state.apply(entry)
            };
            entries.into_iter().map(apply).collect()
        }))
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Stored<Box<C::SnapshotData>, C> {
        Ok(Box::new(Data::default().into()))
    }

    async fn install_snapshot(
        &mut self,
        meta: &Meta<C>,
        data: Box<C::SnapshotData>,
    ) -> Stored<(), C> {
        let data: Data = (*data).into();
        self.install(meta, data.get_ref()).await;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Stored<Option<Snapshot<C>>, C> {
        Ok(self.last_snapshot().map(|(meta, data)| Snapshot {
            meta: SnapshotMeta { snapshot_id: format!("{:?}", meta.last_log_id), ..meta },
            snapshot: Box::new(Cursor::new(data).into()),
        }))
    }
}

impl<C, S, P: Pace> RaftSnapshotBuilder<C> for Machine<C, S, P>
where
    C: RaftTypeConfig<SnapshotData: From<Data> + Into<Data>>,
    S: Applies<C::Entry, Response = C::R>,
{
    async fn build_snapshot(&mut self) -> Stored<Snapshot<C>, C> {
        self.take_snapshot();
        Ok(self.get_current_snapshot().await?.expect("a snapshot"))
    }
}

impl<C: RaftTypeConfig, L: RaftLogReader<C>, D> RaftLogReader<C> for Synced<L, D>
where
    D: Send + Sync + 'static,
{
    async fn try_get_log_entries<R>(&mut self, range: R) -> Stored<Vec<C::Entry>, C>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        self.0.try_get_log_entries(range).await
    }
}

impl<C: RaftTypeConfig, L: RaftLogStorage<C>, D: Disk<C::Entry>> RaftLogStorage<C>
    for Synced<L, D>
{
    type LogReader = L::LogReader;

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<C>) -> Stored<(), C>
    where
        I: IntoIterator<Item = C::Entry, IntoIter: Send> + Send,
    {
        let Some(disk) = &self.1 else { return self.0.append(entries, callback).await };
        let entries = Vec::from_iter(entries);
        // openraft 0.9 waits for the callback before it does anything else. So waiting here delays nothing.
        disk.write(disk.encode(&entries))
            .await
            .map_err(|error| StorageIOError::write_logs(&error))?;
        self.0.append(entries, callback).await
    }

    async fn get_log_state(&mut self) -> Stored<LogState<C>, C> {
        self.0.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> L::LogReader {
        self.0.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &Vote<C::NodeId>) -> Stored<(), C> {
        self.sync().await.map_err(|error| StorageIOError::write_vote(&error))?;
        self.0.save_vote(vote).await
    }

    async fn read_vote(&mut self) -> Stored<Option<Vote<C::NodeId>>, C> {
        self.0.read_vote().await
    }

    async fn truncate(&mut self, first: LogId<C::NodeId>) -> Stored<(), C> {
        self.sync().await.map_err(|error| StorageIOError::write_logs(&error))?;
        self.0.truncate(first).await
    }

    async fn purge(&mut self, last: LogId<C::NodeId>) -> Stored<(), C> {
        self.0.purge(last).await
    }
}
