//! A node on openraft 0.9. `node.rs` shows the switch.

extern crate openraft_09 as openraft;
extern crate raftwire_openraft_09 as raftwire_openraft;

mod node;
mod service;
mod state;

// An application copies these two files, and compiles them with its own `state.rs`.
#[path = "../../../kv/src/disk.rs"]
mod disk;
#[path = "../../../kv/src/store_09.rs"]
mod store;

use raftwire_services::{BoxError, openraft_09 as old};

fn main() -> Result<(), BoxError> {
    node::main()
}

async fn campaign(raft: store::Raft, (): ()) -> Result<(), BoxError> {
    Ok(raft.trigger().elect().await?)
}
