//! Tests of one or three members in one process, with real sockets and disks.
//!
//! The tests `cluster` and `kills` use a process for each member.

use crate::support::local::lead_first;
use crate::support::servers::start_all;
use bytes::Bytes;
use raftwire::MemberId;
use raftwire_consensus::{NodeConfig, NodeError, ProposeError, ReadError, Role};
use raftwire_etcd::Server;
use raftwire_etcd::kv::Digest;
use raftwire_memberkit::servers::CLUSTER;
use raftwire_mvcc::KeyValue;
use raftwire_storage::disk::{Disk, OsDisk};
use raftwire_testkit::FaultDisk;
use raftwire_testkit::until;
use std::io::ErrorKind;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::timeout;

struct Cluster {
    servers: Vec<Server>,
    dirs: Vec<TempDir>,
}

impl Cluster {
    async fn start(count: u64, change: impl Fn(&mut NodeConfig)) -> Self {
        let dirs: Vec<_> = (0..count).map(|_| tempfile::tempdir().unwrap()).collect();
        let servers =
            start_on(&dirs.iter().map(TempDir::path).collect::<Vec<_>>(), change, os_disk);
        let cluster = Self { servers, dirs };
        cluster.servers[0].node.campaign();
        cluster.leader().await;
        cluster
    }

    async fn restart(self, change: impl Fn(&mut NodeConfig)) -> Self {
        let Self { servers, dirs } = self;
        for server in servers {
            server.node.stop().await;
        }
        let servers =
            start_on(&dirs.iter().map(TempDir::path).collect::<Vec<_>>(), change, os_disk);
        Self { servers, dirs }
    }

    async fn leader(&self) -> &Server {
        until(|| {
            self.servers.iter().find(|server| {
                let status = server.node.status();
                status.role == Role::Leader
                    && self
                        .servers
                        .iter()
                        .all(|other| other.node.status().leader == Some(status.id))
            })
        })
        .await
    }

