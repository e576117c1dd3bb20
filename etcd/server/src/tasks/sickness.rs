//! Checks the disk, and hands the leadership over if the member can no longer apply entries.
//!
//! A leader that is only slow stays, as in etcd, because its successor would give all leases their full time again.

use crate::member::Member;
use crate::member::health::{Limits, Measurements, Sickness};
use crate::peer::{CurrentPeers, Reason};
use std::time::Duration;
use tracing::{info, warn};

/// The time between two checks of a healthy disk.
const CALM_PERIOD: Duration = Duration::from_secs(1);
/// The time between two checks after a slow disk operation.
const ALERT_PERIOD: Duration = Duration::from_millis(100);
/// The time between two checks of a disk that is known to be slow or hung.
const SICK_PERIOD: Duration = Duration::from_millis(300);

/// After this time, the leader no longer expects its database to recover.
const DEAD_TIME: Duration = Duration::from_secs(30);

pub(super) async fn run(member: &Member, others: &CurrentPeers) {
    let (node, health) = (&member.node, &member.health);
    let limits = Limits::new(node.config().election_timeout(), member.timeout);
    let mut commit_before = 0;
    loop {
        let (waits, syncs) = (health.disk.waits(), health.disk.syncs().unwrap_or_default());
        let signs =
            Measurements { waits, since_tick: node.since_tick(), is_log_slow: syncs.is_slow() };
        let before = member.sickness();
        health.advance(|it| it.after_check(signs, limits));
        let condition = health.condition();
        if condition.sickness != before {
            log_change(member);
        }
        let (applied, commit) = node.with_status(|it| (it.applied, it.commit));
        let is_stuck = applied < std::mem::replace(&mut commit_before, commit);
        // A shorter hang may only be a slow commit. After the request timeout, calls fail.
        if is_stuck && condition.needs_restart && condition.sickness == Some(Sickness::HungDatabase)
        {
            let is_dead = waits.database >= DEAD_TIME;
            others.hand_over(if is_dead { Reason::DeadDisk } else { Reason::Hang }).await;
        }
        let period = match condition.sickness {
            Some(_) => SICK_PERIOD,
            None if waits.any >= ALERT_PERIOD => ALERT_PERIOD,
            None => CALM_PERIOD,
        };
        member.pause(period).await;
    }
}

fn log_change(member: &Member) {
    let Some(sickness) = member.sickness() else { return info!("this member is well again") };
    let disk = &member.health.disk;
    let (took, what) = match sickness {
        Sickness::SlowLog => (disk.syncs().unwrap_or_default().high_estimate(), "its log is slow"),
        Sickness::HungLog => (disk.waits().any, "its log hangs"),
        _ => (disk.waits().database, "its database hangs"),
    };
    warn!(cause = sickness.name(), ?took, "this member is sick: {what}. Check its disk");
}
