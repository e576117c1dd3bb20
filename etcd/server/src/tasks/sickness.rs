//! Checks the disk, and hands the leadership over while the disk is slow or hangs.

use crate::member::Member;
use crate::member::health::{Limits, Sickness, Signs};
use crate::peer::{Others, Reason};
use std::time::Duration;
use tokio::time::Instant;
use tracing::{info, warn};

/// The time between two checks of a healthy disk.
const CALM_PERIOD: Duration = Duration::from_secs(1);
/// The time between two checks after a slow disk operation.
const ALERT_PERIOD: Duration = Duration::from_millis(100);
/// The time between two checks of a disk that is known to be slow or hung.
const SICK_PERIOD: Duration = Duration::from_millis(300);

/// The first pause between two leadership transfers of a member that can still serve.
///
/// The pause doubles each time, because a new leader gives all leases their full time again.
const PAUSE_MIN: Duration = Duration::from_secs(10);
/// The longest pause between two leadership transfers.
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// After this time, the leader no longer expects its database to recover.
const DEAD_TIME: Duration = Duration::from_secs(30);

pub(super) async fn run(member: &Member, others: &Others) {
    let (node, health) = (&member.server.node, &member.health);
    let limits = Limits::new(node.config().election_timeout(), member.timeout);
    let mut handovers = Handovers::default();
    loop {
        let (waits, syncs) = (health.disk.waits(), health.disk.syncs().unwrap_or_default());
        let signs = Signs { waits, since_tick: node.since_tick(), is_log_slow: syncs.is_slow() };
        let before = member.sickness();
        health.advance(|it| it.after_check(signs, limits));
        let (condition, now) = (health.condition(), Instant::now());
        if condition.sickness != before {
            log_change(member);
        }
        let reason = match condition.sickness {
            Some(Sickness::HungDatabase) if waits.database >= DEAD_TIME => Some(Reason::DeadDisk),
            _ if !handovers.is_due(now) => None,
            Some(Sickness::HungDatabase) => Some(Reason::Hang),
            Some(Sickness::SlowLog) => syncs.slow_estimate().map(Reason::SlowLog),
            _ => None,
        };
        if let Some(reason) = reason
            && others.hand_over(reason).await
            && handovers.is_due(now)
        {
            handovers.add(now);
        }
        let period = match condition.sickness {
            Some(_) => SICK_PERIOD,
            None if syncs.is_slowing() || waits.any >= ALERT_PERIOD => ALERT_PERIOD,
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

    fn add(&mut self, now: Instant) {
        let recent = self.last.filter(|(at, _)| now - *at < 2 * PAUSE_MAX);
        self.last = Some((now, recent.map_or(PAUSE_MIN, |(_, pause)| (2 * pause).min(PAUSE_MAX))));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
