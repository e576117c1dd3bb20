//! The process of a node of `raftwire bench embed --prost`. `prost/Cargo.toml` has its dependencies.
//!
//! raft-rs does not compile with both codecs, so this program compiles the modules of `main.rs` again.

#![allow(dead_code, reason = "parts of the modules are only for openraft and for many groups")]

mod bare;
mod grpc;
mod ledger;
mod node;
mod pauses;
mod plain;
mod production;
mod raft_rs;
mod requests;
mod socket;
mod unary;
mod with_prost;

use std::net::TcpListener;
use std::sync::Arc;

use raftwire_embedded::Kind;
use raftwire_services::Shared;

use ledger::Ledger;
use node::{Node, Outcome};
use with_prost as raft_codec;

fn main() -> Outcome<()> {
    raftwire_openraft_core::raise_glibc_thresholds();
    requests::serve("raft 0.7 with prost 0.11")
}

async fn start(
    id: u64,
    kind: Kind,
    port: TcpListener,
    _url: String,
    ledger: Shared<Ledger>,
) -> Outcome<Arc<dyn Node>> {
    let Kind::RaftRs(network) = kind else { return Err("this program has only raft-rs".into()) };
    Ok(Arc::new(raft_rs::start(id, network, port, ledger)?))
}
