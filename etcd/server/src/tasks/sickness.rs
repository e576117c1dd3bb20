//! Moves the leadership and the clients to other members while the disk is slow or hangs.
//!
//! | the disk | the member |
//! |---|---|
//! | syncs the log slowly | hands over to a voter that syncs [several times](SPEEDUP_MIN) as fast |
//! | hangs, but entries are still applied | hands over to a voter whose log is fast |
//! | hangs, and so does the member | also fails its readiness. It sends its clients away if others can serve them |
//!
//! Each step needs an answer from the other members. If all disks are sick, the clients are better off waiting.

use crate::member::health::{Condition, SLOW_SYNC, Sickness, Waits};
use crate::member::{Member, leadership};
use crate::peer::{Others, Report};
use crate::world::Incident;
use raftwire::MemberId;
use std::time::Duration;
use tokio::time::Instant;
use tracing::{info, warn};

/// The time between two checks of a healthy disk.
const CALM_PERIOD: Duration = Duration::from_secs(1);
/// The time between two checks after a slow disk operation.
const ALERT_PERIOD: Duration = Duration::from_millis(100);
/// The time between two checks of a disk that is known to be slow or hung.
const SICK_PERIOD: Duration = Duration::from_millis(300);

/// The shortest wait that the member treats as a hang. The usual limit is two election timeouts.
const HANG_TIME_MIN: Duration = Duration::from_secs(2);
/// A member with a hung disk is stuck once a committed entry stays unapplied for this long.
const STUCK_TIME: Duration = Duration::from_millis(500);
/// How many times as fast a successor must sync as a slow leader.
const SPEEDUP_MIN: u32 = 4;

/// The first pause between two leadership transfers of a member that can still serve.
///
/// The pause doubles each time, because a new leader gives all leases their full time again.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// The longest pause between two leadership transfers.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// The minimum time that the database must hang before the leader skips its pause between transfers.
const LONG_HANG_MIN: Duration = Duration::from_secs(30);

pub(super) async fn run(member: &Member, others: &Others) {
    let (mut examiner, mut handovers) = (Examiner::default(), Handovers::default());
    loop {
        let waits = member.health.disk.waits();
        let mut condition = examiner.examine(member, waits);
        let is_due = handovers.is_due(Instant::now()) || waits.database >= handovers.long_hang();
        let wants_successor = (is_due || condition.is_unready())
            && leadership::leads(member)
            && matches!(condition.sickness, Some(Sickness::SlowLog | Sickness::HungDatabase));
        let mut healthier = Vec::new();
        if condition.is_stuck || wants_successor {
            let (reports, quorum) = others.reports_of_voters().await;
            // The disk may have recovered meanwhile.
            condition = examiner.examine(member, member.health.disk.waits());
            condition.sends_clients_away =
                condition.is_stuck && others_serve(member, condition, &reports, quorum);
            healthier = healthier_voters(member, condition, is_due, reports);
        }
        publish(member, condition);
        if wants_successor && !healthier.is_empty() && leadership::leads(member) {
            member.world.observe(Incident::SteppedAside);
            let begin = Instant::now();
            leadership::hand_over_to(member, healthier).await;
            // A leader that is not ready retries failed transfers often. A failed retry during the pause must not double the pause.
            if handovers.is_due(begin) || !leadership::leads(member) {
                handovers.add(begin);
            }
        }
        let is_slowing = member.health.disk.syncs().is_some_and(|it| it.is_slowing());
        let period = match condition.sickness {
            Some(_) => SICK_PERIOD,
            None if is_slowing || waits.any >= ALERT_PERIOD => ALERT_PERIOD,
            None => CALM_PERIOD,
        };
        member.pause(period).await;
    }
}

/// What the earlier checks have seen.
#[derive(Default)]
struct Examiner {
    /// Whether the last check saw an operation hang. One check is no proof, because the whole process may have been paused.
    saw_hang: bool,
    /// The applied index, and since when the next entry is known to wait.
    waiting: Option<(u64, Instant)>,
}

impl Examiner {
    fn examine(&mut self, member: &Member, waits: Waits) -> Condition {
        let node = &member.server.node;
        let hang_time = node.config().election_timeout().saturating_mul(2).max(HANG_TIME_MIN);
        let (commit, applied) = node.with_status(|status| (status.commit, status.applied));
        self.waiting.take_if(|(index, _)| *index != applied);
        let is_stuck = commit > applied
            && self.waiting.get_or_insert_with(|| (applied, Instant::now())).1.elapsed()
                >= STUCK_TIME;
        let sees_hang = waits.any >= hang_time;
        let hangs = std::mem::replace(&mut self.saw_hang, sees_hang) && sees_hang;
        let needs_restart = hangs && waits.database >= member.timeout.max(hang_time);
        let (sickness, is_stuck) = if hangs && node.since_tick() >= hang_time {
            (Some(Sickness::HungLog), true)
        } else if hangs && waits.database >= hang_time {
            (Some(Sickness::HungDatabase), is_stuck)
        } else {
            let is_slow = member.health.disk.syncs().is_some_and(|it| it.is_slow());
            (is_slow.then_some(Sickness::SlowLog), false)
        };
        Condition { sickness, is_stuck, needs_restart, sends_clients_away: false }
    }
}

