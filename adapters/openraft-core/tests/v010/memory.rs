//! A host leaves the allocator of its process alone, and a log does not use up the pool.

use super::payloads::{Store, start};
use openraft::BasicNode;
use raftwire::buf::{Pool, PoolConfig};
use raftwire_openraft_010::{
    ClusterId, GroupId, Host, HostConfig, Payload, raise_glibc_thresholds,
};
use std::collections::BTreeMap;
use std::time::Duration;

/// glibc raises its thresholds when a block of this size is freed.
const LARGE: u64 = 128 << 10;

#[tokio::test]
async fn a_large_block_is_freed_only_on_request() {
    let freed = |it: allocation_counter::AllocationInfo| it.bytes_total - it.bytes_current as u64;
    let mut host = None;
    let start = || host = Some(Host::listen(1, ClusterId(7), "127.0.0.1:0").unwrap());
    assert!(freed(allocation_counter::measure(start)) < LARGE);
    assert!(freed(allocation_counter::measure(raise_glibc_thresholds)) > LARGE);
    host.unwrap().stop().await;
}

#[tokio::test]
async fn a_log_in_memory_may_outgrow_the_pool() {
    let mut pool = PoolConfig::default();
    pool.budget_bytes = 4 << 20;
    let hosts = [0, 1].map(|id| {
        let settings = HostConfig::new(&id, ClusterId(7)).transport(|it| it.pool = Pool::new(pool));
        Host::bind(settings, "127.0.0.1:0").unwrap()
    });
    let (store, patience) = (Store::default(), Some(Duration::from_secs(60)));
    let leader = start(0, hosts[0].network(GroupId(0)), Store::default()).await;
    let follower = start(1, hosts[1].network(GroupId(0)), store.clone()).await;
    let members = (0..).zip(hosts.iter().map(|host| BasicNode::new(host.url())));
    leader.initialize(BTreeMap::from_iter(members)).await.unwrap();
    // A new leader takes writes once a quorum has answered it.
    leader.wait(patience).metrics(|it| it.last_quorum_acked.is_some(), "a quorum").await.unwrap();
    let (value, mut index) = ("v".repeat(100_000), 0);
    for _ in 0..100 {
        let written = leader.client_write(Payload(value.clone().into())).await;
        index = written.unwrap().log_id.index;
    }
    follower.wait(patience).applied_index_at_least(Some(index), "the entry").await.unwrap();
    assert!(store.0.lock().unwrap().pairs["color"] == value);
}
