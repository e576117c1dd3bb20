//! Members in this process, for tests on tokio.

use raftwire::{ClusterId, MemberId};
use raftwire_consensus::{Founder, NodeConfig};
use raftwire_etcd::Server;
use raftwire_storage::disk::Disk;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

pub const CLUSTER: ClusterId = ClusterId(0xc1);

/// Starts a member in each directory, with the ids 1, 2, and so on.
pub fn start_all(
    dirs: &[&Path],
    configure: impl Fn(&mut NodeConfig),
    disk: impl Fn(u64) -> Arc<dyn Disk>,
) -> Vec<Server> {
    let listeners: Vec<_> =
        dirs.iter().map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let founder = |(listener, id): (&TcpListener, u64)| Founder {
        id: MemberId(id),
        urls: vec![format!("http://{}", listener.local_addr().unwrap()).parse().unwrap()],
        is_learner: false,
    };
    let founders: Vec<_> = listeners.iter().zip(1..).map(founder).collect();
    let members = listeners.into_iter().zip(dirs).zip(1..);
    let start = |((listener, dir), id): ((TcpListener, &&Path), u64)| {
        let mut config = NodeConfig::new(MemberId(id), CLUSTER, dir);
        config.members.clone_from(&founders);
        configure(&mut config);
        Server::start(config, listener, disk(id)).unwrap()
    };
    members.map(start).collect()
}
