//! The places where another contender is better than raftwire.

use serde::{Deserialize, Serialize};

use super::row::{
    ALLOCATIONS, Better, CPU, ETCD, FIRST_READ, JSON_HTTP, MEMORY, Measure, Metric, OURS, P50, P99,
    PLAIN, PLAIN_SOCKET, Part, RATE, Row, SAME_WORK_MEMORY, SYSCALLS, TIME, TONIC, WRITTEN, best,
};
use super::table::figure;

/// A figure in which raftwire is clearly worse than another contender.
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

/// Each compared metric, its name in sentences, and the smallest factor that counts as a real difference.
const COMPARED: [(&Measure, &str, f64); 11] = [
    (&TIME, "time", 1.05),
    (&RATE, "rate", 1.05),
    (&FIRST_READ, "time", 1.05),
    (&P50, "p50", 1.05),
    (&P99, "p99", 1.1),
    (&CPU, "CPU", 1.05),
    (&ALLOCATIONS, "allocations", 1.0),
    // The number of system calls varies by chance, with the bytes that each call finds.
    (&SYSCALLS, "system calls", 1.1),
    (&WRITTEN, "bytes written", 1.05),
    (&SAME_WORK_MEMORY, "memory", 1.05),
    (&MEMORY, "memory", 1.05),
];

/// Medians that differ by more than this factor count even if the ranges overlap.
const LARGE_FACTOR: f64 = 1.25;

/// The smallest difference in allocations that counts. A pool may grow once more by chance.
const ALLOCATIONS_SPREAD: f64 = 0.01;

/// Compares raftwire with each other contender of the run, and with the better version of etcd.
pub(super) fn losses(rows: &[Row]) -> Vec<Loss> {
    let mut losses = Vec::new();
    for row in rows.iter().filter(|row| row.contender == OURS) {
        for against in [ETCD, TONIC, PLAIN, PLAIN_SOCKET, JSON_HTTP] {
            losses.extend(COMPARED.iter().filter_map(|&(measure, _, spread)| {
                // Memory is compared only with etcd, which stores the same data. Rows of clients use the memory for the same work.
                if *measure == MEMORY && (against != ETCD || row.get(&SAME_WORK_MEMORY).is_some()) {
                    return None;
                }
                let (ours, theirs) = (row.get(measure)?, best(rows, row, measure, against)?);
                let is_worse = match measure.better {
                    _ if *measure == ALLOCATIONS => ours.value > theirs.value + ALLOCATIONS_SPREAD,
                    // A load that only reads writes nothing, except for what is left from before.
                    _ if *measure == WRITTEN && theirs.value < 256.0 => false,
                    Better::Lower => exceeds(ours, theirs, spread),
                    Better::Higher => exceeds(theirs, ours, spread),
                };
                is_worse.then(|| Loss {
                    part: row.part,
                    operation: row.operation.clone(),
                    place: row.place(),
                    against: against.to_owned(),
                    metric: measure.name.to_owned(),
                    ours: ours.value,
                    theirs: theirs.value,
                })
            }));
        }
    }
    losses
}

/// Returns true if `high` is clearly above `low`.
fn exceeds(high: &Metric, low: &Metric, spread: f64) -> bool {
    high.value > low.value * if high.min > low.max { spread } else { LARGE_FACTOR }
}

/// Returns one line for each place and contender, the largest loss first.
pub(super) fn lines(losses: &[Loss]) -> Vec<String> {
    let same = |a: &Loss, b: &Loss| {
        (&a.operation, &a.place, &a.against) == (&b.operation, &b.place, &b.against)
    };
    let factor = |loss: &Loss| (loss.ours / loss.theirs).max(loss.theirs / loss.ours);
    let largest = |place: &[Loss]| place.iter().map(factor).fold(0.0, f64::max);
    let mut places: Vec<&[Loss]> = losses.chunk_by(same).collect();
    places.sort_by(|a, b| largest(b).total_cmp(&largest(a)));
    let line = |place: &[Loss]| {
        let Loss { operation, place: name, against, .. } = &place[0];
        let figures: Vec<String> = place.iter().map(Loss::words).collect();
        format!("{operation}, {name}: {} of {against}", figures.join(", "))
    };
    places.into_iter().map(line).collect()
}

impl Loss {
    fn words(&self) -> String {
        let known = COMPARED.iter().find(|(measure, ..)| measure.name == self.metric);
        let name = known.map_or(&*self.metric, |(_, name, _)| name);
        if self.theirs == 0.0 {
            return format!("{} more than the {name}", figure(self.ours));
        }
        format!("{:.2} x the {name}", self.ours / self.theirs)
    }
}

#[cfg(test)]
mod tests {
    use super::super::row::tests::row;
    use super::super::row::{BARE_SOCKET, EVERY, PUT};
    use super::*;

    #[test]
    fn worse_means_beyond_the_range_of_both() {
        let lost = |rate, other| {
            lines(&losses(&[row(EVERY, OURS, &RATE, rate), row(EVERY, other, &RATE, 5e5)])).concat()
        };
        assert_eq!(lost(4.6e5, TONIC), "");
        assert_eq!(lost(3e5, TONIC), "send, 1x64: 0.60 x the rate of tonic");
        assert_eq!(lost(3e5, BARE_SOCKET), "", "a limit is no contender");
    }

    #[test]
    fn one_good_repetition_does_not_hide_a_large_loss() {
        let lost = |median| {
            let mut ours = row(PUT, OURS, &CPU, 0.0);
            ours.set(&CPU, [9.0, median, 20.0]);
            losses(&[ours, row(PUT, "etcd 3.6", &CPU, 10.0)]).len()
        };
        assert_eq!([12.0, 14.0].map(lost), [0, 1]);
    }

    #[test]
    fn a_place_has_one_line_against_the_better_etcd() {
        let put = |contender, cpu, written| {
            let mut row = row(PUT, contender, &CPU, cpu);
            row.set(&WRITTEN, [written]);
            row.set(&MEMORY, [written]);
            row.set(&SAME_WORK_MEMORY, [1.0]);
            row
        };
        let rows =
            [put(OURS, 30.0, 900.0), put("etcd 3.6", 20.0, 900.0), put("etcd 3.7", 25.0, 300.0)];
        let expected = "put, 1x64: 1.50 x the CPU, 3.00 x the bytes written of etcd";
        assert_eq!(lines(&losses(&rows)), [expected]);
    }
}
