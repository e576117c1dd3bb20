//! The figures in which a rival is better than raftwire.
//!
//! There is no list of the figures or the rivals to compare. So a new one cannot be forgotten.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::row::{Better, Metric, OURS, Part, Row, best_by_name};
use super::table::figure;

/// A figure in which raftwire is worse than a rival.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Loss {
    pub(crate) part: Part,
    pub(crate) operation: String,
    pub(crate) place: String,
    pub(crate) against: String,
    pub(crate) metric: String,
    pub(crate) ours: f64,
    pub(crate) theirs: f64,
}

/// The report's explanation of when a loss counts as [clear](is_clear).
pub(super) const RULE: &str = "A loss is clear from a factor of 1.25. If the repetitions of the two \
    contenders do not overlap, it is clear from 1.05, or from 1.1 for p99 and system calls. \
    Allocations count from 0.01 more for an operation. The slowest single pass of a codec, and less \
    than 512 bytes written against less than 256, are never a clear loss. Only the contender \
    `raftwire` is judged. That leaves out its variants, such as snapshots in parts, and its pairs with etcd.";

/// Returns the clear losses and all others. Of etcd, the better version counts.
pub(super) fn losses(rows: &[Row]) -> (Vec<Loss>, Vec<Loss>) {
    let rivals: BTreeSet<&str> = rows.iter().filter_map(Row::rival).collect();
    let (mut clear, mut unclear) = (Vec::new(), Vec::new());
    for row in rows.iter().filter(|row| row.contender == OURS) {
        for against in &rivals {
            for (name, ours) in &row.metrics {
                let Some(theirs) = best_by_name(rows, row, name, against) else { continue };
                let (high, low) =
                    if ours.better == Better::Lower { (ours, theirs) } else { (theirs, ours) };
                if high.value <= low.value {
                    continue;
                }
                let list = if is_clear(name, high, low) { &mut clear } else { &mut unclear };
                list.push(Loss {
                    part: row.part,
                    operation: row.operation.clone(),
                    place: row.place(),
                    against: (*against).to_owned(),
                    metric: name.to_string(),
                    ours: ours.value,
                    theirs: theirs.value,
                });
            }
        }
    }
    (clear, unclear)
}

/// Returns true if chance does not explain that `high` is above `low`. Keep [`RULE`] the same.
fn is_clear(metric: &str, high: &Metric, low: &Metric) -> bool {
    let factor = match metric {
        // One interruption by the scheduler sets this figure.
        "pass_max" => return false,
        // During a load that only reads, a member still writes a few bytes for earlier puts.
        "written" if high.value < 512.0 && low.value < 256.0 => return false,
        // A pool may grow once more.
        _ if metric.ends_with("allocations") => return high.value > low.value + 0.01,
        _ if high.min <= low.max => 1.25,
        // The number of system calls varies with the bytes that each call finds.
        "p99" | "syscalls" | "leader_syscalls" => 1.1,
        _ => 1.05,
    };
    high.value > low.value * factor
}

/// Returns one line for each place and contender, the largest loss first.
///
/// A line names at most `figures_max` figures, the worst first.
pub(super) fn lines(losses: &[Loss], figures_max: usize) -> Vec<String> {
    let same = |a: &Loss, b: &Loss| {
        (&a.operation, &a.place, &a.against) == (&b.operation, &b.place, &b.against)
    };
    let factor = |loss: &Loss| (loss.ours / loss.theirs).max(loss.theirs / loss.ours);
    let largest = |place: &[Loss]| place.iter().map(factor).fold(0.0, f64::max);
    let mut places: Vec<&[Loss]> = losses.chunk_by(same).collect();
    places.sort_by(|a, b| largest(b).total_cmp(&largest(a)));
    let line = |place: &[Loss]| {
        let Loss { operation, place: name, against, .. } = &place[0];
        let mut worst: Vec<&Loss> = place.iter().collect();
        worst.sort_by(|a, b| factor(b).total_cmp(&factor(a)));
        let figures: Vec<String> = worst.into_iter().take(figures_max).map(Loss::words).collect();
        format!("{operation}, {name}: {} of {against}", figures.join(", "))
    };
    places.into_iter().map(line).collect()
}

