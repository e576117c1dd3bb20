//! Raises alarms, among them NOSPACE when the database reaches its quota.

use super::handle::Member;
use super::propose::decide;
use crate::error::Error;
use crate::messages::{AlarmAction, AlarmRequest, AlarmType};
use crate::state::{Proposal, tags};
use raftwire::MemberId;
use std::time::Duration;
use tracing::warn;

/// How often a member compares its database with the quota.
const QUOTA_PERIOD: Duration = Duration::from_secs(1);

/// The first page of each of the ten buckets does not count against the quota, because etcd needs no page for a small
/// bucket.
const BUCKETS_BYTES: u64 = 10 * 4096;

/// The file may grow this far past the quota without an alarm, because each commit needs some free pages.
const FREE_BYTES: u64 = 1 << 20;

/// Raises an alarm about a member, on all members.
///
/// Only the current leader gets the alarm. Before a later leader got it, an operator could have removed its cause.
pub(crate) async fn raise(member: &Member, about: MemberId, kind: AlarmType) -> Result<(), Error> {
    let (action, alarm) = (AlarmAction::Activate.into(), kind.into());
    let request = AlarmRequest { action, member_id: about.0, alarm };
    let term = member.node.with_status(|status| status.term);
    decide(member, term, member.root().as_ref(), Proposal::control(tags::ALARM, &request)).await
}

/// Refuses a request for which the database has no room, and raises NOSPACE.
pub(crate) async fn check_quota(member: &Member, cost: u64) -> Result<(), Error> {
    if member.store().has_room(cost, member.config.quota_bytes.saturating_add(BUCKETS_BYTES)) {
        return Ok(());
    }
    // The box keeps the future of each put small.
    Box::pin(raise_no_space(member)).await;
    Err(Error::NoSpace)
}

async fn raise_no_space(member: &Member) {
    if !member.cluster().alarms.has(AlarmType::NoSpace) {
        let (size, in_use) = member.store().file_size();
        warn!(
            "quota-size-bytes" = member.config.quota_bytes,
            "current-db-size-bytes" = size,
            "current-db-size-in-use-bytes" = in_use,
            "message exceeded backend quota; raising alarm"
        );
        // If this fails, the next request tries again.
        let _ = raise(member, member.id, AlarmType::NoSpace).await;
    }
}

/// Raises NOSPACE when the clients of other members have filled the database. It never returns.
///
/// It also does so when the file grows past the quota although the data fits. That happens if the gaps are too
/// small for new values. A large file that does not grow has room, and gets no alarm.
pub(crate) async fn watch_quota(member: &Member) {
    let (store, quota) = (member.store(), member.config.quota_bytes);
    store.set_quota(quota);
    let puts = || store.written_keys().put;
    let has_copy = || store.is_defragmenting() || !store.borrowers().is_empty();
    let (mut size_before, mut follows_copy) = (store.file_size().0, false);
    loop {
        let (puts_before, had_alarm) = (puts(), member.cluster().alarms.has(AlarmType::NoSpace));
        let (copies, had_copy, replacements) = (store.copies(), has_copy(), store.replacements());
        member.pause(QUOTA_PERIOD).await;
        member.await_unlocked().await;
        let size = store.file_size().0;
        // A copy may begin and end within one period. Its pages are free only after a later commit.
        let saw_copy = had_copy || has_copy() || store.copies() != copies;
        follows_copy |= saw_copy;
        // The deletions that make room may grow the file too. The store limits what a copy holds.
        // A file from the leader may be large already.
        let is_excused = had_alarm || follows_copy || store.replacements() != replacements;
        size_before = if is_excused { size } else { size_before.min(size) };
        // Without new puts the alarm stays disarmed, as in etcd.
        if puts() == puts_before {
            continue;
        }
        follows_copy = saw_copy;
        let is_past_quota = size > size_before.max(quota.saturating_add(FREE_BYTES));
        // A damaged file may keep its old versions. Its size must not stop the writes of the cluster.
        if member.check_sound().is_ok() && check_quota(member, 1).await.is_ok() && is_past_quota {
            raise_no_space(member).await;
        }
        size_before = size;
    }
}
