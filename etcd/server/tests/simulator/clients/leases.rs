//! Grants a lease, attaches keys, and renews it, often at the last moment. Then revokes it, or lets it expire.

use super::keys::{any_key, put};
use crate::cluster::Client;
use crate::judge::refusal::is_common;
use crate::machine::counts::count;
use crate::machine::scheduler::now;
use crate::machine::{ms, one_in, one_of, up_to};
use crate::promise::ensure;
use crate::reach::Seen;
use raftwire_etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    StatusResponse,
};
use raftwire_mvcc::messages::{PutRequest, Request, Response};
use std::time::Duration;
use tokio::time::sleep;
use tonic::{Code, Status};

pub(super) async fn round(client: &mut Client) -> Result<(), Status> {
    let (cluster, (id, ttl)) = (client.cluster, grant(client).await?);
    cluster.common_lease.set(id);
    let leased = |key| Request::Put(PutRequest { lease: id, ..put(cluster, key) });
    let Response::Put(attached) = client.send(leased(format!("lease/{id}").into())).await? else {
        unreachable!("a put gets the response of a put")
    };
    client.send(leased(any_key(cluster))).await?;
    let is_careless = one_in(2);
    while !cluster.is_ending.get() && !one_in(if is_careless { 5 } else { 15 }) {
        let asked = now();
        let Ok(promised) = renew(client, id, ttl).await else {
            sleep(ms(100)).await;
            continue;
        };
        if promised == 0 {
            cluster.ledger().leases.saw_end(id, now());
            return check_keys_are_gone(client, id).await;
        }
        let is_whole = promised.unsigned_abs() == ttl.as_secs();
        ensure!(
            LeaseLives,
            is_whole,
            "lease {id} was granted for {ttl:?}, but is renewed for {promised} s"
        );
        cluster.ledger().leases.promise(id, asked, promised);
        count(Seen::Renewal);
        sleep(if is_careless { ttl - ms(100) + up_to(ms(200)) } else { up_to(ttl / 2) }).await;
    }
    let request = LeaseTimeToLiveRequest { id, keys: true };
    let state: LeaseTimeToLiveResponse = client.call("Lease/LeaseTimeToLive", &request).await?;
    let is_same = state.ttl == -1 || state.granted_ttl.unsigned_abs() == ttl.as_secs();
    ensure!(LeaseLives, is_same, "lease {id} was granted for {ttl:?}, but a member says {state:?}");
    // As in etcd, a leader that was just replaced does not know what its successor has written.
    let knows_key = state.header.unwrap().raft_term >= attached.header.unwrap().raft_term;
    if knows_key && !state.keys.contains(&format!("lease/{id}").into()) {
        cluster.ledger().leases.saw_end(id, now());
    }
    if one_in(2) {
        revoke(client, id).await?;
    }
    Ok(())
}

/// Renews a lease that was granted for `ttl`. Returns the seconds that the answer promises.
///
/// It fails if a replaced leader does not know a lease of its successor, because that says nothing about the lease.
///
/// A leader of etcd asks no quorum: it renews its leases for as long as it believes that it leads. So if the member that stands in
/// for etcd waits for its quorum, this function gives the answer of etcd.
pub(crate) async fn renew(client: &mut Client, id: i64, ttl: Duration) -> Result<i64, Status> {
    let (cluster, host) = (client.cluster, client.connect().await?.host);
    let mut at_host = Client { host: Some(host), ..client.clone() };
    let request = LeaseKeepAliveRequest { id };
    let renewed = at_host.call::<LeaseKeepAliveResponse>("Lease/LeaseKeepAlive", &request);
    let as_etcd = async {
        sleep(ms(50)).await;
        let status: StatusResponse =
            Client::at(cluster, host).call("Maintenance/Status", &()).await.ok()?;
        let leads = status.header?.member_id == status.leader;
        let leases = &cluster.ledger().leases;
        let has_lease = leases.is_promised(id) && leases.is_known_in(id, status.raft_term);
        (leads && has_lease).then_some(ttl.as_secs().cast_signed())
    };
    let answer = tokio::select! {
        biased;
        renewed = renewed => renewed.and_then(|it| {
            let is_known = cluster.ledger().leases.is_known_in(id, it.header.unwrap().raft_term);
            let is_stale = it.ttl == 0 && !is_known;
            if is_stale { Err(Status::unavailable("the lease is from a later term")) } else { Ok(it.ttl) }
        }),
        Some(ttl) = as_etcd, if cluster.plan.etcd_host == Some(host) => {
            count(Seen::RenewalWithoutQuorum);
            Ok(ttl)
        }
    };
    client.connection = at_host.connection;
    answer
}

pub(super) async fn revoke(client: &mut Client, id: i64) -> Result<(), Status> {
    client.cluster.ledger().leases.begin_revoking(id);
    let _: LeaseRevokeResponse =
        client.call("Lease/LeaseRevoke", &LeaseRevokeRequest { id }).await?;
    client.cluster.ledger().leases.saw_end(id, now());
    check_keys_are_gone(client, id).await
}

/// Returns `None` unless a new lease can be renewed and revoked.
pub(crate) async fn try_out(client: &mut Client) -> Option<()> {
    super::maintenance::disarm(client).await.ok()?;
    let (id, _) = grant(client).await.ok()?;
    let renewed: LeaseKeepAliveResponse =
        client.call("Lease/LeaseKeepAlive", &LeaseKeepAliveRequest { id }).await.ok()?;
    client.command("Lease/LeaseRevoke", &LeaseRevokeRequest { id }).await.ok()?;
    (renewed.ttl > 0).then_some(())
}

/// Returns the id and the time to live of a new lease.
pub(crate) async fn grant(client: &mut Client) -> Result<(i64, Duration), Status> {
    let request = LeaseGrantRequest {
        id: if one_in(2) { 0 } else { client.cluster.unique() },
        ttl: one_of(&[1, 2, 3, 5]),
    };
    let (asked, granted) = (now(), client.call("Lease/LeaseGrant", &request).await);
    // A new id can fail a precondition only if it exists already.
    let is_twice = |it: &Status| it.code() == Code::FailedPrecondition && !is_common(it);
    ensure!(
        Once,
        !granted.as_ref().is_err_and(is_twice),
        "the grant of a new lease gets {granted:?}"
    );
    let LeaseGrantResponse { header, id, ttl, .. } = granted?;
    client.cluster.ledger().leases.granted_in(id, header.unwrap().raft_term);
    client.cluster.ledger().leases.promise(id, asked, ttl);
    Ok((id, Duration::from_secs(ttl.unsigned_abs())))
}

async fn check_keys_are_gone(client: &mut Client, id: i64) -> Result<(), Status> {
    let revision = client.revision().await?;
    client.cluster.ledger().check_at(revision, move |history| {
        let pairs = history.pairs(revision, b"\0", b"\0");
        ensure!(
            LeaseEnds,
            pairs.iter().all(|pair| pair.lease != id),
            "lease {id} has ended, and still has a key"
        );
    });
    Ok(())
}
