//! Takes a lock, or wins an election. While its lease lives, the winner must have the oldest key of the queue.

use super::allow;
use super::leases::grant;
use crate::cluster::Client;
use crate::judge::ledger::QUEUES;
use crate::judge::refusal::Refusal;
use crate::machine::counts::count;
use crate::machine::one_in;
use crate::machine::scheduler::now;
use crate::promise::ensure;
use crate::reach::Seen;
use bytes::Bytes;
use prost::Message;
use raftwire_etcd::messages::{
    CampaignRequest, CampaignResponse, LeaderRequest, LeaderResponse, LockRequest, LockResponse,
    ProclaimRequest, ResignRequest, UnlockRequest,
};
use raftwire_mvcc::KeyValue;
use tonic::Status;

pub(super) async fn round(client: &mut Client) -> Result<(), Status> {
    let (lease, _) = allow(grant(client).await, |error| Refusal::NoSpace.is(error))?;
    let result = if one_in(2) { lock(client, lease).await } else { campaign(client, lease).await };
    allow(result, |error| match Refusal::of(error) {
        // A client's key disappears only when its lease ends. The ledger checks that the lease has not ended early.
        Some(Refusal::LeaseNotFound | Refusal::NotQueued) => {
            client.cluster.ledger().leases.saw_end(lease, now());
            true
        }
        refusal => refusal == Some(Refusal::NoSpace),
    })
}

async fn lock(client: &mut Client, lease: i64) -> Result<(), Status> {
    let asked_at = client.cluster.ledger().seen;
    let LockResponse { key, .. } =
        client.call("v3lockpb.Lock/Lock", &LockRequest { name: QUEUES.into(), lease }).await?;
    hold(client, lease, asked_at).await?;
    let unlocked = client.command("v3lockpb.Lock/Unlock", &UnlockRequest { key }).await;
    unlocked.inspect(|()| count(Seen::Unlock))
}

async fn campaign(client: &mut Client, lease: i64) -> Result<(), Status> {
    let (name, asked_at) = (Bytes::from(QUEUES), client.cluster.ledger().seen);
    let campaign = CampaignRequest { name: name.clone(), lease, value: "first".into() };
    let CampaignResponse { leader, .. } =
        client.call("v3electionpb.Election/Campaign", &campaign).await?;
    hold(client, lease, asked_at).await?;
    let proclaim = ProclaimRequest { leader: leader.clone(), value: "second".into() };
    client.command("v3electionpb.Election/Proclaim", &proclaim).await?;
    let told: LeaderResponse =
        client.call("v3electionpb.Election/Leader", &LeaderRequest { name }).await?;
    match KeyValue::decode(told.kv).unwrap() {
        pair if pair.lease == lease => ensure!(Lock, pair.value == "second", "{pair:?} is old"),
        _ => client.cluster.ledger().leases.saw_end(lease, now()),
    }
    client.command("v3electionpb.Election/Resign", &ResignRequest { leader }).await?;
    let late = client.command("v3electionpb.Election/Proclaim", &proclaim).await;
    ensure!(Lock, late.is_err(), "a leader proclaims after it has resigned");
    late.or_else(|error| if Refusal::NotQueued.is(&error) { Ok(()) } else { Err(error) })?;
    count(Seen::Resignation);
    Ok(())
}

/// Checks that the client really owns the lock. `asked_at` is a store revision from before the lock request.
async fn hold(client: &mut Client, lease: i64, asked_at: i64) -> Result<(), Status> {
    let (begin, end) = (format!("{QUEUES}/"), format!("{QUEUES}0"));
    let found = client.read(&begin, &end).await?;
    let revision = found.header.unwrap().revision;
    client.cluster.ledger().check_at(revision, move |history| {
        let holder = |at| {
            let queue = history.pairs(at, begin.as_bytes(), end.as_bytes());
            queue.into_iter().min_by_key(|it| it.create_revision)
        };
        ensure!(
            Lock,
            (asked_at..=revision).rev().filter_map(holder).any(|it| it.lease == lease),
            "lease {lease} got a lock, but never had the oldest key"
        );
    });
    let mut queue: Vec<_> = found.kvs.into_iter().map(|it| KeyValue::decode(it).unwrap()).collect();
    queue.sort_by_key(|pair| pair.create_revision);
    match queue.iter().position(|pair| pair.lease == lease) {
        Some(position) => {
            ensure!(Lock, position == 0, "lease {lease} got a lock, but the queue is {queue:?}")
        }
        None => client.cluster.ledger().leases.saw_end(lease, now()),
    }
    client.cluster.pause(3).await;
    if one_in(10) { Err(Status::unavailable("the client vanishes with its lock")) } else { Ok(()) }
}
