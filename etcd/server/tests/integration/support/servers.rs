//! Starts members inside the test's process, for async tests.

use raftwire_consensus::NodeConfig;
use raftwire_etcd::Server;
use raftwire_etcd::api::{Api, serve};
use raftwire_storage::disk::Disk;
use std::path::Path;
use std::sync::Arc;
use tokio::net::TcpListener;

/// Starts the deadline of the test, and a member in each directory.
pub(crate) fn start_all(
    dirs: &[&Path],
    configure: impl Fn(&mut NodeConfig),
    disk: impl Fn(u64) -> Arc<dyn Disk>,
) -> Vec<Server> {
    raftwire_testkit::deadline();
    raftwire_memberkit::servers::start_all(dirs, configure, disk)
}

/// Serves clients on a free port. Returns its address.
pub(crate) async fn listen(api: impl Into<Arc<Api>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(serve(api.into(), listener, None));
    address
}
