//! A node on openraft 0.9. `../../openraft/node.rs` shows the switch.

extern crate openraft_09 as openraft;
extern crate raftwire_openraft_09 as raftwire_openraft;

#[path = "../../../../kv/src/disk.rs"]
mod disk;
#[path = "../../openraft/node.rs"]
mod node;
#[path = "../../openraft/service.rs"]
mod service;
#[path = "../../openraft/state.rs"]
mod state;
#[path = "../../../../kv-09/src/store.rs"]
mod store;

use raftwire_services::{BoxError, openraft_09 as old};

fn main() -> Result<(), BoxError> {
    node::main()
}

async fn campaign(raft: store::Raft, (): ()) -> Result<(), BoxError> {
    Ok(raft.trigger().elect().await?)
}
