//! Decides whether the runs of one program are worse than those of another.
//!
//! The judge compares sums over all runs. So a small loss in each run adds up.

use std::collections::BTreeSet;
use std::fmt;

use super::figures::{Figures, Key, Measure};

/// A difference is certain if its probability by chance is at most 1 in this number. See [`is_rare`].
const RARITY_MIN: usize = 250;
/// If etcd has not exited in this number of runs, a single exit of the other program is a finding.
const EXIT_RUNS: u64 = 6;

/// A figure whose sum over the runs of one program is clearly worse than that of the other.
#[derive(Debug)]
pub(super) struct Difference {
    pub(super) key: Key,
    /// The means of the runs, rounded up.
    pub(super) worse: u64,
    pub(super) better: u64,
    /// Whether there are enough runs to rule out chance.
    pub(super) is_certain: bool,
    runs: [Vec<u64>; 2],
    note: String,
}

/// Returns the figures in which `runs` are clearly worse than `others`.
pub(super) fn worse(runs: &[Figures], others: &[Figures]) -> Vec<Difference> {
    let compare = |key: &Key| {
        // A run whose cluster never serves has no figures of calls.
        let pairs = runs.iter().zip(others).filter_map(|(a, b)| a.0.get(key).zip(b.0.get(key)));
        let (own, other): (Vec<_>, Vec<_>) = pairs.clone().map(|(a, b)| (a.0, b.0)).unzip();
        let (count, sum, other_sum) =
            (own.len() as u64, own.iter().sum::<u64>(), other.iter().sum());
        if sum <= key.measure.tolerated(other_sum, count) {
            return None;
        }
        let is_certain = match key.measure {
            // A rare fault is a fault too.
            Measure::SecondOwners => true,
            Measure::Exits if other_sum == 0 && count >= EXIT_RUNS => true,
            _ => is_rare(&own, &other),
        };
        Some(Difference {
            key: key.clone(),
            worse: sum.div_ceil(count),
            better: other_sum.div_ceil(count),
            is_certain,
            note: pairs.map(|(own, _)| own).max()?.1.clone(),
            runs: [own, other],
        })
    };
    let keys: BTreeSet<_> = runs.iter().flat_map(|it| it.0.keys()).collect();
    keys.into_iter().filter_map(compare).collect()
}

/// Returns whether more calls have failed in `runs` than in `others`, but perhaps too few to be a difference yet.
pub(super) fn fails_more(runs: &[Figures], others: &[Figures]) -> bool {
    let [own, other] = [runs, others].map(|it| it.iter().map(Figures::failed_calls).sum::<u64>());
    own > other * 3 / 2
}

/// Returns whether the sum of `own` is too large to be chance.
///
/// This is a permutation test. It tries each way to divide all runs between the two programs.
fn is_rare(own: &[u64], other: &[u64]) -> bool {
    let (all, sum) = ([own, other].concat(), own.iter().sum());
    // A deal is a bit mask. It selects the runs that the first program gets.
    let deals = (0_u32..1 << all.len()).filter(|deal| deal.count_ones() as usize == own.len());
    let sum_of = |deal: &u32| {
        all.iter().enumerate().filter(|(at, _)| deal >> at & 1 == 1).map(|it| it.1).sum::<u64>()
    };
    deals.clone().filter(|deal| sum_of(deal) >= sum).count() * RARITY_MIN <= deals.count()
}

