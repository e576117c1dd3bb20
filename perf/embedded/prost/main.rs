//! The process of a node of `raftwire bench embed --prost`. It shares all other code with `raftwire-embedded`.

#[path = "../src/bare.rs"]
mod bare;
#[path = "../src/grpc.rs"]
mod grpc;
#[path = "../src/ledger.rs"]
#[allow(dead_code, reason = "a part is only for many groups")]
mod ledger;
#[path = "../src/node.rs"]
mod node;
#[path = "../src/pauses.rs"]
mod pauses;
#[path = "../src/plain.rs"]
#[allow(dead_code, reason = "a part is only for openraft")]
mod plain;
#[path = "../src/production.rs"]
mod production;
mod raft_codec;
#[path = "../src/raft_rs/mod.rs"]
mod raft_rs;
#[path = "../src/requests.rs"]
mod requests;
#[path = "../src/socket.rs"]
mod socket;
#[path = "../src/unary.rs"]
#[allow(dead_code, reason = "a part is only for openraft")]
mod unary;

use std::net::TcpListener;
use std::sync::Arc;

use raftwire_count::allocator;
use raftwire_embedded::{BUILD, Built, Kind, Network};
use raftwire_services::Shared;

use ledger::Ledger;
use node::{Node, Outcome};

fn main() -> Outcome<()> {
    raftwire_openraft_core::raise_glibc_thresholds();
    requests::serve()
}

fn built() -> Built {
    let networks = [
        (Network::Tonic, "tonic 0.14", grpc::ABOUT),
        (Network::UnaryTonic, "tonic 0.14", unary::ABOUT_TONIC),
        (Network::Json, "hyper 1", unary::ABOUT_JSON),
        (Network::PlainSocket, "tokio 1", plain::ABOUT),
        (Network::BareSocket, "tokio 1", bare::ABOUT),
    ];
    Built {
        build: BUILD.to_owned(),
        allocator: allocator::name().to_owned(),
        libraries: "raft 0.7 with prost 0.11".to_owned(),
        networks: networks.map(|(it, version, about)| (it, version.into(), about.into())).into(),
    }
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
