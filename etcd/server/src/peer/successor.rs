//! Chooses the next leader, and hands over to it. Only `move-leader` names a successor in another way.
//!
//! | [`Reason`] | the worst [`Grade`] that may follow | must have all entries |
//! |---|---|---|
//! | `Hang` | `Fit` | yes |
//! | `DeadDisk` | `Weak` | yes |
//! | `Damage` | `Silent` | no |
//! | `Stop` | `Sick`, if there is no other | no |

use super::others::CurrentPeers;
use super::vitals::Report;
use crate::member::health::SLOW_SYNC;
use crate::member::leadership::leads;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use raftwire::MemberId;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// Why the leader hands over.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Reason {
    Hang,
    DeadDisk,
    Damage,
    Stop,
}

/// The health of another voter, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    Fit,
    /// It runs etcd.
    Unknown,
    /// Its log is slow, or its disk has stalled lately.
    Weak,
    Silent,
    /// Its disk hangs, or it is damaged.
    Sick,
}

#[derive(Clone, Copy, Debug)]
struct Voter {
    id: MemberId,
    report: Report,
    /// How many committed entries the voter lacks. Writes would wait until it has them.
    lag: u64,
    connected_for: Duration,
}

/// Returns the successor. As in etcd, the oldest connection decides among equals.
fn choose(reason: Reason, voters: impl Iterator<Item = Voter>) -> Option<MemberId> {
    let may_follow = |&Voter { report, lag, .. }: &Voter| match reason {
        Reason::Stop => true,
        Reason::Damage => grade(report) <= Grade::Silent,
        _ if lag > 0 => false,
        Reason::DeadDisk => grade(report) <= Grade::Weak,
        Reason::Hang => grade(report) == Grade::Fit,
    };
    let rank = |it: &Voter| {
        (grade(it.report) == Grade::Sick, it.lag, grade(it.report), Reverse(it.connected_for))
    };
    voters.filter(may_follow).min_by_key(rank).map(|it| it.id)
}

fn grade(report: Report) -> Grade {
    match report {
        Report::Known(it) if !it.is_well => Grade::Sick,
        Report::Known(it) if it.has_stalled => Grade::Weak,
        Report::Known(it) if Duration::from_micros(it.sync_us()) >= SLOW_SYNC => Grade::Weak,
        Report::Known(_) => Grade::Fit,
        Report::Lacking => Grade::Unknown,
        Report::Silent => Grade::Silent,
    }
}

impl CurrentPeers {
    /// Hands the leadership to another member. Does nothing unless this member leads.
    pub(crate) async fn hand_over(&self, reason: Reason) {
        let (member, node) = (&self.member, &self.member.node);
        let status = member.status();
        let connected = |&id| Some((MemberId(id), node.connected_for(MemberId(id))?));
        let voters: BTreeMap<_, _> = status.voters.iter().filter_map(connected).collect();
        if voters.is_empty() || !leads(member) {
            return;
        }
        let is_urgent = matches!(reason, Reason::Damage | Reason::Stop);
        let reports = self.reports_of(voters.keys().copied().collect(), is_urgent).await;
        let chosen = node.hand_over(move |followers| {
            let voters = followers.iter().filter_map(|it| {
                let report = reports.get(&it.id).copied().unwrap_or(Report::Silent);
                // Use the commit index from before the health requests. Later entries may still be in transit.
                let lag = status.commit.saturating_sub(it.matched);
                Some(Voter { id: it.id, report, lag, connected_for: *voters.get(&it.id)? })
            });
            choose(reason, voters)
        });
        // After this time, raft gives up too.
        let patience = node.config().election_timeout();
        let Ok(Some(_)) = timeout(patience, chosen).await else { return };
        let replaced = node.wait_for(|status| status.leader.is_some_and(|id| id != member.id));
        let _ = timeout(patience, replaced).await;
    }

    /// Asks voters for their health.
    ///
    /// If the handover is urgent and a suitable voter has answered, each further wait is limited to a quarter of a tick.
    async fn reports_of(&self, ids: Vec<MemberId>, is_urgent: bool) -> BTreeMap<MemberId, Report> {
        let mut asked: FuturesUnordered<_> = ids.into_iter().map(|id| self.report(id)).collect();
        let (mut reports, mut patience) = (BTreeMap::new(), Duration::MAX);
        while let Ok(Some((id, report))) = timeout(patience, asked.next()).await {
            reports.insert(id, report);
            if is_urgent && grade(report) <= Grade::Unknown {
                patience = self.member.node.config().tick / 4;
            }
        }
        reports
    }
}

#[cfg(test)]
mod tests {
    use super::super::vitals::Vitals;
    use super::*;

    /// One report of each grade, the best first.
    fn reports() -> [Report; 5] {
        let fit = Vitals { is_well: true, sync_us: Some(20_000), ..Vitals::default() };
        let others = [fit, Vitals { has_stalled: true, ..fit }, Vitals { is_well: false, ..fit }];
        let [fit, weak, sick] = others.map(Report::Known);
        [fit, Report::Lacking, weak, Report::Silent, sick]
    }

    /// Returns the position of the successor. Later voters have older connections.
    fn chosen(reason: Reason, voters: &[(Report, u64)]) -> Option<u64> {
        let voter = |(id, &(report, lag))| Voter {
            id: MemberId(id),
            report,
            lag,
            connected_for: Duration::from_secs(id),
        };
        choose(reason, (0..).zip(voters).map(voter)).map(|id| id.0)
    }

    #[test]
    fn a_graver_reason_accepts_a_worse_voter() {
        use Reason::*;
        let accepted = |lag| {
            let count =
                |reason| reports().iter().filter_map(|it| chosen(reason, &[(*it, lag)])).count();
            [Hang, DeadDisk, Damage, Stop].map(count)
        };
        assert_eq!(accepted(0), [1, 3, 4, 5]);
        assert_eq!(accepted(1), [0, 0, 4, 5]);
    }

    #[test]
    fn ranks_by_sickness_then_lag_then_grade_then_connection() {
        let [fit, _, weak, _, sick] = reports();
        assert_eq!(chosen(Reason::Stop, &[(weak, 9), (sick, 0)]), Some(0));
        assert_eq!(chosen(Reason::Stop, &[(weak, 0), (fit, 9)]), Some(0));
        assert_eq!(chosen(Reason::Stop, &reports().map(|it| (it, 0))), Some(0));
        assert_eq!(chosen(Reason::Stop, &[(fit, 0), (fit, 0)]), Some(1));
    }
}
