//! Mixed clusters with a network namespace for each member, with partitions and a delay of 20 ms.
//!
//! No acknowledged write may be lost, and no lease that is renewed through a follower. With the variable
//! `RAFTWIRE_PARTITIONS=full`, there are 10,000 leases, and more and longer partitions.

#![cfg(target_os = "linux")]

mod clients;
mod network;

use clients::Clients;
use futures_util::{StreamExt, stream};
use network::{Network, in_private_network};
use raftwire_etcd::messages::*;
use raftwire_memberkit::Program::{self, Etcd, Raftwire};
use raftwire_memberkit::{Cluster, ETCD_TIMING, until, wait};
use std::collections::BTreeMap;
use std::env;
use std::time::Duration;
use tokio::time::sleep;

const LEADER: u64 = 1;
/// The follower through which the leases are renewed.
const FOLLOWER: u64 = 2;
const THIRD: u64 = 3;

/// The senders and receivers between which packets are lost.
type Partition = (&'static str, &'static [(u64, u64)]);

const PARTITIONS: [Partition; 6] = [
    ("the leader cannot reach the follower", &[(LEADER, FOLLOWER)]),
    (
        "the leader is alone",
        &[(LEADER, FOLLOWER), (LEADER, THIRD), (FOLLOWER, LEADER), (THIRD, LEADER)],
    ),
    ("the follower cannot reach the leader", &[(FOLLOWER, LEADER)]),
    ("the leader receives nothing", &[(FOLLOWER, LEADER), (THIRD, LEADER)]),
    ("the leader sends nothing", &[(LEADER, FOLLOWER), (LEADER, THIRD)]),
    (
        "the follower is alone",
        &[(FOLLOWER, LEADER), (FOLLOWER, THIRD), (LEADER, FOLLOWER), (THIRD, FOLLOWER)],
    ),
];

struct Plan {
    leases: i64,
    ttl: i64,
    /// The time between two renewals of a lease.
    period: Duration,
    partitions: &'static [Partition],
    /// How long each partition lasts.
    length: Duration,
    /// By how many seconds the leases must outlive one that nobody renews.
    outlive: i64,
}

impl Plan {
    fn from_variable() -> Self {
        let (leases, ttl, period, partitions, length, outlive) =
            match env::var("RAFTWIRE_PARTITIONS") {
                // These partitions outlast all timeouts of connections and requests.
                Ok(form) if form == "full" => (10_000, 45, 10, &PARTITIONS[..], 12, 45),
                Ok(form) => {
                    panic!("RAFTWIRE_PARTITIONS is {form:?}: set it to \"full\", or unset it")
                }
                Err(_) => (100, 40, 1, &PARTITIONS[..2], 2, 3),
            };
        let [period, length] = [period, length].map(Duration::from_secs);
        Self { leases, ttl, period, partitions, length, outlive }
    }
}

fn grant(cluster: &Cluster, ids: &[i64], ttl: i64) {
    let client = &cluster[LEADER].client();
    let grant = |&id: &i64| async move { (id, client.grant(id, ttl).await) };
    let answers: Vec<_> = wait(stream::iter(ids).map(grant).buffer_unordered(500).collect());
    for (id, _) in answers.into_iter().filter(|(_, answer)| answer.is_err()) {
        cluster[LEADER].change("Lease/LeaseGrant", LeaseGrantRequest { id, ttl });
    }
}

fn leases(cluster: &Cluster, member: u64) -> Vec<i64> {
    let LeaseLeasesResponse { leases, .. } =
        cluster[member].ask("Lease/LeaseLeases", &LeaseLeasesRequest {});
    leases.into_iter().map(|lease| lease.id).collect()
}

/// Returns the keys of a member, with the revisions that created them.
fn keys(cluster: &Cluster, member: u64) -> BTreeMap<String, i64> {
    let pairs = cluster[member].pairs();
    pairs.into_iter().map(|(key, pair)| (key, pair.create_revision)).collect()
}

fn run(programs: [Program; 3]) {
    let (plan, network) = (Plan::from_variable(), Network::new(3));
    let cluster = Cluster::founders((0..3).map(|at| network.site(at)), &ETCD_TIMING).run(programs);
    cluster.lead(LEADER);
    let (ids, mut clients) = (Vec::from_iter(1..=plan.leases), Clients::default());
    // etcd renews the leases of a stream one after the other, so it needs many streams.
    let is_ours = cluster[FOLLOWER].program() == Some(Raftwire);
    for ids in ids.chunks(2500) {
        grant(&cluster, ids, plan.ttl);
        let streams = ids.chunks(if is_ours { ids.len() } else { 10 });
        clients.renew(&cluster[FOLLOWER], streams, plan.period);
    }
    cluster.members.iter().for_each(|member| clients.write(member));
    clients.await_progress();

    for (name, cuts) in plan.partitions {
        cluster.lead(LEADER);
        network.cut(cuts);
        wait(async { sleep(plan.length).await });
        network.cut(&[]);
        let healed = clients.await_progress();
        eprintln!("{programs:?}, {name}: all clients have succeeded {healed:.1?} after the end");
    }

    // A new leader gives each lease its full time. So only a lease without renewals shows that the renewals work.
    cluster.lead(LEADER);
    let unrenewed = plan.leases + 1;
    grant(&cluster, &[unrenewed], plan.ttl);
    if is_ours {
        clients.await_progress();
        let failed = clients.seen().failed_streams;
        network.hang_renewals();
        let replaced = clients.await_progress();
        eprintln!(
            "{programs:?}, connections hang: all clients have succeeded after {replaced:.1?}"
        );
        let failed = clients.seen().failed_streams - failed;
        assert_eq!(failed, 0, "a renewal has timed out");
    }
    let left = |id| {
        let request = LeaseTimeToLiveRequest { id, keys: false };
        cluster[LEADER].ask::<LeaseTimeToLiveResponse>("Lease/LeaseTimeToLive", &request).ttl
    };
    until("the renewed leases outlive the other one", || {
        wait(async { sleep(plan.period / 4).await });
        if left(unrenewed) >= plan.ttl - plan.outlive {
            return None;
        }
        clients.await_progress();
        let other = left(unrenewed);
        ids.iter().step_by(ids.len() / 5).all(|&id| left(id) > other).then_some(())
    });
    for member in [LEADER, FOLLOWER, THIRD] {
        let alive = leases(&cluster, member).into_iter().filter(|id| *id != unrenewed).count();
        assert_eq!(alive, ids.len(), "the leases of member {member}");
    }
    clients.stop();

    let seen = clients.seen();
    assert_eq!(seen.lost_leases, 0);
    for member in [LEADER, FOLLOWER, THIRD] {
        let keys = keys(&cluster, member);
        let lost: Vec<_> = seen.keys.iter().filter(|(key, at)| keys.get(key) != Some(at)).collect();
        assert!(lost.is_empty(), "member {member} has lost {lost:?}");
    }
    eprintln!("{programs:?}: all members have {} keys and {} leases", seen.keys.len(), ids.len());
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs, and network namespaces"]
fn etcd_renews_at_our_leader() {
    in_private_network(|| run([Raftwire, Etcd("3.7"), Etcd("3.7")]));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs, and network namespaces"]
fn we_renew_at_a_leader_of_etcd() {
    in_private_network(|| run([Etcd("3.7"), Raftwire, Raftwire]));
}

#[test]
#[ignore = "needs RAFTWIRE_PEERS, etcd's own programs, and network namespaces"]
fn we_renew_at_our_leader() {
    in_private_network(|| run([Raftwire, Raftwire, Etcd("3.7")]));
}
