//! Tests of one or three members in one process, with real sockets and disks.

use bytes::Bytes;
use futures_util::future::join_all;
use raftwire::MemberId;
use raftwire_consensus::Node;
use raftwire_consensus::{NodeConfig, NodeError, ProposeError, ReadError};
use raftwire_etcd::parts::Applier;
use raftwire_memberkit::{Cluster, Keys, Local, until_true, wait};
use raftwire_mvcc::KeyValue;
use raftwire_testkit::FaultDisk;
use std::assert_matches;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Returns members with small segments, which do not run yet.
fn founders(count: u64, configure: impl Fn(&mut NodeConfig)) -> Cluster<Local> {
    Cluster::local(count, |config| {
        config.wal.segment_bytes = 1 << 20;
        configure(config);
    })
}

/// Starts members, of which the first one leads.
fn start(count: u64, configure: impl Fn(&mut NodeConfig)) -> Cluster<Local> {
    founders(count, configure).start_all().elect(1)
}

/// Starts members, of which the first one leads and has a disk that can fail.
fn start_faulty(count: u64, configure: impl Fn(&mut NodeConfig)) -> (Cluster<Local>, FaultDisk) {
    let (mut cluster, faulty) = (founders(count, configure), FaultDisk::new(1));
    (cluster[1].config.dir, cluster[1].disk) = ("/data".into(), Arc::new(faulty.clone()));
    (cluster.start_all().elect(1), faulty)
}

fn get(node: &Node<Applier>, key: &str) -> Result<Option<KeyValue>, ReadError> {
    wait(node.read()).map(|_| node.pair(key))
}

fn key(number: usize) -> Bytes {
    format!("key-{number}").into()
}

/// Makes member 1 the only possible leader, so that no election fails a put.
fn steady(config: &mut NodeConfig) {
    // With check-quorum, the other members would start an election as soon as member 1 stops.
    config.check_quorum = false;
    if config.id.0 != 1 {
        config.election_ticks = 1_000_000;
    }
}

#[test]
fn three_members_agree() {
    let cluster = start(3, steady);
    let leader = cluster[1].node();
    for number in 0..20 {
        wait(leader.put(key(number % 10), vec![7; 256].into())).unwrap();
    }
    for id in 1..=3 {
        let value = get(&cluster[id].node(), "key-3").unwrap().unwrap();
        assert_eq!((value.version, value.value.len()), (2, 256));
        // A follower forwards the write to the leader.
        cluster.try_put(id, "mine", "x").unwrap();
    }
    let digest = cluster.assert_equal();
    assert_eq!((digest.keys, digest.versions), (11, 23));
    assert!(leader.syncs() >= 20);
}

#[test]
fn restarts_with_the_data_on_disk() {
    let small = |config: &mut NodeConfig| {
        steady(config);
        config.snapshot_entries = 50;
        config.catch_up_entries = 10;
    };
    let cluster = start(3, small);
    for number in 0..180 {
        wait(cluster[1].node().put(key(number), vec![7; 64].into())).unwrap();
    }
    let before = cluster.assert_equal();
    cluster.stop_all();
    let cluster = cluster.start_all();
    let leader = cluster[cluster.leader()].node();
    // The read returns once the new leader has applied its first entry.
    wait(leader.read()).unwrap();
    let after = cluster.assert_equal();
    assert_eq!((before.hash, before.keys, before.versions), (after.hash, after.keys, 180));
    assert!(after.applied > before.applied);
    assert!((1..=3).all(|id| cluster.status(id).snapshot_index > 0));
    assert!(get(&leader, "key-179").unwrap().is_some());
}

#[test]
fn the_database_gets_all_writes_when_the_log_fails() {
    // Without a tick, nothing else commits the database.
    let (cluster, faulty) = start_faulty(1, |config| config.tick = Duration::from_secs(3600));
    let node = cluster[1].node();
    let index = wait(node.put("a".into(), "x".into())).unwrap();
    let saved_index = || node.machine().store().saved_index().unwrap().0;
    assert_eq!(saved_index(), 0);
    faulty.fail_at(faulty.operations(), ErrorKind::Other);
    assert_eq!(cluster.try_put(1, "b", "x"), Err(ProposeError::Stopped));
    assert_matches!(*cluster.ended(1), NodeError::Wal(_));
    assert_eq!(saved_index(), index);
}

