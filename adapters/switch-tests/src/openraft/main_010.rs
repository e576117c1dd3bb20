//! A node on openraft 0.10. `node.rs` shows the switch.

extern crate openraft_010 as openraft;
extern crate raftwire_openraft_010 as raftwire_openraft;

mod node;
mod service;
mod state;

// An application copies these two files, and compiles them with its own `state.rs`.
#[path = "../../../kv/src/disk.rs"]
mod disk;
#[path = "../../../kv/src/store.rs"]
#[allow(clippy::let_unit_value, reason = "the responses of this state are empty")]
mod store;

use raftwire_services::{BoxError, openraft_010 as old};

fn main() -> Result<(), BoxError> {
    node::main()
}

async fn campaign(raft: store::Raft, (): ()) -> Result<(), BoxError> {
    Ok(raft.trigger().elect(false).await?)
}
