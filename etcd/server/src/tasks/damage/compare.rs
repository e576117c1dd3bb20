//! Compares the data of this member with that of the others.
//!
//! Running hashes cost nothing, so they are compared all the time. They cover the current keys and values.
//! etcd's hashes also cover the history, and members of etcd have them. But each takes a read of the whole
//! database.
//!
//! Only hashes of the same revision are compared. So it does not matter how far a member is behind, when it
//! compacts, or how it got its data.

use crate::member::Member;
use crate::peer::{CurrentPeers, HashAnswer};
use crate::tasks::tally::{Tally, comparable, has_keys};
use crate::world::Incident;
use raftwire::MemberId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tracing::error;

/// The time between two comparisons of the running hashes.
const PERIOD: Duration = Duration::from_secs(2);
/// The time between two comparisons of the whole databases, while the cluster has members of etcd.
const WHOLE_PERIOD: Duration = Duration::from_secs(3600);
/// The longest time before such a comparison is repeated because it had no result.
const WHOLE_RETRY_MAX: Duration = Duration::from_secs(300);
/// How long a member may take to read its whole database.
const WHOLE_TIME_MAX: Duration = Duration::from_secs(120);
/// A member of etcd answers no call while it hashes its database. With more data than this, its clients would notice that.
const ETCD_HASH_BYTES_MAX: u64 = 8 << 20;

/// Returns when the majority has outvoted this member twice in a row. Returns the revision that differs.
pub(super) async fn until_outvoted(member: &Member, others: &CurrentPeers) -> i64 {
    let tie = Notify::new();
    tokio::select! {
        revision = compare_running(member, others, &tie) => revision,
        revision = compare_whole(member, others, &tie) => revision,
    }
}

/// Notifies `tie` if members differ, and the members with running hashes are too few to decide.
async fn compare_running(member: &Member, others: &CurrentPeers, tie: &Notify) -> i64 {
    let mut findings = Findings::default();
    loop {
        member.pause(PERIOD).await;
        member.await_unlocked().await;
        let revision = member.store().revision();
        let Some(tally) = tally_running(member, others, revision).await else { continue };
        if !tally.has_majority && findings.is_new(&tally) {
            tie.notify_one();
        }
        if findings.add(member, revision, &tally) {
            return revision;
        }
    }
}

/// The running hash of another member, or how its revision differs from that of this member.
#[derive(PartialEq, Eq)]
enum Answer {
    Hash(u64),
    /// The other member has applied the same entries, but has a lower revision.
    Fewer,
    /// The other member has applied the same entries, but has a higher revision.
    More,
}

async fn tally_running(member: &Member, others: &CurrentPeers, revision: i64) -> Option<Tally> {
    let own = member.store().running_hash(revision)?;
    let mut answers = Vec::new();
    for (id, running) in others.peers().running_hashes(revision).await {
        let HashAnswer::Hash { hash, revision: current } = running else { continue };
        let is_ahead = || current > Some(member.store().revision());
        // After the read, this member has applied all entries that the other one had when it answered.
        if is_ahead() && member.read().await.is_ok() && is_ahead() {
            answers.push((id, Answer::More));
        } else {
            answers.push((id, hash.map_or(Answer::Fewer, Answer::Hash)));
        }
    }
    Some(Tally::new(member, Answer::Hash(own), answers))
}

/// Compares hashes of the whole databases. That is due if etcd wrote this member's file last, if other members run
/// etcd, or if the running hashes differ without a majority.
///
/// Hashing a large database blocks etcd. So that comparison waits until no member runs etcd, unless the running hashes differ.
async fn compare_whole(member: &Member, others: &CurrentPeers, tie: &Notify) -> i64 {
    let (mut findings, mut is_due) = (Findings::default(), !member.store().is_verified());
    let (mut retry, mut has_tie) = (PERIOD, false);
    loop {
        // During the pause, the others reach this revision.
        let revision = member.store().revision();
        sleep(PERIOD).await;
        let answers = others.peers().running_hashes(revision).await;
        member.await_unlocked().await;
        let has = |answer| answers.iter().any(|(_, other)| *other == answer);
        is_due |= has(HashAnswer::Lacking);
        // A member that does not answer may be one of etcd.
        let must_retry = !is_due && has(HashAnswer::Unknown);
        let may_pause_etcd = (has(HashAnswer::Lacking) || has(HashAnswer::Unknown))
            && member.store().file_size().1 > ETCD_HASH_BYTES_MAX;
        if is_due
            && (has_tie || !may_pause_etcd)
            && let Some((tally, is_complete)) = tally_whole(member, others, revision).await
        {
            if findings.add(member, revision, &tally) {
                return revision;
            }
            if tally.outvotes(member.id) {
                continue;
            }
            is_due = !tally.has_majority && !is_complete;
            has_tie &= is_due;
        }
        let pause = if is_due || must_retry { retry } else { WHOLE_PERIOD };
        retry = if pause == retry { (2 * retry).min(WHOLE_RETRY_MAX) } else { PERIOD };
        has_tie |= timeout(pause, tie.notified()).await.is_ok();
        is_due |= has_tie;
    }
}

/// Returns the tally, and whether it has the hashes of all members.
async fn tally_whole(
    member: &Member,
    others: &CurrentPeers,
    revision: i64,
) -> Option<(Tally, bool)> {
    let hashes = others.peers().hashes(revision, WHOLE_TIME_MAX).await;
    hashes.iter().find(|(_, hash)| hash.is_ok())?;
    let own = member.hash_kv(revision).await.ok()?;
    let tally = Tally::of_hashes(member, own, &hashes);
    if !tally.suspects.is_empty() && !has_keys(member, revision).await? {
        return None;
    }
    Some((tally, comparable(own, &hashes).count() == hashes.len()))
}

/// What the last comparisons of one kind have found.
#[derive(Default)]
struct Findings {
    was_outvoted: bool,
    /// The members that the log has named, each with whether a majority was against it.
    reported: BTreeSet<(MemberId, bool)>,
}

impl Findings {
    fn is_new(&self, tally: &Tally) -> bool {
        tally.suspects.iter().any(|id| !self.reported.contains(&(*id, tally.has_majority)))
    }

    /// Logs what is new. Returns whether this member is outvoted for the second time in a row.
    fn add(&mut self, member: &Member, revision: i64, tally: &Tally) -> bool {
        if tally.outvotes(member.id) {
            return std::mem::replace(&mut self.was_outvoted, true);
        }
        self.was_outvoted &= !tally.has_majority;
        for &id in &tally.suspects {
            if !self.reported.insert((id, tally.has_majority)) {
                continue;
            }
            if tally.has_majority {
                error!(
                    "the data of member {id} differs from the majority's at revision {revision}"
                );
            } else {
                error!(
                    "data inconsistency between this member and member {id} at revision {revision}. \
                    No majority says which is right, so both go on serving"
                );
                member.world.observe(Incident::Disputed);
            }
        }
        false
    }
}
