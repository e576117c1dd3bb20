//! Takes a lock, or wins an election. While its lease lives, the winner must have the oldest key of the queue.

use super::leases::grant;
use crate::cluster::Client;
use crate::judge::ledger::QUEUES;
use crate::machine::one_in;
use crate::machine::scheduler::now;
use crate::timeline::count;
use bytes::Bytes;
use prost::Message;
use raftwire_etcd::messages::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse, LockRequest, LockResponse,
    ProclaimRequest, ResignRequest, UnlockRequest,
};
use raftwire_mvcc::KeyValue;
use tonic::Status;

pub(super) async fn round(client: &mut Client) -> Result<(), Status> {
    let (name, (lease, _)) = (Bytes::from(QUEUES), grant(client).await?);
    let asked_at = client.cluster.ledger().seen;
    if one_in(2) {
        let LockResponse { key, .. } =
            client.call("v3lockpb.Lock/Lock", &LockRequest { name, lease }).await?;
        hold(client, lease, asked_at).await?;
        return client.command("v3lockpb.Lock/Unlock", &UnlockRequest { key }).await;
    }
    let campaign = CampaignRequest { name: name.clone(), lease, value: "first".into() };
    let CampaignResponse { leader, .. } =
        client.call("v3electionpb.Election/Campaign", &campaign).await?;
    hold(client, lease, asked_at).await?;
    let proclaim = ProclaimRequest { leader: leader.clone(), value: "second".into() };
    client.command("v3electionpb.Election/Proclaim", &proclaim).await?;
    let told: LeaderResponse =
        client.call("v3electionpb.Election/Leader", &LeaderRequest { name }).await?;
    match KeyValue::decode(told.kv).unwrap() {
        pair if pair.lease == lease => assert_eq!(pair.value, "second"),
        _ => client.cluster.ledger().leases.saw_end(lease, now()),
    }
    client.command("v3electionpb.Election/Resign", &ResignRequest { leader }).await?;
    let late = client.command("v3electionpb.Election/Proclaim", &proclaim).await;
    assert!(late.is_err(), "a leader proclaims after it has resigned");
    Ok(())
}

/// Checks that the client really owns the lock. `asked_at` is a store revision from before the lock request.
async fn hold(client: &mut Client, lease: i64, asked_at: i64) -> Result<(), Status> {
    let (begin, end) = (format!("{QUEUES}/"), format!("{QUEUES}0"));
    let found = client.read(&begin, &end).await?;
    let revision = found.header.unwrap().revision;
    client.cluster.ledger().check_at(revision, move |history| {
        let holder = |at| {
            history
                .pairs(at, begin.as_bytes(), end.as_bytes())
                .into_iter()
                .min_by_key(|it| it.create_revision)
        };
        assert!(
            (asked_at..=revision).rev().filter_map(holder).any(|it| it.lease == lease),
            "lease {lease} got a lock, but never had the oldest key"
        );
    });
    let mut queue: Vec<_> = found.kvs.into_iter().map(|it| KeyValue::decode(it).unwrap()).collect();
    queue.sort_by_key(|pair| pair.create_revision);
    match queue.iter().position(|pair| pair.lease == lease) {
        Some(position) => assert_eq!(position, 0, "two clients hold a lock: {queue:?}"),
        None => client.cluster.ledger().leases.saw_end(lease, now()),
    }
    count("locks");
    client.cluster.pause(3).await;
    if one_in(10) { Err(Status::cancelled("the client vanishes with its lock")) } else { Ok(()) }
}
