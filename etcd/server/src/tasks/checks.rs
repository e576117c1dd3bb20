//! etcd's three checks of hashes, which an operator turns on: at the start, periodic, and after compactions.
//!
//! The last two raise the alarm CORRUPT, which stops the whole cluster. The log has etcd's texts. Unlike
//! etcd, no check blames a member that has the data of the majority, if the hashes of a majority can be compared.

use super::tally::{Tally, answered, comparable, has_keys};
use crate::config::values::upkeep::gates::Gate;
use crate::error::Error;
use crate::member::{Member, alarms, leadership};
use crate::messages::AlarmType;
use crate::peer::{CurrentPeers, PeerHash};
use raftwire::MemberId;
use raftwire_mvcc::HashKv;
use thiserror::Error;
use tokio::time::sleep;
use tracing::{error, info, warn};

/// How often the periodic check asks for hashes, if members are at different compactions.
const ATTEMPTS_MAX: u32 = 3;

/// Why the member must not serve clients.
#[derive(Debug, Error)]
pub(crate) enum InitialCheckError {
    #[error("{0} failed to fetch hash ({1})")]
    Hash(MemberId, Error),
    #[error(
        "{0} found data inconsistency with peers. Compare the members with `etcdctl endpoint hashkv`. If \
        this one differs, remove it from the cluster, and add a new one with an empty data directory"
    )]
    Differs(MemberId),
}

/// Compares the data of this member with that of the others, if the feature gate `InitialCorruptCheck` is on. Call it
/// before clients are served.
pub(crate) async fn check_initially(
    member: &Member,
    others: &CurrentPeers,
) -> Result<(), InitialCheckError> {
    let id = member.id;
    // A member that knows of its damage serves no data, and the others may need its vote.
    if !member.config.upkeep.gates.is_on(Gate::InitialCorruptCheck) || member.check_sound().is_err()
    {
        return Ok(());
    }
    info!("local-member-id" = %id, "starting initial corruption check");
    // A new member has nothing to compare, and the only member has nobody to compare with.
    if member.store().revision() > 1 && member.cluster().members().len() > 1 {
        let own = loop {
            match member.hash_kv(0).await {
                // The member catches up meanwhile.
                Err(Error::Replaced) => {}
                hashed => break hashed.map_err(|error| InitialCheckError::Hash(id, error))?,
            }
        };
        let hashes = others.peers().hashes(own.hash_revision, member.timeout).await;
        warn_of_missing(&hashes);
        for (peer, other) in answered(&hashes).filter(|(_, other)| other.hash != own.hash) {
            let is_comparable = other.compact_revision == own.compact_revision;
            let what = if is_comparable { "hash" } else { "compact revision" };
            warn_of(peer, own, other, &format!("found different {what} values from remote peer"));
        }
        let tally = Tally::of_hashes(member, own, &hashes);
        let differs = tally.outvotes(id) || !tally.has_majority && !tally.suspects.is_empty();
        if differs && has_keys(member, own.hash_revision).await != Some(false) {
            return Err(InitialCheckError::Differs(id));
        }
    }
    info!("local-member-id" = %id, "initial corruption checking passed; no corruption");
    Ok(())
}

/// Compares the current hashes of all members regularly, while this member leads.
pub(super) async fn run_periodic(member: &Member, others: &CurrentPeers) {
    let period = member.config.upkeep.corrupt_check_time;
    if period.is_zero() {
        return;
    }
    info!("local-member-id" = %member.id, interval = ?period, "enabled corruption checking");
    let mut tick = sleep(period);
    loop {
        tick.await;
        tick = sleep(period);
        if leadership::leads(member)
            && let Err(error) = check_current(member, others).await
        {
            warn!(%error, "failed to check hash KV");
        }
    }
}

/// Returns the hash of this member and those of the others.
///
/// Asks again if the hashes differ, no majority agrees, and only some members have applied a compaction.
/// Hashes from different compactions cannot be compared, so the check could otherwise blame a healthy member.
async fn current_hashes(
    member: &Member,
    others: &CurrentPeers,
) -> Result<(HashKv, Vec<PeerHash>), Error> {
    let mut attempts = 1;
    loop {
        let own = member.hash_kv(0).await?;
        let hashes = others.peers().hashes(own.hash_revision, member.timeout).await;
        let tally = Tally::of_hashes(member, own, &hashes);
        let is_unsettled = !tally.has_majority && !tally.suspects.is_empty();
        let lacks_votes = comparable(own, &hashes).count() < answered(&hashes).count();
        if !(is_unsettled && lacks_votes) || attempts == ATTEMPTS_MAX {
            return Ok((own, hashes));
        }
        attempts += 1;
        sleep(member.node.config().election_timeout()).await;
    }
}

