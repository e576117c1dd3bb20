//! Snapshots, restarts, and members that cannot start.

use raftwire_consensus::{NodeConfig, Role};
use raftwire_memberkit::{Cluster, Local, copy_dir, until_true};

fn few_entries(config: &mut NodeConfig) {
    (config.snapshot_entries, config.catch_up_entries) = (40, 10);
    config.wal.segment_bytes = 64 << 10;
}

#[test]
fn a_slow_follower_catches_up_by_snapshot() {
    let cluster = Cluster::start_local(few_entries);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.put_many(leader, 0, 10);
    cluster.assert_equal();
    let last_index = cluster.status(follower).last_index;
    cluster.stop_member(follower);
    cluster.put_many(leader, 10, 200);
    cluster
        .until_status("the entries are gone", leader, |status| status.first_index > last_index + 1);
    cluster.start_member(follower);
    let applied = cluster.status(leader).applied;
    let caught_up =
        cluster.until_status("it caught up", follower, |status| status.applied >= applied);
    assert!(caught_up.first_index > last_index + 1, "no snapshot was needed: {caught_up:?}");
    assert_eq!(cluster.get(follower, "key-0").as_deref(), Some("0"));
    assert_eq!(cluster.get_stale(follower, "key-209").as_deref(), Some("209"));
    cluster.assert_equal();

    // The follower restarts with the received snapshot.
    cluster.stop_member(follower);
    cluster.start_member(follower);
    cluster.leader();
    cluster.put(leader, "key", "value");
    cluster.assert_equal();
}

#[test]
fn a_cluster_restarts_from_snapshots_and_logs() {
    let cluster = Cluster::start_local(few_entries);
    let leader = cluster.leader();
    cluster.put_many(leader, 0, 150);
    cluster.delete(leader, "key-3");
    let before = cluster.assert_equal();
    cluster.stop_all();
    for id in 1..=3 {
        cluster.start_member(id);
        assert!(cluster.status(id).snapshot_index > 0);
    }
    cluster.leader();
    let after = cluster.assert_equal();
    assert_eq!(
        (after.hash, after.keys, after.versions),
        (before.hash, before.keys, before.versions)
    );
    assert!(after.applied > before.applied);
    assert_eq!(cluster.get(2, "key-149").as_deref(), Some("149"));
    assert_eq!(cluster.get(2, "key-3"), None);
}

/// Starts three members. Member 1 stays the leader, also on a busy machine.
///
/// Members 1 and 3 have an election timeout of hours. So they start no election, and ignore vote requests from member 2.
fn start_steady() -> Cluster<Local> {
    let cluster = Cluster::linked_local(|config| {
        if config.id.0 != 2 {
            config.election_ticks = 1_000_000;
        }
    });
    [1, 3].into_iter().for_each(|id| cluster.start_member(id));
    let [first, third] = [1, 3].map(|id| cluster[id].node());
    until_true("member 1 leads", || {
        let can_ask = first.open_streams() == 4 && third.open_streams() == 4;
        let role = first.status().role;
        if can_ask && role == Role::Follower {
            first.campaign();
        }
        role == Role::Leader
    });
    cluster.leader();
    cluster.start_member(2);
    cluster.leader();
    cluster
}

#[test]
fn a_member_names_the_entries_that_its_log_lost() {
    let cluster = start_steady();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.put(leader, "before", "x");
    cluster.assert_equal();
    cluster.stop_member(follower);
    // An old copy replaces the data of the member.
    let dir = &cluster[follower].config.dir;
    let copy = &dir.with_extension("copy");
    copy_dir(dir, copy);
    cluster.start_member(follower);
    cluster.put_many(leader, 0, 10);
    let last = cluster.assert_equal().applied;
    cluster.stop_member(follower);
    std::fs::remove_dir_all(dir).unwrap();
    std::fs::rename(copy, dir).unwrap();

    cluster.start_member(follower);
    let why = cluster.ended(follower).to_string();
    assert!(why.starts_with("the log lost the committed entries "), "{why}");
    assert!(why.ends_with(&format!(" to {last}")), "{why}");
    cluster.put(leader, "after", "x");
}
