//! The process of a node of `raftwire bench embed`. Unless it has workers, all its work runs on one thread, except for writes to the disk.

mod bare;
mod batcher;
mod groups;
mod grpc;
mod ledger;
mod many_groups;
mod node;
mod openraft;
mod openraft_09;
mod openraft_groups;
mod openraft_node;
mod pauses;
mod plain;
mod production;
mod raft_codec;
mod raft_rs;
mod requests;
mod socket;
mod unary;

use std::net::TcpListener;
use std::sync::Arc;

use raftwire_count::allocator;
use raftwire_embedded::{BUILD, Built, Kind, Network};
use raftwire_services::Shared;

use ledger::Ledger;
use node::{Node, Outcome};

fn main() -> Outcome<()> {
    // This holds for the whole process, so all contenders get the same settings.
    raftwire_openraft_010::raise_glibc_thresholds();
    requests::serve()
}

fn built() -> Built {
    let networks = [
        (Network::Tonic, env!("RAFTWIRE_TONIC"), grpc::ABOUT),
        (Network::UnaryTonic, env!("RAFTWIRE_TONIC"), unary::ABOUT_TONIC),
        (Network::Json, env!("RAFTWIRE_HYPER"), unary::ABOUT_JSON),
        (Network::PlainSocket, env!("RAFTWIRE_TOKIO"), plain::ABOUT),
        (Network::BareSocket, env!("RAFTWIRE_TOKIO"), bare::ABOUT),
    ];
    Built {
        build: BUILD.to_owned(),
        allocator: allocator::name().to_owned(),
        libraries: concat!(env!("RAFTWIRE_OPENRAFT"), ", ", env!("RAFTWIRE_RAFT")).to_owned(),
        networks: networks.map(|(it, version, about)| (it, version.into(), about.into())).into(),
    }
}

async fn start(
    id: u64,
    kind: Kind,
    port: TcpListener,
    url: String,
    ledger: Shared<Ledger>,
) -> Outcome<Arc<dyn Node>> {
    Ok(match kind {
        Kind::Openraft(network, shape) => {
            Arc::new(openraft::start(id, network, shape, port, &url, ledger).await?)
        }
        Kind::Openraft09(network, shape) => {
            Arc::new(openraft_09::start(id, network, shape, port, &url, ledger).await?)
        }
        Kind::RaftRs(network) => Arc::new(raft_rs::start(id, network, port, ledger)?),
        Kind::ManyGroups(network, count) => {
            Arc::new(many_groups::start(id, network, count, port, ledger)?)
        }
        Kind::OpenraftGroups(network, count) => {
            Arc::new(openraft::start_groups(id, network, count, port, &url, ledger).await?)
        }
        Kind::Openraft09Groups(network, count) => {
            Arc::new(openraft_09::start_groups(id, network, count, port, &url, ledger).await?)
        }
        Kind::Groups(count) => Arc::new(groups::start(id, count, port)?),
    })
}
