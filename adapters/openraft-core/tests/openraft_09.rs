//! The network for openraft 0.9, with real rafts.

#![allow(clippy::unwrap_used, reason = "a test")]

extern crate openraft_09 as openraft;

mod shared;
mod v09;

use openraft::network::RaftNetwork;
use raftwire_openraft_09 as adapter;
use std::io::Cursor;
use v09::store;

openraft::declare_raft_types!(Types: D = store::Command, R = Option<String>);

type Raft = openraft::Raft<Types>;
type Network = adapter::Network<Types>;
type Log = adapter::MemoryLog<Types>;

fn log() -> Log {
    Log::new()
}