async fn check_current(member: &Member, others: &CurrentPeers) -> Result<(), Error> {
    let (own, hashes) = current_hashes(member, others).await?;
    warn_of_missing(&hashes);
    // After the read, this member has applied all entries that the others had when they answered.
    member.read().await?;
    let (store, mut culprit) = (member.store(), None);
    for (peer, other) in answered(&hashes) {
        let problem = if other.revision > store.revision() {
            "revision from follower must be less than or equal to leader's"
        } else if other.compact_revision > store.compact_revision().max(0) {
            "compact revision from follower must be less than or equal to leader's"
        } else if other.compact_revision == own.compact_revision
            && other.hash != own.hash
            && has_keys(member, own.hash_revision).await != Some(false)
        {
            "same compact revision then hashes must match"
        } else {
            continue;
        };
        warn_of(peer, own, other, problem);
        culprit.get_or_insert(peer);
    }
    let is_outvoted = Tally::of_hashes(member, own, &hashes).outvotes(member.id);
    if let Some(culprit) = culprit {
        raise(member, if is_outvoted { member.id } else { culprit }).await;
    }
    let checked = answered(&hashes).count();
    info!("number-of-peers-checked" = checked, "finished peer corruption check");
    Ok(())
}

/// Compares the hashes of the last compactions regularly, while this member leads.
pub(super) async fn run_for_compactions(member: &Member, others: &CurrentPeers) {
    let config = &member.config.upkeep;
    if !config.gates.is_on(Gate::CompactHashCheck) {
        return;
    }
    // All members have the same hash for this compaction.
    let mut confirmed = 0;
    loop {
        sleep(config.compact_hash_check_time).await;
        member.await_unlocked().await;
        if !leadership::leads(member) {
            continue;
        }
        info!("local-member-id" = %member.id, "starting compact hash check");
        let (mut revisions, mut checked) = (member.store().hashed_compactions(), 0);
        revisions.retain(|revision| *revision > confirmed);
        for revision in revisions.into_iter().rev() {
            checked += 1;
            match check_compaction(member, others, revision).await {
                Some(true) => confirmed = revision,
                Some(false) => {}
                None => continue,
            }
            break;
        }
        info!("number-of-hashes-checked" = checked, "finished compaction hash check");
    }
}

/// Returns whether all members have the same hash for a compaction, or `None` if that is unknown.
async fn check_compaction(member: &Member, others: &CurrentPeers, revision: i64) -> Option<bool> {
    let own = member.hash_kv(revision).await.ok()?;
    let hashes = others.peers().hashes(revision, member.timeout).await;
    warn_of_missing(&hashes);
    let (tally, checked) =
        (Tally::of_hashes(member, own, &hashes), comparable(own, &hashes).count());
    if tally.suspects.is_empty() && checked < hashes.len() {
        warn!(
            "number-of-peers-checked" = checked,
            "number-of-peers" = hashes.len(),
            revision,
            "skipped revision in compaction hash check; was not able to check all peers"
        );
        return None;
    }
    if tally.suspects.is_empty() {
        info!(
            "number-of-peers-checked" = checked,
            revision, "successfully checked hash on whole cluster"
        );
        return Some(true);
    }
    error!(
        "leader-id" = %member.id,
        "leader-revision" = revision,
        "leader-compact-revision" = own.compact_revision,
        "leader-hash" = own.hash,
        "peer-ids" = tally.names(),
        "quorum-exist" = tally.has_majority,
        "Detected compaction hash mismatch"
    );
    // The id 0 stands for the whole cluster.
    for id in if tally.has_majority { tally.suspects } else { vec![MemberId(0)] } {
        raise(member, id).await;
    }
    Some(false)
}

async fn raise(member: &Member, id: MemberId) {
    if let Err(error) = alarms::raise(member, id, AlarmType::Corrupt).await {
        warn!(%error, "failed to raise the alarm CORRUPT; the next check tries again");
    }
}

fn warn_of_missing(hashes: &[PeerHash]) {
    for (peer, hash) in hashes {
        if let Err(why) = hash {
            warn!("remote-peer-id" = %peer, "{why}");
        }
    }
}

fn warn_of(peer: MemberId, own: HashKv, other: HashKv, problem: &str) {
    warn!(
        "local-member-revision" = own.hash_revision,
        "local-member-compact-revision" = own.compact_revision,
        "local-member-hash" = own.hash,
        "remote-peer-id" = %peer,
        "remote-peer-revision" = other.revision,
        "remote-peer-compact-revision" = other.compact_revision,
        "remote-peer-hash" = other.hash,
        "{problem}"
    );
}
