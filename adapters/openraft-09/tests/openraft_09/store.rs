//! The state machine: a map in memory, for any types of ids, nodes and snapshots.

#![allow(clippy::unwrap_used, reason = "a test")]

#[path = "../../../openraft-core/tests/shared/command.rs"]
mod command;

pub use command::{Command, Odd, Value};
use openraft::{Entry, EntryPayload};
use raftwire_openraft_09::{Format, RaftTypes, Serde};
use raftwire_services::State;
use raftwire_services::openraft::{Applies, Gate};
use raftwire_services::openraft_09::Machine;
use std::collections::BTreeMap;
use std::io::Cursor;

/// The data of a snapshot.
pub trait Data: From<Cursor<Vec<u8>>> + Into<Cursor<Vec<u8>>> {}

impl<D: From<Cursor<Vec<u8>>> + Into<Cursor<Vec<u8>>>> Data for D {}

pub trait Kv: RaftTypes<D = Command, R = Option<String>, SnapshotData: Data> {}

impl<C: RaftTypes<D = Command, R = Option<String>, SnapshotData: Data>> Kv for C {}

/// It applies nothing while a test holds the write lock of its second field.
pub type Store<C> = Machine<C, Pairs, Gate>;

#[derive(Clone, Default)]
pub struct Pairs {
    pub pairs: BTreeMap<String, String>,
}

impl State for Pairs {
    fn to_snapshot(&self) -> Vec<u8> {
        Serde::encode(&self.pairs).unwrap().into()
    }

    fn restore(&mut self, snapshot: &[u8]) {
        self.pairs = Serde::decode(snapshot.to_vec().into()).unwrap();
    }
}

impl<C: Kv> Applies<Entry<C>> for Pairs {
    type Response = Option<String>;

    fn apply(&mut self, entry: Entry<C>) -> Option<String> {
        let EntryPayload::Normal(command) = entry.payload else { return None };
        command.apply(&mut self.pairs)
    }
}
