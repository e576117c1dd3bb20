//! A member ends at an entry or a snapshot that it cannot honour.

use super::UNKNOWN;
use bytes::BytesMut;
use raftwire_consensus::Node;
use raftwire_consensus::{MemberChange, NodeConfig, NodeError, ProposeError};
use raftwire_etcd::parts::Applier;
use raftwire_memberkit::{Cluster, Keys, Local, wait};
use std::io::ErrorKind;
use std::time::Duration;

fn start(count: u64) -> Cluster<Local> {
    let configure = |config: &mut NodeConfig| {
        (config.catch_up_entries, config.wal.segment_bytes) = (0, 1 << 20);
        config.request_timeout = Duration::from_secs(30);
    };
    Cluster::local(count, configure).start_all()
}

/// Waits for the end of a member, which must be a refusal with this reason.
fn assert_refuses(cluster: &Cluster<Local>, id: u64, reason: &str) {
    let error = cluster.ended(id);
    let is_refusal = matches!(&*error, NodeError::State(it) if it.kind() == ErrorKind::Unsupported);
    assert!(is_refusal && error.to_string().contains(reason), "{error}");
}

/// Lets a single member apply a put, and end at an unknown operation. Also returns the index of the put.
fn end_at_an_unknown_operation() -> (Cluster<Local>, Node<Applier>, u64) {
    let cluster = start(1).elect(1);
    let node = cluster[1].node();
    let last = wait(node.put("a".into(), "b".into())).unwrap();
    let unknown = |_, out: &mut BytesMut| out.extend_from_slice(UNKNOWN);
    assert_eq!(wait(node.propose(5, unknown)).unwrap_err(), ProposeError::Stopped);
    assert_refuses(&cluster, 1, &format!("refused entry {}: its operation is unknown", last + 1));
    (cluster, node, last)
}

#[test]
fn ends_before_an_entry_with_an_unknown_operation() {
    let (_cluster, node, last) = end_at_an_unknown_operation();
    assert!(node.status().applied <= last);
    let store = node.machine().store();
    store.commit().unwrap();
    assert_eq!(store.saved_index().unwrap().0, last);
}

#[test]
fn ends_at_a_snapshot_of_a_newer_release() {
    let cluster = start(3);
    cluster.stop_member(3);
    for node in [1, 2].map(|id| cluster[id].node()) {
        node.machine().store().set_value("cluster", "clusterVersion".into(), Some("3.8.0".into()));
    }
    // The leader drops each entry at once, so the third member needs a snapshot.
    (0..2).for_each(|_| cluster.put(cluster.leader(), "a", "b"));
    cluster.start_member(3);
    let late = cluster[3].node();
    assert_refuses(&cluster, 3, "3.8.0");
    assert_eq!(late.pair("a"), None);
}

#[test]
fn a_new_member_gets_a_snapshot_instead_of_entries_that_only_etcd_could_apply() {
    let (mut cluster, node, last) = end_at_an_unknown_operation();
    // Another program applies the entry.
    let store = node.machine().store();
    drop(store.begin_entry(last + 1, node.status().term));
    store.commit().unwrap();
    drop(node);

    cluster[1].config.catch_up_entries = 5000;
    cluster.start_member(1);
    cluster.try_get(cluster.leader(), "a").unwrap();
    let (id, urls) = cluster.add();
    cluster.try_change(1, &MemberChange::AddLearner { id, urls }).unwrap();
    cluster.join_member(2, &[1, 2]);
    cluster.until_status("it has caught up", 2, |status| status.applied > last + 1);
    assert_eq!(cluster.get_stale(2, "a").unwrap(), "b");
}
