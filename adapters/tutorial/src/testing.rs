//! The settings for three nodes in one process.

use crate::cli::{Options, on_loopback};
use raftwire_testkit::port::ReservedPort;

pub struct Cluster([ReservedPort; 3], tempfile::TempDir);

impl Cluster {
    pub fn new() -> Self {
        Self(Default::default(), tempfile::tempdir().unwrap())
    }

    pub fn options(&self, id: u64) -> Options {
        Options {
            id,
            addresses: on_loopback(self.0.iter().map(|port| port.address().port())),
            raft_addresses: Default::default(),
            secret: Some("the secret of this test".into()),
            file: self.1.path().join(format!("{id}.store")),
        }
    }
}
