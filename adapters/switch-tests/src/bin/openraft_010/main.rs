//! A node on openraft 0.10. `../../openraft/node.rs` shows the switch.

extern crate openraft_010 as openraft;
extern crate raftwire_openraft_010 as raftwire_openraft;

#[path = "../../../../kv/src/disk.rs"]
mod disk;
#[path = "../../openraft/node.rs"]
mod node;
#[path = "../../openraft/service.rs"]
mod service;
#[path = "../../openraft/state.rs"]
mod state;
#[path = "../../../../kv/src/store.rs"]
#[allow(clippy::let_unit_value, reason = "the responses of this state are empty")]
mod store;

use raftwire_services::{BoxError, openraft_010 as old};

fn main() -> Result<(), BoxError> {
    node::main()
}

async fn campaign(raft: store::Raft, (): ()) -> Result<(), BoxError> {
    Ok(raft.trigger().elect(false).await?)
}