impl Measure {
    /// Returns the largest sum over `runs` that is not clearly worse than `other`.
    pub(super) fn tolerated(self, other: u64, runs: u64) -> u64 {
        match self {
            Self::Unfounded | Self::Exits | Self::Unserved | Self::LostLeases => other,
            // A second owner is wrong, also if etcd has one too.
            Self::SecondOwners => 0,
            // This slack does not grow with the runs, so that a few failures in each run add up to a difference.
            Self::Failed | Self::OldValues => other * 3 / 2 + 2,
            // An election takes 1 to 2 s, by chance.
            Self::Longest | Self::LateEnd => other * 3 / 2 + runs * 1000,
            Self::Recovery => other * 3 / 2 + runs * 2000,
            Self::Usual | Self::EarlyEnd => other * 3 / 2 + runs * 100,
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { key: Key { measure, client, call }, runs: [own, other], note, .. } = self;
        match (client.as_str(), call.as_str()) {
            (_, "") => {}
            ("", call) => write!(f, "{call} at any client, ")?,
            (client, call) => write!(f, "{call} at {client}, ")?,
        }
        let name = match measure {
            Measure::Unfounded => "clusters that never serve",
            Measure::Exits => "members that exit",
            Measure::Unserved => "clusters with a member that does not serve in the end",
            Measure::Recovery => "ms until all members serve",
            Measure::SecondOwners => "second owners",
            Measure::LostLeases => "lost leases",
            Measure::OldValues => "old values that replace a newer one",
            Measure::EarlyEnd => "ms that it ends too early",
            Measure::LateEnd => "ms that it ends too late",
            Measure::Failed => "failed",
            Measure::Longest => "longest wait in ms",
            Measure::Usual => "usual wait in ms",
        };
        write!(f, "{name}: {own:?} against {other:?}")?;
        if note.is_empty() { Ok(()) } else { write!(f, " ({note})") }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::scenes::figures::tests::failing;

    /// Returns the differences between runs in which so many calls have failed at one client, and which are certain.
    fn judged(kind: &str, own: &[u64], other: &[u64]) -> Vec<(String, bool)> {
        let runs = |all: &[u64]| Vec::from_iter(all.iter().map(|it| failing(&["m1"], kind, *it)));
        let found = worse(&runs(own), &runs(other)).into_iter().filter(|it| it.key.client == "m1");
        found.map(|it| (it.to_string(), it.is_certain)).collect()
    }

    #[test]
    fn a_few_failures_in_each_run_add_up() {
        let text = "put at m1, failed: [3, 2, 8, 1, 5, 4] against [0, 0, 0, 1, 0, 0]".to_owned();
        assert_eq!(judged("put", &[3, 2, 8, 1, 5, 4], &[0, 0, 0, 1, 0, 0]), [(text, true)]);
        assert!(judged("put", &[1; 6], &[0; 6])[0].1);
    }

    #[test]
    fn a_single_failure_is_a_reason_for_another_run() {
        let run = |failed| [failing(&["m1"], "put", failed)];
        assert!(worse(&run(1), &run(0)).is_empty() && fails_more(&run(1), &run(0)));
        assert!(!fails_more(&run(0), &run(0)) && !fails_more(&run(3), &run(2)));
    }

    #[test]
    fn failures_at_different_clients_add_up() {
        let run = |failed| [failing(&["m0", "m1", "m2"], "put", failed)];
        let found = worse(&run(1), &run(0));
        assert_eq!(found[0].to_string(), "put at any client, failed: [3] against [0]");
    }

    #[test]
    fn one_run_of_etcd_with_bad_luck_hides_nothing() {
        assert!(judged("put", &[9, 8, 9, 7, 9, 8, 9, 9], &[0, 0, 9, 0, 0, 0, 0, 0])[0].1);
    }

    #[test]
    fn few_runs_or_bad_luck_prove_nothing() {
        assert!(!judged("put", &[9, 8, 9], &[0; 3])[0].1);
        assert!(!judged("put", &[20, 0, 20, 20, 0, 20, 0, 20], &[0, 20, 0, 0, 0, 20, 0, 0])[0].1);
        assert_eq!(judged("put", &[9, 2], &[0, 8]), []);
    }

    #[test]
    fn a_single_lost_lease_or_a_cluster_that_never_serves_is_worse() {
        let fine = [failing(&["m1"], "lease", 0)];
        assert_eq!(worse(&[failing(&["m1"], "lease", 1)], &fine).len(), 2);
        let unfounded = Figures::parse(&json!({"exits": [], "unfounded": "no leader"})).unwrap();
        assert_eq!(worse(&[unfounded], &fine).len(), 1);
    }

    #[test]
    fn an_exit_in_one_run_is_a_finding_if_etcd_never_exits() {
        let runs = |exiting: usize| {
            let exits = |run| if run == exiting { json!(["m0"]) } else { json!([]) };
            let outcome = |run| json!({"calls": [], "exits": exits(run), "recovery_ms": 0});
            Vec::from_iter((0..6).map(|run| Figures::parse(&outcome(run)).unwrap()))
        };
        assert!(worse(&runs(0), &runs(6))[0].is_certain);
        assert!(worse(&runs(0), &runs(1)).is_empty());
    }

    #[test]
    fn a_second_owner_in_one_run_is_a_finding_whatever_etcd_does() {
        let text = "lock at m1, second owners: [0, 1] against [2, 2]".to_owned();
        assert_eq!(judged("lock", &[0, 1], &[2, 2]), [(text, true)]);
        assert_eq!(judged("lock", &[0, 0], &[2, 2]), []);
    }
}
