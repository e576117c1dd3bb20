//! A follower that cannot save its snapshot.

use super::call;
use crate::damage::await_line;
use crate::support::cluster::{Cluster, Options};
use crate::support::until;
use raftwire_etcd::messages::*;
use std::fs;

fn status(cluster: &Cluster, number: u64) -> StatusResponse {
    call(cluster, number, "/etcdserverpb.Maintenance/Status", &StatusRequest {}).unwrap()
}

#[test]
fn a_follower_that_cannot_save_snapshots_is_named_and_catches_up_later() {
    let cluster = Cluster::start(Options::new().flag("snapshot-catchup-entries", 1));
    // A new leader keeps no entries for a member that has never answered it.
    let behind = cluster.leader();
    let others = [behind % 3 + 1, (behind + 1) % 3 + 1];
    let id = status(&cluster, behind).header.unwrap().member_id;
    cluster.links().isolate(behind, others);
    let [snap, away] = ["member/snap", "away"].map(|name| cluster.dir(behind).join(name));
    fs::rename(&snap, &away).unwrap();
    until("another member leads", || {
        (![0, id].contains(&status(&cluster, others[0]).leader)).then_some(())
    });
    (0..5).for_each(|_| cluster.put(others[0], "key", "value"));
    cluster.links().heal();
    let is_warning = |line: &str| {
        let parts = ["has not received its snapshot", &format!("{id:x}"), r#""attempts":3"#];
        parts.iter().all(|part| line.contains(part))
    };
    let has_warning =
        |number| fs::read_to_string(cluster.log(number)).unwrap().lines().any(is_warning);
    until("the leader names the follower", || others.into_iter().any(has_warning).then_some(()));
    await_line(&cluster, behind, "cannot save the snapshot of a leader");
    fs::rename(&away, &snap).unwrap();
    cluster.assert_equal();
}
