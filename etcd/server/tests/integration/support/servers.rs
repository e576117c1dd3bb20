//! Starts members inside the test's process, for async tests.

use raftwire_consensus::NodeConfig;
use raftwire_etcd::Server;
use raftwire_storage::disk::Disk;
use std::path::Path;
use std::sync::Arc;

/// Starts the deadline of the test, and a member in each directory.
pub(crate) fn start_all(
    dirs: &[&Path],
    configure: impl Fn(&mut NodeConfig),
    disk: impl Fn(u64) -> Arc<dyn Disk>,
) -> Vec<Server> {
    raftwire_testkit::deadline();
    raftwire_memberkit::servers::start_all(dirs, configure, disk)
}
