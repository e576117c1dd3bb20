//! The state machine: a map in memory, for any types of commands, ids and nodes.

pub(crate) use crate::shared::state::{Command, Odd, Pairs, Value};
use openraft::Entry;
use openraft::entry::RaftPayload;
use openraft::vote::RaftCommittedLeaderId;
use raftwire_openraft_010::RaftTypes;
use raftwire_services::openraft::{Applies, Gate};
use raftwire_services::openraft_010::Machine;
use std::fmt;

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

/// It applies nothing while a test holds the write lock of its second field.
pub(crate) type Store<C> = Machine<C, Pairs, Gate>;

impl<E: HoldsCommand> Applies<E> for Pairs {
    type Response = Option<String>;

    fn apply(&mut self, entry: E) -> Option<String> {
        entry.command()?.apply(&mut self.pairs)
    }
}