impl Loss {
    fn words(&self) -> String {
        let name = match &*self.metric {
            "allocated" | "copied" | "relayed" | "sent" | "written" => {
                format!("bytes {}", self.metric)
            }
            other => other.replace('_', " ").replace("cpu", "CPU"),
        };
        if self.theirs <= 0.0 {
            return format!("{} more than the {name}", figure(self.ours - self.theirs));
        }
        format!("{:.2} x the {name}", self.ours / self.theirs)
    }
}

#[cfg(test)]
mod tests {
    use super::super::row::tests::row;
    use super::super::row::{BARE_SOCKET, CPU, EVERY, LAST_RELEASE, PUT, RATE, TONIC, WRITTEN};
    use super::super::tests::published;
    use super::*;

    fn counts(rows: &[Row]) -> (usize, usize) {
        let (clear, unclear) = losses(rows);
        (clear.len(), unclear.len())
    }

    #[test]
    fn each_figure_can_be_lost_even_a_new_one_against_a_new_rival() {
        let mut metrics: std::collections::BTreeMap<_, _> =
            published().rows.into_iter().flat_map(|row| row.metrics).collect();
        metrics.insert("new".into(), metrics["rate"].clone());
        assert!(metrics.len() > 30);
        for (name, metric) in metrics {
            let of = |contender, value| {
                let metric = Metric { value, min: value, max: value, ..metric.clone() };
                Row { metrics: [(name.clone(), metric)].into(), ..row(PUT, contender, &CPU, 0.0) }
            };
            let [good, bad] = if metric.better == Better::Lower { [1e3, 2e3] } else { [2e3, 1e3] };
            let expected = if name == "pass_max" { (0, 1) } else { (1, 0) };
            assert_eq!(counts(&[of(OURS, bad), of("newcomer", good)]), expected, "{name}");
            assert_eq!(counts(&[of(OURS, good), of("newcomer", bad)]), (0, 0), "{name}");
        }
    }

    #[test]
    fn a_loss_within_the_range_of_both_is_not_clear() {
        let lost =
            |rate, other| counts(&[row(EVERY, OURS, &RATE, rate), row(EVERY, other, &RATE, 5e5)]);
        assert_eq!([5e5, 4.6e5, 3e5].map(|rate| lost(rate, TONIC)), [(0, 0), (0, 1), (1, 0)]);
        for no_rival in [BARE_SOCKET, LAST_RELEASE, "raftwire, packed"] {
            assert_eq!(lost(3e5, no_rival), (0, 0), "{no_rival}");
        }
    }

    #[test]
    fn one_good_repetition_does_not_hide_a_large_loss() {
        let lost = |median| {
            let mut ours = row(PUT, OURS, &CPU, 0.0);
            ours.set(&CPU, [9.0, median, 20.0]);
            counts(&[ours, row(PUT, "etcd 3.6", &CPU, 10.0)])
        };
        assert_eq!([12.0, 14.0].map(lost), [(0, 1), (1, 0)]);
    }

    #[test]
    fn a_place_has_one_line_against_the_better_etcd() {
        let put = |contender, cpu, written| {
            let mut row = row(PUT, contender, &CPU, cpu);
            row.set(&WRITTEN, [written]);
            row
        };
        let rows =
            [put(OURS, 30.0, 900.0), put("etcd 3.6", 20.0, 900.0), put("etcd 3.7", 25.0, 300.0)];
        let expected = "put, 1x64: 3.00 x the bytes written, 1.50 x the CPU of etcd";
        assert_eq!(lines(&losses(&rows).0, 2), [expected]);
    }
}
