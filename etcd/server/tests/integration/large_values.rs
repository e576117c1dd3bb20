//! Large values must not use up the memory of a member.
//!
//! Each member has its own receive pool. The tests write much more than its budget.

use raftwire::MemberId;
use raftwire::buf::{Pool, PoolConfig};
use raftwire_consensus::{MemberChange, NodeConfig};
use raftwire_memberkit::{Cluster, Local, memory_bytes};

/// The size of a value. It is smaller in debug builds, which compute checksums slowly.
const VALUE_BYTES: usize = if cfg!(debug_assertions) { 100_000 } else { 1_000_000 };
/// The budget of a receive pool. A snapshot is larger, because its state does not pass through the
/// pool.
const BUDGET_BYTES: usize = 60 * VALUE_BYTES;
/// How many bytes of entries a member keeps for slow followers.
const CATCH_UP_BYTES: usize = 10 * VALUE_BYTES;
/// The memory limit for the members of both cases together.
const RESIDENT_KIB_MAX: usize = 1 << 20;

fn pool() -> Pool {
    let mut settings = PoolConfig::default();
    settings.budget_bytes = BUDGET_BYTES;
    Pool::new(settings)
}

fn start() -> Cluster<Local> {
    let configure = |config: &mut NodeConfig| {
        (config.pool, config.catch_up_bytes) = (pool(), CATCH_UP_BYTES as u64)
    };
    let cluster = Cluster::local(3, configure).start_all();
    cluster.leader();
    cluster
}

/// Puts values through all members in turn, and waits for each commit.
fn put(cluster: &Cluster<Local>, keys: usize, count: usize) {
    let value = "7".repeat(VALUE_BYTES);
    for (number, id) in (0..count).zip(cluster.running().into_iter().cycle()) {
        cluster.put(id, &format!("key-{}", number % keys), &value);
    }
}

/// Waits until all members have the same state, and checks their memory.
fn check(cluster: &Cluster<Local>, keys: u64) {
    assert_eq!(cluster.assert_equal().keys, keys);
    for Local { config, .. } in &cluster.members {
        // The member keeps no data in receive blocks.
        let pinned = config.pool.stats().pinned_bytes;
        assert!(pinned <= 1 << 20, "member {}: {pinned} bytes are pinned", config.id);
    }
    if cfg!(target_os = "linux") {
        let peak_kib = memory_bytes(std::process::id(), "VmHWM") >> 10;
        assert!(peak_kib <= RESIDENT_KIB_MAX, "{peak_kib} KiB were resident");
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

fn commits_more_than_fits_into_memory() {
    let count = std::env::var("RAFTWIRE_LARGE_PUTS").map_or(200, |count| count.parse().unwrap());
    let cluster = start();
    put(&cluster, 20, count);
    check(&cluster, 20);
}

/// The state is larger than the log in memory, so a new member needs a snapshot. With values of 1 MB it
/// is also larger than the transport's queue to a peer.
fn members_catch_up_by_snapshots() {
    let mut cluster = start();
    put(&cluster, 80, 80);
    // A follower is down until the leader has dropped the entries that it needs.
    let follower = cluster.follower();
    cluster.stop_member(follower);
    put(&cluster, 80, 25);
    cluster.start_member(follower);
    put(&cluster, 80, 10);
    check(&cluster, 80);
    // A new learner has no data.
    let (id, urls) = cluster.add();
    cluster.try_change(cluster.leader(), &MemberChange::AddLearner { id, urls }).unwrap();
    cluster[4].config.pool = pool();
    cluster.join_member(4, &[1, 2, 3]);
    put(&cluster, 80, 10);
    check(&cluster, 80);
    // The leader changes several times.
    for id in [1, 2, 3, 1] {
        cluster[cluster.leader()].node().transfer_leader(MemberId(id));
        put(&cluster, 80, 10);
    }
    check(&cluster, 80);
}
