//! The times of leases. Only the leader knows them, so all functions fail on other members.

use super::handle::Member;
use super::leadership::{confirm_term, led, led_term};
use super::propose::propose;
use crate::error::Error;
use crate::messages::{
    LeaseCheckpoint, LeaseCheckpointRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::state::Operation;
use raftwire_mvcc::Error as StoreError;
use raftwire_mvcc::messages::ResponseHeader;
use std::time::Duration;

/// Stands for the time to live of a lease that the leader has neither renewed nor revoked.
pub(crate) const ASK_AGAIN: i64 = -1;

/// How many checkpoints an entry of the log may have, as in etcd.
pub(crate) const CHECKPOINTS_MAX: usize = 1000;

/// Renews leases. Returns the time to live of each.
///
/// An unknown lease gets 0. An expired one gets [`ASK_AGAIN`], because it lives on if another member
/// leads before it is revoked.
///
/// A leader that was paused or cut off does not know that it was replaced. So it answers only if a
/// quorum has confirmed it within the last tick. No election is that fast.
pub(crate) async fn renew(member: &Member, ids: &[i64]) -> Result<Vec<i64>, Error> {
    let ttls = renew_confirmed(member, ids).await?;
    // Otherwise the next leader would give a lease only the time that it had before the renewal.
    let checkpointed = member.store().checkpointed_leases(ids);
    if !checkpointed.is_empty() {
        // The future of a proposal is large, and few renewals need it.
        Box::pin(remove_checkpoints(member, &checkpointed)).await?;
    }
    Ok(ttls)
}

async fn renew_confirmed(member: &Member, ids: &[i64]) -> Result<Vec<i64>, Error> {
    let (node, store) = (&member.server.node, member.store());
    let term = node.with_status(led).ok_or(Error::NotLeader)?;
    let asked = node.machine().now();
    let must_confirm = store.must_confirm_leases(term, asked).map_err(|_| Error::NotLeader)?;
    // The leases must not expire while the quorum is asked.
    let ttls = renew_in_memory(member, ids, asked)?;
    // A follower may have applied the grant of an unknown lease before this member.
    if !must_confirm && !ttls.contains(&0) {
        return Ok(ttls);
    }
    confirm_term(member, term).await?;
    // Without `check_quorum`, a follower votes for another member at any time.
    let config = node.config();
    let valid_for = if config.check_quorum { config.tick } else { Duration::ZERO };
    store.confirm_leases(term, asked, valid_for);
    renew_in_memory(member, ids, node.machine().now())
}

fn renew_in_memory(member: &Member, ids: &[i64], now: Duration) -> Result<Vec<i64>, Error> {
    let renew = |id: &i64| match member.store().renew_lease(*id, now) {
        Err(StoreError::NotPrimary) => Err(Error::NotLeader),
        Err(StoreError::LeaseExpired) => Ok(ASK_AGAIN),
        Err(StoreError::LeaseNotFound) => Ok(0),
        renewed => Ok(renewed?),
    };
    ids.iter().map(renew).collect()
}

/// Writes to the log how long leases live after the next election.
pub(crate) async fn checkpoint(
    member: &Member,
    checkpoints: Vec<LeaseCheckpoint>,
) -> Result<(), Error> {
    if checkpoints.is_empty() {
        return Ok(());
    }
    let request = LeaseCheckpointRequest { checkpoints };
    propose(member, member.root().as_ref(), Operation::LeaseCheckpoint(request)).await.map(drop)
}

/// Gives leases their full time after the next election.
pub(crate) async fn remove_checkpoints(member: &Member, ids: &[i64]) -> Result<(), Error> {
    for ids in ids.chunks(CHECKPOINTS_MAX) {
        let full = ids.iter().map(|&id| LeaseCheckpoint { id, remaining_ttl: 0 });
        checkpoint(member, full.collect()).await?;
    }
    Ok(())
}

/// Returns the state of a lease, or `None` for an unknown lease.
pub(crate) async fn time_to_live(
    member: &Member,
    request: LeaseTimeToLiveRequest,
) -> Result<Option<LeaseTimeToLiveResponse>, Error> {
    let term = led_term(member).await?;
    confirm_term(member, term).await?;
    // The times of an earlier term lack the renewals at the leaders in between.
    if member.store().lease_term() != Some(term) {
        return Err(Error::NotLeader);
    }
    let (now, id) = (member.server.node.machine().now(), request.id);
    let Some(lease) = member.store().lease(id, request.keys, now) else { return Ok(None) };
    let remaining = lease.remaining.ok_or(Error::NotLeader)?;
    let ttl = remaining.as_secs().try_into().unwrap_or(i64::MAX);
    let (granted_ttl, keys) = (lease.granted_ttl, lease.keys);
    // A follower of etcd fills in the header, and panics if there is none.
    let header = Some(ResponseHeader::default());
    Ok(Some(LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }))
}
