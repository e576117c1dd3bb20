//! The state machine: a map in memory, for any types of ids, nodes and snapshots.

pub(crate) use crate::shared::state::{Command, Odd, Pairs, Value};
use openraft::{Entry, EntryPayload};
use raftwire_openraft_09::RaftTypes;
use raftwire_services::openraft::{Applies, Gate};
use raftwire_services::openraft_09::Machine;
use std::io::Cursor;

/// The data of a snapshot.
pub(crate) trait Data: From<Cursor<Vec<u8>>> + Into<Cursor<Vec<u8>>> {}

impl<D: From<Cursor<Vec<u8>>> + Into<Cursor<Vec<u8>>>> Data for D {}

pub(crate) trait Kv: RaftTypes<D = Command, R = Option<String>, SnapshotData: Data> {}

impl<C: RaftTypes<D = Command, R = Option<String>, SnapshotData: Data>> Kv for C {}

/// It applies nothing while a test holds the write lock of its second field.
pub(crate) type Store<C> = Machine<C, Pairs, Gate>;

impl<C: Kv> Applies<Entry<C>> for Pairs {
    type Response = Option<String>;

    fn apply(&mut self, entry: Entry<C>) -> Option<String> {
        let EntryPayload::Normal(command) = entry.payload else { return None };
        command.apply(&mut self.pairs)
    }
}
