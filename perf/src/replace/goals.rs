//! Compares the figures of a run with the goals of the project.

use std::collections::BTreeMap;

use super::screen::milliseconds;
use crate::member::Kind;
use crate::runner::timeline::{Figures, MEMBERS, Stage, Timeline};

/// How many members run raftwire, and which program leads.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Mixture(usize, Kind);

const ONLY_ETCD: Mixture = Mixture(0, Kind::Etcd);

/// The mixtures, with the goal for their p50 relative to that of three etcds.
const MIXTURES: [(&str, Mixture, Option<f64>); 5] = [
    ("three etcds", ONLY_ETCD, None),
    ("raftwire follows", Mixture(1, Kind::Etcd), None),
    ("raftwire leads two etcds", Mixture(1, Kind::Raftwire), Some(0.8)),
    ("two raftwire, one leads", Mixture(2, Kind::Raftwire), Some(0.6)),
    ("three raftwire", Mixture(3, Kind::Raftwire), None),
];

/// Returns the tables, and whether all figures meet their goals.
pub(super) fn report(timeline: &Timeline) -> (String, bool) {
    let mut lines = Vec::new();
    let are_met = [failures(timeline, &mut lines), latencies(timeline, &mut lines)];
    (lines.join("\n"), are_met == [true; 2])
}

pub(super) fn verdict(is_met: bool) -> &'static str {
    if is_met { "met" } else { "MISSED" }
}

fn failures(timeline: &Timeline, lines: &mut Vec<String>) -> bool {
    lines.push("\nFAILED PUTS, of the client with the most (and the goal)".to_owned());
    lines.push(format!(
        "{:33} {:>10} {:>15} {:>13}",
        "step", "new leader", "replaced member", "other members"
    ));
    let mut are_met = true;
    for (at, stage) in timeline.stages.iter().enumerate() {
        let mut failed = vec![0; timeline.clients()];
        timeline
            .of_stage(at)
            .iter()
            .for_each(|put| failed[put.client] += usize::from(put.outcome.is_err()));
        let most = |is_replaced: bool| {
            let is_chosen =
                |client: &usize| (Some(client % MEMBERS) == stage.replaced) == is_replaced;
            (0..failed.len()).filter(is_chosen).map(|client| failed[client]).max()
        };
        let (own, others) = (most(true), most(false).unwrap_or(0));
        let others_max = usize::from(stage.has_new_leader);
        let is_met = own <= Some(1) && others <= others_max;
        are_met &= is_met;
        lines.push(format!(
            "{:33} {:>10} {:>15} {:>13}  {}",
            stage.title,
            if stage.has_new_leader { "yes" } else { "no" },
            own.map_or_else(String::new, |own| format!("{own} (1)")),
            format!("{others} ({others_max})"),
            verdict(is_met),
        ));
    }
    let mut reasons = BTreeMap::<&str, usize>::new();
    for reason in timeline.puts.iter().filter_map(|put| put.outcome.as_ref().err()) {
        *reasons.entry(reason).or_default() += 1;
    }
    lines.extend(reasons.iter().map(|(reason, count)| format!("  {count} failed with: {reason}")));
    are_met
}

fn latencies(timeline: &Timeline, lines: &mut Vec<String>) -> bool {
    let row = |cells: [&str; 7]| {
        let [name, all, all_ratio, leader, leader_ratio, goal, verdict] = cells;
        let row = format!(
            "{name:25} {all:>11} {all_ratio:>6} {leader:>11} {leader_ratio:>6} {goal:>5}  {verdict}"
        );
        row.trim_end().to_owned()
    };
    lines.push("\nP50 OF A PUT in ms, for all clients and for those of the leader".to_owned());
    lines.push(row(["members", "all clients", "x etcd", "of leader", "x etcd", "goal", ""]));
    let mut are_met = true;
    for (name, mixture, goal) in MIXTURES {
        let [(all, all_ratio), (leader, leader_ratio)] = [false, true].map(|is_of_leader| {
            let [p50, etcd] = [mixture, ONLY_ETCD].map(|of| p50_ms(timeline, of, is_of_leader));
            (p50, p50.zip(etcd).map(|(p50, etcd)| p50 / etcd))
        });
        let is_met = goal.map(|goal| all_ratio.is_some_and(|ratio| ratio <= goal));
        are_met &= is_met != Some(false);
        let [all, all_ratio, leader, leader_ratio] =
            [all, all_ratio, leader, leader_ratio].map(milliseconds);
        let goal = goal.map_or_else(String::new, |goal| goal.to_string());
        lines.push(row([
            name,
            &all,
            &all_ratio,
            &leader,
            &leader_ratio,
            &goal,
            is_met.map_or("", verdict),
        ]));
    }
    are_met
}

/// Returns the p50 of all phases with a mixture.
fn p50_ms(timeline: &Timeline, mixture: Mixture, is_of_leader: bool) -> Option<f64> {
    let stages = timeline.stages.iter().filter(|stage| mixture_of(stage) == Some(mixture));
    let puts = stages.flat_map(|stage| {
        let puts = timeline.ended_in(&stage.phase).iter();
        puts.filter(move |put| !is_of_leader || Some(put.member()) == stage.leader)
    });
    Figures::of(puts).p50_ms
}

fn mixture_of(stage: &Stage) -> Option<Mixture> {
    let ours = stage.kinds.iter().filter(|kind| **kind == Kind::Raftwire).count();
    Some(Mixture(ours, stage.kinds[stage.leader?]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runner::timeline::Put;
    use Kind::{Etcd, Raftwire};
    use std::time::Duration;

    /// Returns three stages of 1 s. The second has a new leader, and the third replaces a follower.
    fn run(latencies_ms: [u64; 3], failures: &[(u64, usize)]) -> Timeline {
        let mut timeline = Timeline::new(MEMBERS);
        let kinds = [[Etcd; 3], [Raftwire, Etcd, Etcd], [Raftwire, Raftwire, Etcd]];
        for ((second, kinds), ms) in (0..).zip(kinds).zip(latencies_ms) {
            let began = Duration::from_secs(second);
            timeline.stages.push(Stage {
                title: String::new(),
                replaced: [None, Some(0), Some(1)][timeline.stages.len()],
                began,
                phase: began..began + Duration::from_secs(1),
                kinds,
                leader: Some(0),
                has_new_leader: second == 1,
            });
            let time = began..began + Duration::from_millis(ms);
            timeline.record(Put { client: 0, time: time.clone(), outcome: Ok(1) });
            for &(_, client) in failures.iter().filter(|(at, _)| *at == second) {
                timeline.record(Put { client, time: time.clone(), outcome: Err("lost".into()) });
            }
        }
        timeline
    }

    #[test]
    fn holds_each_figure_against_its_goal() {
        let is_met = |latencies, failures| report(&run(latencies, failures)).1;
        assert!(is_met([100, 79, 59], &[(1, 0), (1, 1), (1, 2), (2, 1)]));
        assert!(!is_met([100, 81, 59], &[]));
        assert!(!is_met([100, 79, 61], &[]));
        for failures in [&[(0, 0)][..], &[(1, 2), (1, 2)], &[(2, 1), (2, 1)], &[(2, 0)]] {
            assert!(!is_met([100, 79, 59], failures), "{failures:?}");
        }
    }
}
