//! A follower that cannot save its snapshot.

use raftwire_memberkit::{Cluster, until_true};
use std::fs;

#[test]
fn a_follower_that_cannot_save_snapshots_is_named_and_catches_up_later() {
    let cluster = Cluster::start(&["--snapshot-catchup-entries=1"]);
    // A new leader keeps no entries for a member that has never answered it.
    let behind = cluster.leader();
    let others = [behind % 3 + 1, (behind + 1) % 3 + 1];
    let id = cluster[behind].id();
    cluster.links().isolate(behind, others);
    let [snap, away] = ["member/snap", "away"].map(|name| cluster[behind].data_dir().join(name));
    fs::rename(&snap, &away).unwrap();
    until_true("another member leads", || ![0, id].contains(&cluster[others[0]].status().leader));
    (0..5).for_each(|_| cluster[others[0]].put("key", "value"));
    cluster.links().heal();
    let is_warning = |line: &str| {
        let parts = ["has not received its snapshot", &format!("{id:x}"), r#""attempts":3"#];
        parts.iter().all(|part| line.contains(part))
    };
    let has_warning = |number| cluster[number].log().lines().any(is_warning);
    until_true("the leader names the follower", || others.into_iter().any(has_warning));
    cluster[behind].wait_for_log("cannot save the snapshot of a leader");
    fs::rename(&away, &snap).unwrap();
    cluster.assert_equal();
}
