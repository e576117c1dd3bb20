//! Starts the clusters that earlier commits wrote.

use super::Cluster;
use raftwire_memberkit::released::{contents, recorded_contents, unpack};
use serde_json::Value;
use std::fs;
use std::net::TcpListener;

impl Cluster {
    fn contents(&self, member: usize) -> String {
        self.ask(member, async |client| contents(client).await.unwrap())
    }

    fn quit(mut self) {
        self.type_in("quit");
        self.ended();
    }
}

#[test]
fn continues_with_a_released_directory() {
    let dir = tempfile::tempdir().unwrap();
    unpack("d55bb19/cluster", dir.path());
    // The recorded ports may be in use. No other test takes a port of this address.
    let file = dir.path().join("cluster.json");
    let mut description: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    let listeners = ["peer", "clients"].map(|key| {
        let listener = TcpListener::bind("127.0.0.2:0").unwrap();
        description["members"][0][key] = listener.local_addr().unwrap().to_string().into();
        listener
    });
    fs::write(&file, description.to_string()).unwrap();
    drop(listeners);
    let cluster = Cluster::start(dir.path(), &[]);
    assert_eq!(cluster.contents(1), recorded_contents("d55bb19/cluster"));
    cluster.put(1, "blue");
    cluster.quit();
}

#[test]
fn migrates_format_0_at_the_first_start() {
    let dir = tempfile::tempdir().unwrap();
    unpack("477c7e9/stopped", dir.path());
    let cluster = Cluster::start(dir.path(), &[]);
    assert!(cluster.printed[0].starts_with("migrated all keys from format 0"));
    let keys = "k3 = v3: created 2, changed 2, version 1, lease 0\n";
    let keys = format!("k1 = again: created 3, changed 3, version 2, lease 0\n{keys}");
    for member in 1..=3 {
        let found = cluster.contents(member);
        assert!(found.ends_with(&format!("revision 2: 1 keys\n{keys}")), "{found}");
    }
    cluster.put(2, "blue");
    assert_eq!(cluster.get(3), ("blue".to_owned(), 1));
    cluster.quit();
}