    /// Waits until all members have applied the same index, and returns their digests.
    async fn settled(&self) -> Vec<Digest> {
        let settled = async {
            loop {
                let mut digests = Vec::new();
                for server in &self.servers {
                    digests.push(server.node.machine().digest().unwrap());
                }
                // The first digest must not have changed since.
                let is_even = digests.iter().all(|digest| digest.applied == digests[0].applied);
                if is_even && digests[0] == self.servers[0].node.machine().digest().unwrap() {
                    return digests;
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        timeout(Duration::from_secs(30), settled).await.expect("the members agree within 30 s")
    }
}

/// Starts a member in each directory, with small segments.
fn start_on(
    dirs: &[&Path],
    configure: impl Fn(&mut NodeConfig),
    disk: impl Fn(u64) -> Arc<dyn Disk>,
) -> Vec<Server> {
    let configure = |config: &mut NodeConfig| {
        config.wal.segment_bytes = 1 << 20;
        configure(config);
    };
    start_all(dirs, configure, disk)
}

fn os_disk(_member: u64) -> Arc<dyn Disk> {
    Arc::new(OsDisk::new())
}

async fn get(server: &Server, key: &str) -> Result<Option<KeyValue>, ReadError> {
    Ok(server.read().await?.value(key.to_owned().into()).unwrap())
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

#[tokio::test]
async fn three_members_agree() {
    let cluster = Cluster::start(3, steady).await;
    let leader = cluster.leader().await;
    for number in 0..20 {
        leader.put(key(number % 10), vec![7; 256].into()).await.unwrap();
    }
    for server in &cluster.servers {
        let value = get(server, "key-3").await.unwrap().unwrap();
        assert_eq!((value.version, value.value.len()), (2, 256));
        // A follower forwards the write to the leader.
        assert!(server.put("mine".into(), "x".into()).await.is_ok());
    }
    let digests = cluster.settled().await;
    assert!(digests.windows(2).all(|pair| pair[0] == pair[1]), "{digests:?}");
    assert_eq!((digests[0].keys, digests[0].versions), (11, 23));
    assert!(leader.node.syncs() >= 20);
}

#[tokio::test]
async fn restarts_with_the_data_on_disk() {
    let small = |config: &mut NodeConfig| {
        steady(config);
        config.snapshot_entries = 50;
        config.catch_up_entries = 10;
    };
    let cluster = Cluster::start(3, small).await;
    let leader = cluster.leader().await;
    for number in 0..180 {
        leader.put(key(number), vec![7; 64].into()).await.unwrap();
    }
    let before = cluster.settled().await;
    let cluster = cluster.restart(small).await;
    // The read returns once the new leader has applied its first entry.
    cluster.leader().await.read().await.unwrap();
    let after = cluster.settled().await;
    for (before, after) in before.iter().zip(&after) {
        assert_eq!((before.hash, before.keys, before.versions), (after.hash, after.keys, 180));
        assert!(after.applied > before.applied);
    }
    assert!(cluster.servers.iter().all(|server| server.node.status().snapshot_index > 0));
    assert!(get(cluster.leader().await, "key-179").await.unwrap().is_some());
}

#[tokio::test]
async fn the_database_gets_all_writes_when_the_log_fails() {
    let faulty = FaultDisk::new(1);
    // Without a tick, nothing else commits the database.
    let no_ticks = |config: &mut NodeConfig| config.tick = Duration::from_secs(3600);
    let servers = start_on(&[Path::new("/data")], no_ticks, |_| Arc::new(faulty.clone()));
    let Server { node } = &servers[0];
    node.wait_for(|status| status.role == Role::Leader).await;
    let index = servers[0].put("a".into(), "x".into()).await.unwrap().index;
    assert_eq!(node.machine().store().saved_index().unwrap().0, 0);
    faulty.fail_at(faulty.operations(), ErrorKind::Other);
    assert!(matches!(servers[0].put("b".into(), "x".into()).await, Err(ProposeError::Stopped)));
    assert!(matches!(*node.ended().await.unwrap(), NodeError::Wal(_)));
    assert_eq!(node.machine().store().saved_index().unwrap().0, index);
}

/// If the leader's disk fails, the leader must acknowledge only writes that the others have on
/// disk. It must also return the error.
#[tokio::test]
async fn a_disk_error_ends_the_member() {
    for kind in [ErrorKind::StorageFull, ErrorKind::Other] {
        let faulty = FaultDisk::new(1);
        let dirs: Vec<_> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
        let paths = [Path::new("/data"), dirs[1].path(), dirs[2].path()];
        let quiet = |config: &mut NodeConfig| config.request_timeout = Duration::from_secs(20);
        let servers = start_on(&paths, quiet, |id| match id {
            1 => Arc::new(faulty.clone()),
            _ => os_disk(id),
        });
        let cluster = Cluster { servers, dirs };
        lead_first(&cluster.servers).await;
        let leader = &cluster.servers[0];
        leader.put("before".into(), "x".into()).await.unwrap();
        // The database has nothing to write after this commit, so the fault hits the log.
        leader.node.machine().store().commit().unwrap();

        faulty.fail_at(faulty.operations(), kind);
        let asked: Vec<_> = (0..20)
            .map(|number| {
                let leader = leader.clone();
                tokio::spawn(async move { leader.put(key(number), "after".into()).await })
            })
            .collect();
        let why = timeout(Duration::from_secs(10), leader.node.ended())
            .await
            .expect("the member ends within 10 s");
        let why = why.expect("it ended with an error");
        assert!(matches!(*why, NodeError::Wal(_)), "{why}");
        let text = std::error::Error::source(&*why).expect("the error has a source").to_string();
        assert!(text.contains("/data/member/wal"), "{text}");
        for (number, asked) in asked.into_iter().enumerate() {
            // The others may have committed the write without the leader's disk.
            match asked.await.unwrap() {
                Err(ProposeError::Stopped) => {}
                Ok(_) => {
                    let others = get(&cluster.servers[1], &format!("key-{number}")).await.unwrap();
                    assert!(others.is_some(), "{number} was acknowledged");
                }
                other => panic!("{other:?}"),
            }
        }
        // The member answers no requests any more, and the others go on.
        let put = leader.put("late".into(), "x".into()).await;
        assert!(matches!(put, Err(ProposeError::Stopped)));
        assert_eq!(get(leader, "before").await, Err(ReadError::Stopped));
        let others = Cluster { servers: cluster.servers[1..].to_vec(), dirs: Vec::new() };
        let leader = others.leader().await;
        leader.put("on".into(), "y".into()).await.unwrap();
        assert!(get(leader, "before").await.unwrap().is_some());
        assert!(get(leader, "late").await.unwrap().is_none());
    }
}

#[tokio::test]
async fn refuses_the_data_of_another_member() {
    let cluster = Cluster::start(1, |_| {}).await;
    let Cluster { mut servers, dirs } = cluster;
    servers.remove(0).node.stop().await;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = NodeConfig::new(MemberId(7), CLUSTER, dirs[0].path());
    let error = Server::start(config, listener, Arc::new(OsDisk::new())).unwrap_err();
    assert!(matches!(error, NodeError::OtherMember { member: 1, cluster: 0xc1, .. }), "{error}");
    assert!(error.to_string().contains("has the data of member 1 of cluster c1"), "{error}");
}

#[tokio::test]
async fn a_single_member_leads_and_commits() {
    let cluster = Cluster::start(1, |_| {}).await;
    let server = &cluster.servers[0];
    for version in 1..3 {
        server.put("a".into(), "x".into()).await.unwrap();
        assert_eq!(get(server, "a").await.unwrap().unwrap().version, version);
    }
    server.delete("a".into()).await.unwrap();
    assert_eq!(get(server, "a").await.unwrap(), None);
    // Dropping the member also ends its thread.
    let Cluster { servers, dirs } = cluster;
    let ended = servers[0].clone();
    drop(servers);
    ended.node.stop().await;
    assert!(ended.node.ended().await.is_none());
    drop(dirs);
}

/// The member always has work, but it must still handle ticks and stop on request.
#[tokio::test]
async fn handles_ticks_and_stops_under_load() {
    let quick = |config: &mut NodeConfig| config.tick = Duration::from_millis(5);
    let cluster = Cluster::start(1, quick).await;
    let server = &cluster.servers[0];
    let load: Vec<_> =
        (0..64)
            .map(|proposer| {
                let server = server.clone();
                server.node.handle().clone().spawn(async move {
                    while server.put(key(proposer), "x".into()).await.is_ok() {}
                })
            })
            .collect();
    let begun = server.node.ticks();
    until(|| (server.node.ticks() > begun + 20).then_some(())).await;
    timeout(Duration::from_secs(10), server.node.stop())
        .await
        .expect("the member ends within 10 s");
    for proposer in load {
        proposer.await.unwrap();
    }
}
