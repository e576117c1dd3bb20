//! Raises alarms, among them NOSPACE when the database reaches its quota.

use super::handle::Member;
use super::propose::propose;
use crate::error::Error;
use crate::messages::{AlarmAction, AlarmRequest, AlarmType};
use crate::state::{ALARM, Proposal};
use raftwire::MemberId;
use std::time::Duration;
use tokio::time::sleep;
use tracing::warn;

/// How often a member compares its database with the quota.
const QUOTA_PERIOD: Duration = Duration::from_millis(500);

/// The first page of each of the ten buckets does not count against the quota, because etcd needs no page for a small
/// bucket.
const BUCKETS_BYTES: u64 = 10 * 4096;

/// Raises an alarm about a member, on all members.
pub(crate) async fn raise(member: &Member, about: MemberId, kind: AlarmType) -> Result<(), Error> {
    let (action, alarm) = (AlarmAction::Activate.into(), kind.into());
    let request = AlarmRequest { action, member_id: about.0, alarm };
    propose(member, member.root().as_ref(), Proposal::control(ALARM, &request)).await.map(drop)
}

/// Refuses a request for which the database has no room, and raises NOSPACE.
pub(crate) async fn check_quota(member: &Member, cost: u64) -> Result<(), Error> {
    if member.store().has_room(cost, member.config.quota_bytes.saturating_add(BUCKETS_BYTES)) {
        return Ok(());
    }
    if !member.cluster().alarms.has(AlarmType::NoSpace) {
        let quota = member.config.quota_bytes;
        warn!("quota-size-bytes" = quota, "message exceeded backend quota; raising alarm");
        // If this fails, the next request tries again. The box keeps the future of each put small.
        let _ = Box::pin(raise(member, member.id, AlarmType::NoSpace)).await;
    }
    Err(Error::NoSpace)
}

/// Raises NOSPACE when the clients of other members have filled the database. It never returns.
pub(crate) async fn watch_quota(member: &Member) {
    let puts = || member.store().written_keys().put;
    loop {
        let before = puts();
        sleep(QUOTA_PERIOD).await;
        // Without new puts the alarm stays disarmed, as in etcd.
        if puts() != before {
            let _ = check_quota(member, 1).await;
        }
    }
}
