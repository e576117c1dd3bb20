//! The state machine: a map in memory, for any types of commands, ids and nodes.

#[path = "../../../openraft-core/tests/shared/command.rs"]
mod command;

use bytes::Bytes;
pub(crate) use command::{Command, Odd, Value};
use futures_util::{Stream, TryStreamExt};
use openraft::entry::{RaftEntry, RaftPayload};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::vote::RaftCommittedLeaderId;
use openraft::{Entry, RaftSnapshotBuilder, Snapshot, StoredMembership};
use raftwire_openraft_010::{Format, RaftTypes, Serde};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::{fmt, io};

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a command")
    }
}

/// An entry or a payload.
pub(crate) trait HoldsCommand {
    fn command(self) -> Option<Command>;
}

impl<L: RaftCommittedLeaderId, P: RaftPayload + HoldsCommand> HoldsCommand for Entry<L, P> {
    fn command(self) -> Option<Command> {
        self.payload.command()
    }
}

pub(crate) trait Kv:
    RaftTypes<D: Clone, Entry: Clone + HoldsCommand, R = Option<String>>
{
}

impl<C: RaftTypes<D: Clone, Entry: Clone + HoldsCommand, R = Option<String>>> Kv for C {}

/// It applies nothing while a test holds the second lock.
#[derive(Clone, Default)]
pub(crate) struct Store<C: Kv>(
    pub(crate) Arc<Mutex<State<C>>>,
    pub(crate) Arc<tokio::sync::RwLock<()>>,
);

#[derive(Default)]
pub(crate) struct State<C: Kv> {
    pub(crate) pairs: BTreeMap<String, String>,
    meta: SnapshotMetaOf<C>,
    has_snapshot: bool,
}

impl<C: Kv> RaftStateMachine<C> for Store<C> {
    type SnapshotData = Bytes;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        let meta = self.0.lock().unwrap().meta.clone();
        Ok((meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let _open = self.1.read().await;
            let mut state = self.0.lock().unwrap();
            state.meta.last_log_id = Some(entry.log_id());
            if let Some(members) = entry.get_membership() {
                state.meta.last_membership = StoredMembership::new(Some(entry.log_id()), members);
            }
            let response = entry.command().and_then(|command| command.apply(&mut state.pairs));
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMetaOf<C>, data: Bytes) -> io::Result<()> {
        let _open = self.1.read().await;
        let pairs = Serde::decode(data).unwrap();
        *self.0.lock().unwrap() = State { pairs, meta: meta.clone(), has_snapshot: true };
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, Bytes>>> {
        let has_snapshot = self.0.lock().unwrap().has_snapshot;
        if has_snapshot { self.build_snapshot().await.map(Some) } else { Ok(None) }
    }
}

impl<C: Kv> RaftSnapshotBuilder<C> for Store<C> {
    type SnapshotData = Bytes;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, Bytes>> {
        let mut state = self.0.lock().unwrap();
        state.has_snapshot = true;
        Ok(Snapshot { meta: state.meta.clone(), snapshot: Serde::encode(&state.pairs).unwrap() })
    }
}