/// If the leader's disk fails, the leader must acknowledge only writes that the others have on
/// disk. It must also return the error.
#[test]
fn a_disk_error_ends_the_member() {
    for kind in [ErrorKind::StorageFull, ErrorKind::Other] {
        let (cluster, faulty) =
            start_faulty(3, |config| config.request_timeout = Duration::from_secs(20));
        let leader = cluster[1].node();
        cluster.try_put(1, "before", "x").unwrap();
        // The database has nothing to write after this commit, so the fault hits the log.
        leader.machine().store().commit().unwrap();

        faulty.fail_at(faulty.operations(), kind);
        let puts = join_all((0..20).map(|number| leader.put(key(number), "after".into())));
        let (answers, ended) =
            wait(async { tokio::join!(puts, timeout(Duration::from_secs(10), leader.ended())) });
        ended.expect("the member ends within 10 s");
        let why = cluster.ended(1);
        assert_matches!(*why, NodeError::Wal(_));
        let text = std::error::Error::source(&*why).expect("the error has a source").to_string();
        assert!(text.contains("/data/member/wal"), "{text}");
        for (number, answer) in answers.into_iter().enumerate() {
            // The others may have committed the write without the leader's disk.
            match answer {
                Err(ProposeError::Stopped) => {}
                Ok(_) => {
                    let others = get(&cluster[2].node(), &format!("key-{number}")).unwrap();
                    assert!(others.is_some(), "{number} was acknowledged");
                }
                other => panic!("{other:?}"),
            }
        }
        // The member answers no requests any more, and the others go on.
        let put = wait(leader.put("late".into(), "x".into()));
        assert_matches!(put, Err(ProposeError::Stopped));
        assert_eq!(get(&leader, "before"), Err(ReadError::Stopped));
        let leader = cluster.leader();
        cluster.try_put(leader, "on", "y").unwrap();
        assert!(cluster.try_get(leader, "before").unwrap().is_some());
        assert!(cluster.try_get(leader, "late").unwrap().is_none());
    }
}

#[test]
fn refuses_the_data_of_another_member() {
    let mut cluster = start(1, |_| {});
    cluster.stop_member(1);
    cluster[1].config.id = MemberId(7);
    cluster[1].config.members.clear();
    let error = cluster[1].try_start().unwrap_err();
    assert_matches!(error, NodeError::OtherMember { member: 1, cluster: 0xc1, .. });
    assert!(error.to_string().contains("has the data of member 1 of cluster c1"), "{error}");
}

#[test]
fn a_single_member_leads_and_commits() {
    let cluster = start(1, |_| {});
    let node = cluster[1].node();
    for version in 1..3 {
        cluster.try_put(1, "a", "x").unwrap();
        assert_eq!(get(&node, "a").unwrap().unwrap().version, version);
    }
    wait(node.delete("a".into())).unwrap();
    assert_eq!(get(&node, "a").unwrap(), None);
    cluster.stop_member(1);
    assert!(wait(node.ended()).is_none());
}

/// The member always has work, but it must still handle ticks and stop on request.
#[test]
fn handles_ticks_and_stops_under_load() {
    let cluster = start(1, |config| config.tick = Duration::from_millis(5));
    let node = cluster[1].node();
    let propose = |proposer| {
        let (node, handle) = (node.clone(), node.handle());
        handle.spawn(async move { while node.put(key(proposer), "x".into()).await.is_ok() {} })
    };
    let load: Vec<_> = (0..64).map(propose).collect();
    let begun = node.ticks();
    until_true("raft ticks", || node.ticks() > begun + 20);
    let stopped = wait(async { timeout(Duration::from_secs(10), node.stop()).await });
    stopped.expect("the member ends within 10 s");
    load.into_iter().for_each(|proposer| wait(proposer).unwrap());
}
