//! The network for openraft 0.10, with real rafts.

#![allow(clippy::unwrap_used, reason = "a test")]

extern crate openraft_010 as openraft;

mod shared;
mod v010;

use openraft::membership::{RaftMembership, RaftMembershipEditOps};
use openraft::network::RaftNetworkV2 as RaftNetwork;
use openraft::type_config::alias::{MembershipOf, NodeIdOf, NodeOf};
use openraft::{AppData, EntryPayload};
use raftwire_openraft_010 as adapter;
use std::collections::BTreeMap;
use v010::store;

openraft::declare_raft_types!(Types: D = store::Command, R = Option<String>);

type Raft = openraft::Raft<Types, store::Store<Types>>;
type Network = adapter::Network<Types, bytes::Bytes>;
type Log = adapter::MemoryLog<Types, false>;

fn log() -> Log {
    Log::typed()
}

/// The types with which a test can found a cluster and add learners.
trait Growing:
    store::Kv<Membership: From<Nodes<Self>>, MembershipEdit: RaftMembershipEditOps<MembershipOf<Self>>>
{
}

impl<C: store::Kv> Growing for C
where
    C::Membership: From<Nodes<C>>,
    C::MembershipEdit: RaftMembershipEditOps<C::Membership>,
{
}

type Nodes<C> = BTreeMap<NodeIdOf<C>, NodeOf<C>>;

impl<D: AppData + Into<store::Command>, M: RaftMembership> store::HoldsCommand
    for EntryPayload<D, M>
{
    fn command(self) -> Option<store::Command> {
        if let Self::Normal(command) = self { Some(command.into()) } else { None }
    }
}