/// Returns whether other voters can serve the clients of this member.
fn others_serve(
    member: &Member,
    condition: Condition,
    reports: &[(MemberId, Report)],
    quorum: usize,
) -> bool {
    // An etcd member does not report whether its disk hangs. So send clients to etcd only once their
    // calls time out here.
    let counts_etcd = member.health.disk.waits().any >= member.timeout;
    let serves = |it: Report| if counts_etcd { it.may_be_well() } else { it.well().is_some() };
    // While only the database hangs, this member is still part of the quorum.
    let needed = if condition.sickness == Some(Sickness::HungLog) { quorum } else { 1 };
    reports.iter().filter(|(_, report)| serves(*report)).count() >= needed
}

/// Returns the voters that are clearly healthier than this member, the fastest first.
///
/// `is_due` says that the pause after the last handover has ended.
fn healthier_voters(
    member: &Member,
    condition: Condition,
    is_due: bool,
    mut reports: Vec<(MemberId, Report)>,
) -> Vec<MemberId> {
    let own = member.health.disk.syncs().and_then(|it| it.slow_estimate());
    let sync_time = |report: &Report| {
        report.well().filter(|it| !it.has_stalled)?.sync_us.map(Duration::from_micros)
    };
    reports.retain(|(_, report)| match condition.sickness {
        None => false,
        Some(Sickness::SlowLog) => {
            sync_time(report).zip(own).is_some_and(|(other, own)| other <= own / SPEEDUP_MIN)
        }
        // An etcd member does not report its health. Choose it only if this member is not ready.
        Some(_) if condition.is_unready() && is_due => report.may_be_well(),
        Some(_) if *report == Report::Lacking => condition.needs_restart,
        // A voter with a slow database looks healthy between two commits. So skip voters whose disk has stalled recently.
        Some(_) if condition.is_unready() => report.well().is_some_and(|it| !it.has_stalled),
        Some(_) => sync_time(report).is_some_and(|time| time < SLOW_SYNC),
    });
    reports.sort_by_key(|(_, it)| (it.well().is_none(), sync_time(it).unwrap_or(Duration::MAX)));
    reports.into_iter().map(|(id, _)| id).collect()
}

fn publish(member: &Member, new: Condition) {
    let old = member.health.condition();
    member.health.set(new);
    if old.sickness == new.sickness {
        return;
    }
    let Some(sickness) = new.sickness else { return info!("this member is well again") };
    let disk = &member.health.disk;
    let (took, what) = match sickness {
        Sickness::SlowLog => (disk.syncs().unwrap_or_default().high_estimate(), "its log is slow"),
        Sickness::HungLog => (disk.waits().any, "its log hangs"),
        _ => (disk.waits().database, "its database hangs"),
    };
    warn!(cause = sickness.name(), ?took, "this member is sick: {what}. Check its disk");
}

/// Limits the rate of leadership transfers, in case the disks are slow in turn.
#[derive(Default)]
struct Handovers {
    /// When this member last handed over, and the pause after that.
    last: Option<(Instant, Duration)>,
}

impl Handovers {
    fn is_due(&self, now: Instant) -> bool {
        self.last.is_none_or(|(at, pause)| now - at >= pause)
    }

    /// Returns how long the database must hang before the leader skips its pause between transfers.
    ///
    /// The leader must not wait for the whole pause, because its disk may never recover.
    /// This limit grows with the pause. Otherwise members with very slow databases would change the leader every 30 s.
    fn long_hang(&self) -> Duration {
        self.last.map_or(LONG_HANG_MIN, |(_, pause)| LONG_HANG_MIN.max(pause / 4))
    }

    fn add(&mut self, now: Instant) {
        let recent = self.last.filter(|(at, _)| now - *at < 2 * PAUSE_MAX);
        self.last = Some((now, recent.map_or(PAUSE_MIN, |(_, pause)| (2 * pause).min(PAUSE_MAX))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_pause_needs_a_longer_hang_to_end() {
        let mut handovers = Handovers::default();
        let seconds = [(); 11].map(|()| {
            handovers.add(Instant::now());
            handovers.long_hang().as_secs()
        });
        assert_eq!(seconds, [30, 30, 30, 30, 40, 80, 160, 320, 640, 900, 900]);
    }

    #[test]
    fn the_pause_doubles_up_to_an_hour_and_ends_after_two_calm_hours() {
        let (mut handovers, begin) = (Handovers::default(), Instant::now());
        let seconds = (0..13_000).chain(20_000..20_020).filter(|second| {
            let now = begin + Duration::from_secs(*second);
            handovers.is_due(now).then(|| handovers.add(now)).is_some()
        });
        let expected =
            [0, 10, 30, 70, 150, 310, 630, 1270, 2550, 5110, 8710, 12_310, 20_000, 20_010];
        assert_eq!(seconds.collect::<Vec<_>>(), expected);
    }
}
