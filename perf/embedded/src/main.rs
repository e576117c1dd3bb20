//! The process of a node of `raftwire bench embed`. Unless it has workers, all its work runs on one thread, except for writes to the disk.

mod bare;
mod groups;
mod grpc;
mod ledger;
mod many_groups;
mod node;
mod openraft;
mod pauses;
mod plain;
mod production;
mod raft_rs;
mod requests;
mod socket;
mod unary;
mod with_protobuf;

use std::net::TcpListener;
use std::sync::Arc;

use raftwire_embedded::Kind;
use raftwire_services::Shared;

use ledger::Ledger;
use node::{Node, Outcome};
use openraft::{v09, v010};
use with_protobuf as raft_codec;

fn main() -> Outcome<()> {
    // This holds for the whole process, so all contenders get the same settings.
    raftwire_openraft_010::raise_glibc_thresholds();
    requests::serve(concat!(env!("RAFTWIRE_OPENRAFT"), ", ", env!("RAFTWIRE_RAFT")))
}

async fn start(
    id: u64,
    kind: Kind,
    port: TcpListener,
    url: String,
    ledger: Shared<Ledger>,
) -> Outcome<Arc<dyn Node>> {
    Ok(match kind {
        Kind::Openraft(network, shape) => Arc::new(
            openraft::node::start::<v010::Raft>(id, network, shape, port, &url, ledger).await?,
        ),
        Kind::Openraft09(network, shape) => Arc::new(
            openraft::node::start::<v09::Raft>(id, network, shape, port, &url, ledger).await?,
        ),
        Kind::RaftRs(network) => Arc::new(raft_rs::start(id, network, port, ledger)?),
        Kind::ManyGroups(network, count) => {
            Arc::new(many_groups::start(id, network, count, port, ledger)?)
        }
        Kind::OpenraftGroups(network, count) => Arc::new(
            openraft::groups::start::<v010::Raft>(id, network, count, port, &url, ledger).await?,
        ),
        Kind::Openraft09Groups(network, count) => Arc::new(
            openraft::groups::start::<v09::Raft>(id, network, count, port, &url, ledger).await?,
        ),
        Kind::Groups(count) => Arc::new(groups::start(id, count, port)?),
    })
}
