//! The state machine: a map in memory, for any types of ids, nodes and snapshots.

#![allow(clippy::unwrap_used, reason = "a test")]

#[path = "../../../openraft-core/tests/shared/command.rs"]
mod command;

pub use command::{Command, Odd, Value};
use openraft::storage::RaftStateMachine;
use openraft::{
    Entry, EntryPayload, LogId, RaftSnapshotBuilder, RaftTypeConfig, Snapshot, SnapshotMeta,
    StorageError, StoredMembership,
};
use raftwire_openraft_09::{Format, RaftTypes, Serde};
use std::collections::BTreeMap;
use std::io::Cursor;
use std::sync::{Arc, Mutex};

type Result<T, C> = std::result::Result<T, StorageError<<C as RaftTypeConfig>::NodeId>>;
type Meta<C> = SnapshotMeta<<C as RaftTypeConfig>::NodeId, <C as RaftTypeConfig>::Node>;

/// The data of a snapshot.
pub trait Data: From<Cursor<Vec<u8>>> + Into<Cursor<Vec<u8>>> {}

impl<D: From<Cursor<Vec<u8>>> + Into<Cursor<Vec<u8>>>> Data for D {}

pub trait Kv: RaftTypes<D = Command, R = Option<String>, SnapshotData: Data> {}

impl<C: RaftTypes<D = Command, R = Option<String>, SnapshotData: Data>> Kv for C {}

/// It applies nothing while a test holds the second lock.
#[derive(Clone, Default)]
pub struct Store<C: Kv>(pub Arc<Mutex<State<C>>>, pub Arc<tokio::sync::RwLock<()>>);

#[derive(Default)]
pub struct State<C: Kv> {
    pub pairs: BTreeMap<String, String>,
    meta: Meta<C>,
    has_snapshot: bool,
}

impl<C: Kv> RaftStateMachine<C> for Store<C> {
    type SnapshotBuilder = Self;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<C::NodeId>>, StoredMembership<C::NodeId, C::Node>), C> {
        let meta = self.0.lock().unwrap().meta.clone();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Option<String>>, C>
    where
        I: IntoIterator<Item = Entry<C>> + Send,
    {
        let _open = self.1.read().await;
        let mut state = self.0.lock().unwrap();
        let apply = |Entry { log_id, payload }: Entry<C>| {
            state.meta.last_log_id = Some(log_id.clone());
            match payload {
                EntryPayload::Blank => None,
                EntryPayload::Normal(command) => command.apply(&mut state.pairs),
                EntryPayload::Membership(members) => {
                    state.meta.last_membership = StoredMembership::new(Some(log_id), members);
                    None
                }
            }
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<C::SnapshotData>, C> {
        Ok(Box::new(Cursor::default().into()))
    }

    async fn install_snapshot(
        &mut self,
        meta: &Meta<C>,
        data: Box<C::SnapshotData>,
    ) -> Result<(), C> {
        let _open = self.1.read().await;
        let pairs = Serde::decode((*data).into().into_inner().into()).unwrap();
        *self.0.lock().unwrap() = State { pairs, meta: meta.clone(), has_snapshot: true };
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<C>>, C> {
        let has_snapshot = self.0.lock().unwrap().has_snapshot;
        if has_snapshot { self.build_snapshot().await.map(Some) } else { Ok(None) }
    }
}

impl<C: Kv> RaftSnapshotBuilder<C> for Store<C> {
    async fn build_snapshot(&mut self) -> Result<Snapshot<C>, C> {
        let mut state = self.0.lock().unwrap();
        state.has_snapshot = true;
        state.meta.snapshot_id = format!("{:?}", state.meta.last_log_id);
        let data = Cursor::new(Serde::encode(&state.pairs).unwrap().to_vec());
        Ok(Snapshot { meta: state.meta.clone(), snapshot: Box::new(data.into()) })
    }
}
