//! The times of leases. Only the leader knows them, so all functions fail on other members.
//!
//! `docs/design.md` states what a renewal promises. These rules keep the promise across a change of leader:
//!
//! - A renewal at the new leader keeps the [added time](extension), because the client may renew at the old leader
//!   afterwards. A leader of etcd removes the added time.
//! - A renewal removes the lease's checkpoint, even without the gate `LeaseCheckpoint`. Otherwise the next leader
//!   would undo the renewal.
//! - A former leader drops the expirations and checkpoints that are not in its log yet, because the new leader has
//!   other times for the leases.
//!
//! A renewal does not wait for unrelated entries. The leader [tracks the grants and revocations in its
//! log](super::unapplied), so it knows of a revocation before it has applied it. The member also keeps reading a
//! stream of renewals while one answer waits, so each renewal counts from its arrival.
//!
//! The end of a lease takes one commit, as in etcd. `tasks/expiry.rs` says when the leader makes a read first.

use super::handle::Member;
use super::leadership::{ask_quorum, is_trusted, led};
use super::propose::decide;
use super::unapplied::Forecast;
use crate::error::Error;
use crate::messages::{
    LeaseCheckpoint, LeaseCheckpointRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use crate::state::Operation;
use raftwire_consensus::NodeConfig;
use raftwire_mvcc::Error as StoreError;
use raftwire_mvcc::messages::ResponseHeader;
use std::pin::pin;
use std::time::Duration;
use tokio::time::timeout;

/// Stands for the time to live of a lease that the leader has neither renewed nor revoked.
pub(crate) const ASK_AGAIN: i64 = -1;

/// How many checkpoints an entry of the log may have, as in etcd.
pub(crate) const CHECKPOINTS_MAX: usize = 1000;

/// The time between two checkpoints, as in etcd. A lease with a shorter time to live gets none.
pub(crate) const CHECKPOINT_PERIOD: Duration = Duration::from_secs(300);

/// Returns how much time a new leader adds to each lease, so that none ends before the old leader has promised.
///
/// A leader of etcd renews for up to two election timeouts after it has last heard a quorum. The voters have waited
/// for one of them, and etcd adds the other one. But both sides count whole ticks, so two further ticks are needed.
pub(crate) fn extension(config: &NodeConfig) -> Duration {
    config.election_timeout().saturating_add(config.tick.saturating_mul(2))
}

/// Returns whether the log of `term` has a grant or a revocation of one of these leases that is not applied yet.
pub(crate) fn have_unapplied(member: &Member, term: u64, ids: &[i64]) -> bool {
    let unapplied = &member.node.machine().unapplied;
    ids.iter().any(|id| unapplied.forecast(term, *id) != Forecast::Unchanged)
}

/// Renews leases. Returns the time to live of each.
///
/// An unknown lease gets 0. An expired one gets [`ASK_AGAIN`], because it lives on if another member
/// leads before it is revoked. So does a lease whose grant is not applied yet.
///
/// A leader that was paused or cut off may have been replaced without knowing it. So it answers at once only while it
/// [trusts its quorum](is_trusted), and otherwise waits for one.
/// The next leader adds an [extension] to each lease. So a late answer of the old leader promises no more time than the lease has.
pub(crate) async fn renew(member: &Member, ids: &[i64]) -> Result<Vec<i64>, Error> {
    // The leases in a damaged file may be wrong. `NotLeader` makes the caller ask a healthy leader.
    member.check_trusted().map_err(|_| Error::NotLeader)?;
    let node = &member.node;
    let term = node.with_status(led).ok_or(Error::NotLeader)?;
    if have_unapplied(member, term, ids) {
        // A committed entry is usually applied within a moment. A long wait would delay all later leases of the stream.
        let _ = timeout(node.config().tick, node.read_locally()).await;
    }
    let mut ttls = renew_in_memory(member, term, ids)?;
    if !is_trusted(member, term) {
        ttls = renew_during(member, term, ids, ask_quorum(member, term)).await?;
    }
    let is_long = |ttl: &i64| ttl.unsigned_abs() > CHECKPOINT_PERIOD.as_secs();
    if (*member.is_checkpointing.borrow() && ttls.iter().any(is_long))
        || !member.store().checkpointed_leases(ids).is_empty()
    {
        // The future of a proposal is large, and few renewals need it.
        ttls =
            Box::pin(renew_during(member, term, ids, undo_checkpoints(member, term, ids))).await?;
    }
    member.store().counts().renewed.add(ttls.iter().filter(|ttl| **ttl > 0).count() as u64);
    Ok(ttls)
}

/// Keeps leases alive while their answer has to wait: renews them at each tick, and once more when the wait ends.
///
/// The last renewal is needed because the client counts the time to live from the moment of the answer.
pub(super) async fn renew_during(
    member: &Member,
    term: u64,
    ids: &[i64],
    wait: impl Future<Output = Result<(), Error>>,
) -> Result<Vec<i64>, Error> {
    let (mut wait, tick) = (pin!(wait), member.node.config().tick);
    loop {
        let has_ended = timeout(tick, &mut wait).await.ok().transpose()?.is_some();
        let ttls = renew_in_memory(member, term, ids)?;
        if has_ended {
            return Ok(ttls);
        }
    }
}

/// Resets the time to live of leases. Returns the answers that [`renew`] may send while the leader trusts its quorum.
///
/// A lease whose revocation is in the log but may still fail is renewed, as in etcd.
pub(crate) fn renew_in_memory(member: &Member, term: u64, ids: &[i64]) -> Result<Vec<i64>, Error> {
    let node = &member.node;
    let is_certain =
        |index| index <= node.with_status(|it| it.commit) && !member.state().may_refuse();
    let renew = |&id: &i64| {
        let forecast = node.machine().unapplied.forecast(term, id);
        match (member.store().renew_lease(term, id, || node.machine().now()), forecast) {
            (Err(StoreError::NotPrimary), _) => Err(Error::NotLeader),
            (_, Forecast::Revoked(index)) if is_certain(index) => Ok(0),
            (Ok(ttl), _) => Ok(ttl),
            (Err(StoreError::LeaseNotFound), Forecast::Unchanged) => Ok(0),
            (Err(StoreError::LeaseNotFound | StoreError::LeaseExpired), _) => Ok(ASK_AGAIN),
            (Err(error), _) => Err(error.into()),
        }
    };
    ids.iter().map(renew).collect()
}

/// Keeps the next leader from giving renewed leases only the time that they had before.
async fn undo_checkpoints(member: &Member, term: u64, ids: &[i64]) -> Result<(), Error> {
    // Checkpoints that are on their way through the log may have times from before the renewal.
    let mut is_checkpointing = member.is_checkpointing.subscribe();
    if *is_checkpointing.borrow_and_update() {
        // The sender lives as long as the member, so there is no error.
        let _ = member.in_time(is_checkpointing.changed()).await?;
    }
    remove_checkpoints(member, term, &member.store().checkpointed_leases(ids)).await
}

/// Writes to the log how long leases live after the next election.
pub(crate) async fn checkpoint(
    member: &Member,
    term: u64,
    checkpoints: Vec<LeaseCheckpoint>,
) -> Result<(), Error> {
    if checkpoints.is_empty() {
        return Ok(());
    }
    let request = LeaseCheckpointRequest { checkpoints };
    decide(member, term, member.root().as_ref(), Operation::LeaseCheckpoint(request)).await
}

/// Gives leases their full time after the next election.
pub(crate) async fn remove_checkpoints(
    member: &Member,
    term: u64,
    ids: &[i64],
) -> Result<(), Error> {
    for ids in ids.chunks(CHECKPOINTS_MAX) {
        let full = ids.iter().map(|&id| LeaseCheckpoint { id, remaining_ttl: 0 });
        checkpoint(member, term, full.collect()).await?;
    }
    Ok(())
}

/// Returns the seconds that a lease was granted and the time that is left, or `None` for an unknown lease.
///
/// It fails for the times of another term, which lack the renewals at the leaders in between.
pub(crate) fn time(member: &Member, term: u64, id: i64) -> Result<Option<(i64, Duration)>, Error> {
    match member.store().lease_time(term, id, || member.node.machine().now()) {
        Ok(time) => Ok(Some(time)),
        Err(StoreError::LeaseNotFound) => Ok(None),
        Err(_) => Err(Error::NotLeader),
    }
}

/// Returns the state of a lease, or `None` for an unknown lease. It needs a quorum only when [`renew`] does.
pub(crate) async fn time_to_live(
    member: &Member,
    request: LeaseTimeToLiveRequest,
) -> Result<Option<LeaseTimeToLiveResponse>, Error> {
    let (node, id) = (&member.node, request.id);
    let term = node.with_status(led).ok_or(Error::NotLeader)?;
    if !is_trusted(member, term) {
        ask_quorum(member, term).await?;
    }
    // A follower may have answered a write that this member has not applied yet.
    if request.keys || have_unapplied(member, term, &[id]) {
        node.read_locally().await?;
    }
    let mut keys = Vec::new();
    if request.keys {
        let lease = member.wait_for_store(move |store| store.lease(id, true, Duration::ZERO));
        keys = lease.await?.map(|it| it.keys).unwrap_or_default();
    }
    // Read the remaining time last, because reading the keys may be slow.
    // This call fails if a new leader has not applied all earlier entries yet.
    let Some((granted_ttl, remaining)) = time(member, term, id)? else { return Ok(None) };
    let ttl = remaining.as_secs().try_into().unwrap_or(i64::MAX);
    // A follower of etcd fills in the header, and panics if there is none.
    let header = Some(ResponseHeader::default());
    Ok(Some(LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys }))
}
