//! Large values must not use up the memory of a member.
//!
//! Each member has its own receive pool. The tests write much more than its budget.

use bytes::Bytes;
use raftwire::MemberId;
use raftwire::buf::{Pool, PoolConfig};
use raftwire_consensus::{Founder, MemberChange, NodeConfig, ProposeError, Role};
use raftwire_etcd::Server;
use raftwire_etcd::kv::Digest;
use raftwire_memberkit::servers::CLUSTER;
use raftwire_storage::disk::OsDisk;
use raftwire_testkit::port::ReservedPort;
use raftwire_testkit::until;
use std::collections::BTreeMap;
use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::timeout;

/// The size of a value. It is smaller in debug builds, which compute checksums slowly.
const VALUE_BYTES: usize = if cfg!(debug_assertions) { 100_000 } else { 1_000_000 };
/// The budget of a receive pool. A snapshot is larger, because its state does not pass through the
/// pool.
const BUDGET_BYTES: usize = 60 * VALUE_BYTES;
/// How many bytes of entries a member keeps for slow followers.
const CATCH_UP_BYTES: usize = 10 * VALUE_BYTES;
/// The memory limit for the members of both cases together.
#[cfg(target_os = "linux")]
const RESIDENT_KIB_MAX: usize = 1 << 20;

struct Cluster {
    servers: BTreeMap<u64, Server>,
    founders: Vec<Founder>,
    pools: Vec<Pool>,
    ports: [ReservedPort; 4],
    dir: TempDir,
}

impl Cluster {
    /// Starts three members, and reserves an address for a fourth.
    async fn start() -> Self {
        let mut settings = PoolConfig::default();
        settings.budget_bytes = BUDGET_BYTES;
        let ports = [(); 4].map(|()| ReservedPort::new());
        let founder = |(id, port): (u64, &ReservedPort)| Founder {
            id: MemberId(id),
            urls: vec![format!("http://{}", port.address()).parse().unwrap()],
            is_learner: false,
        };
        let mut cluster = Self {
            servers: BTreeMap::new(),
            founders: (1..=3).zip(&ports).map(founder).collect(),
            pools: (0..4).map(|_| Pool::new(settings)).collect(),
            ports,
            dir: tempfile::tempdir().unwrap(),
        };
        for id in 1..=3 {
            cluster.start_member(id);
        }
        cluster.leader().await;
        cluster
    }

    fn start_member(&mut self, id: u64) {
        let at = usize::try_from(id).unwrap() - 1;
        let dir = self.dir.path().join(id.to_string());
        let mut config = NodeConfig::new(MemberId(id), CLUSTER, dir);
        config.members.clone_from(&self.founders);
        config.join = id > 3;
        config.pool = self.pools[at].clone();
        config.catch_up_bytes = CATCH_UP_BYTES as u64;
        let listener = TcpListener::bind(self.ports[at].address()).unwrap();
        let server = Server::start(config, listener, Arc::new(OsDisk::new())).unwrap();
        self.servers.insert(id, server);
    }

    async fn leader(&self) -> &Server {
        let leads = |server: &&Server| {
            let status = server.node.status();
            let follows = |other: &Server| other.node.status().leader == Some(status.id);
            status.role == Role::Leader && self.servers.values().all(follows)
        };
        until(|| self.servers.values().find(leads)).await
    }

    /// Puts values through all members in turn, and waits for each commit.
    async fn put(&self, keys: usize, count: usize) {
        for number in 0..count {
            let key = Bytes::from(format!("key-{}", number % keys));
            let value = Bytes::from(vec![7; VALUE_BYTES]);
            let server = self.servers.values().nth(number % self.servers.len()).unwrap();
            let put = async {
                while let Err(error) = server.put(key.clone(), value.clone()).await {
                    let goes_on = matches!(error, ProposeError::Dropped | ProposeError::Timeout);
                    assert!(goes_on, "{error}");
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            };
            timeout(Duration::from_secs(30), put).await.expect("a put is committed within 30 s");
        }
    }

    /// Waits until all members have the same state, and checks their memory.
    async fn check(&self, keys: usize) {
        let settled = async {
            loop {
                let mut digests: Vec<Digest> = Vec::new();
                for server in self.servers.values() {
                    digests.push(server.node.machine().digest().unwrap());
                }
                if digests.iter().all(|digest| digest.applied == digests[0].applied) {
                    return digests;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let digests = timeout(Duration::from_secs(30), settled)
            .await
            .expect("all members catch up within 30 s");
        assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
        assert_eq!(digests[0].keys, keys as u64);
        for (id, pool) in (1..).zip(&self.pools) {
            // The member keeps no data in receive blocks.
            let pinned = pool.stats().pinned_bytes;
            assert!(pinned <= 1 << 20, "member {id}: {pinned} bytes are pinned");
        }
        #[cfg(target_os = "linux")]
        {
            let status = std::fs::read_to_string("/proc/self/status").unwrap();
            let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
            let peak_kib: usize = peak.trim().trim_end_matches(" kB").parse().unwrap();
            assert!(peak_kib <= RESIDENT_KIB_MAX, "{peak_kib} KiB were resident");
        }
    }
}

/// The limit on memory is for the whole process, so both cases share one without other tests.
#[test]
fn members_stay_within_their_memory() {
    raftwire_testkit::alone(|| {
        std::thread::scope(|scope| {
            scope.spawn(commits_more_than_fits_into_memory);
            scope.spawn(members_catch_up_by_snapshots);
        });
    });
}

#[tokio::main(flavor = "current_thread")]
async fn commits_more_than_fits_into_memory() {
    let count = std::env::var("RAFTWIRE_LARGE_PUTS").map_or(200, |count| count.parse().unwrap());
    let cluster = Cluster::start().await;
    cluster.put(20, count).await;
    cluster.check(20).await;
}

/// The state is larger than the log in memory, so followers need snapshots. With values of 1 MB it
/// is also larger than the transport's queue to a peer.
#[tokio::main(flavor = "current_thread")]
async fn members_catch_up_by_snapshots() {
    let mut cluster = Cluster::start().await;
    cluster.put(80, 80).await;
    // A follower is down until the leader has dropped the entries that it needs.
    let follower =
        cluster.servers.values().find(|server| server.node.status().role != Role::Leader);
    let follower = follower.unwrap().node.status().id.0;
    cluster.servers.remove(&follower).unwrap().node.stop().await;
    cluster.put(80, 25).await;
    cluster.start_member(follower);
    cluster.put(80, 10).await;
    cluster.check(80).await;
    // A new learner has no data.
    let urls = vec![format!("http://{}", cluster.ports[3].address()).parse().unwrap()];
    let learner = MemberChange::AddLearner { id: MemberId(4), urls };
    cluster.leader().await.node.change(learner).await.unwrap();
    cluster.start_member(4);
    cluster.put(80, 10).await;
    cluster.check(80).await;
    // The leader changes several times.
    for id in [1, 2, 3, 1] {
        cluster.leader().await.node.transfer_leader(MemberId(id));
        cluster.put(80, 10).await;
    }
    cluster.check(80).await;
}
