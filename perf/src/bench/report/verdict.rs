//! Whether a run meets the goals.

use serde::{Deserialize, Serialize};

use super::goal::{GOALS, Goal, SMALL_DATA};
use super::row::{OURS, Row, SYSCALLS, THREADS, TLS, ratio};
use super::table::figure;
use Bound::{AtLeast, AtMost};

/// A goal and its outcome.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Verdict {
    #[serde(rename = "promise")]
    pub(crate) goal: String,
    /// The worst figure of the rows that the goal is about.
    pub(crate) value: Option<f64>,
    pub(crate) bound: Bound,
    pub(crate) outcome: Outcome,
    /// False for counts, which a busy machine does not change.
    pub(crate) is_timing: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Bound {
    AtLeast(f64),
    AtMost(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Outcome {
    Met,
    NotMet,
    /// A figure was not measured, or on too few samples.
    NoFigure,
}

/// Returns the verdicts on the parts that were measured.
pub(super) fn verdicts(rows: &[Row]) -> Vec<Verdict> {
    let is_measured = |goal: &&Goal| rows.iter().any(|row| goal.is_about(row));
    GOALS.iter().filter(is_measured).map(|goal| goal.verdict(rows)).collect()
}

impl Goal {
    /// Whether the goal is about the part and the contender of a row.
    fn is_about(&self, row: &Row) -> bool {
        row.part == self.part
            && row.contender == self.contender
            && row.distance.is_none()
            // A row for a thread has only that thread's CPU time, so no goal applies to it.
            && row.operation != THREADS
            && (row.medium == TLS) == (self.medium == TLS)
    }

    fn verdict(&self, rows: &[Row]) -> Verdict {
        let matches = |wanted: &str, row: &str| wanted.is_empty() || wanted == row;
        let concerned = rows.iter().filter(|row| {
            self.is_about(row)
                && matches(self.operation, &row.operation)
                && matches(self.medium, &row.medium)
                && (self.inputs.is_empty() || self.inputs.contains(&&*row.input))
        });
        let figures: Vec<(Option<f64>, &Row)> = concerned
            .map(|row| match self.against {
                "" => (row.value(self.measure), row),
                SMALL_DATA => (growth(rows, row, self), row),
                against => (ratio(rows, row, self.measure, against), row),
            })
            .collect();
        // A row without a figure decides: the goal cannot be said to hold there.
        let badness = |figure: Option<f64>| match (figure, self.bound) {
            (None, _) => f64::INFINITY,
            (Some(figure), AtMost(_)) => figure,
            (Some(figure), AtLeast(_)) => -figure,
        };
        let worst = figures.iter().max_by(|a, b| badness(a.0).total_cmp(&badness(b.0)));
        let value = worst.and_then(|worst| worst.0);
        let place = match (worst, self.inputs) {
            (Some((_, row)), [_]) => format!("{}, {}", row.operation, row.place()),
            (Some((_, row)), _) => format!("{}, at worst {}", row.operation, row.place()),
            (None, _) => {
                let words = [&[self.operation], self.inputs, &[self.medium]].concat();
                words.into_iter().filter(|word| !word.is_empty()).collect::<Vec<_>>().join(", ")
            }
        };
        let contender = match self.contender {
            OURS => String::new(),
            other => format!("{other}: "),
        };
        let relation = match self.against {
            "" => String::new(),
            against => format!(" relative to {against}"),
        };
        Verdict {
            goal: format!("{contender}{place}: {}{relation}", self.measure.name),
            value,
            bound: self.bound,
            outcome: value.map_or(Outcome::NoFigure, |value| self.bound.outcome(value)),
            is_timing: !self.measure.name.ends_with("allocations")
                && *self.measure != SYSCALLS
                && self.measure.unit != "B",
        }
    }
}

/// Divides a figure of `row` by the same contender's figure with [`SMALL_DATA`].
fn growth(rows: &[Row], row: &Row, goal: &Goal) -> Option<f64> {
    let small = Row { input: SMALL_DATA.to_owned(), ..row.clone() };
    ratio(rows, &small, goal.measure, &row.contender)
}

impl Bound {
    fn outcome(self, value: f64) -> Outcome {
        let is_met = match self {
            AtLeast(bound) => value >= bound,
            AtMost(bound) => value <= bound,
        };
        if is_met { Outcome::Met } else { Outcome::NotMet }
    }
}

impl Verdict {
    /// Returns the verdict as a sentence.
    pub(crate) fn line(&self, is_reliable: bool) -> String {
        let outcome = match self.outcome {
            Outcome::Met => "met",
            Outcome::NotMet => "NOT MET",
            Outcome::NoFigure => "not decided",
        };
        let doubt = if is_reliable || !self.is_timing || self.value.is_none() {
            ""
        } else {
            ", NOT RELIABLE on this busy machine"
        };
        let value = self.value.map_or_else(|| "not measured".to_owned(), figure);
        let bound = match self.bound {
            AtLeast(bound) => format!("at least {}", figure(bound)),
            AtMost(bound) => format!("at most {}", figure(bound)),
        };
        format!("{} is {value}, goal {bound}: {outcome}{doubt}", self.goal)
    }
}

#[cfg(test)]
mod tests {
    use super::super::row::tests::row;
    use super::super::row::{ALLOCATIONS, EVERY, FIRST_READ, Part, RATE, RESTART};
    use super::*;

    fn outcome(rows: &[Row], goal: &str) -> Outcome {
        let verdicts = verdicts(rows);
        let found = verdicts.iter().find(|verdict| verdict.goal.contains(goal));
        found.unwrap_or_else(|| panic!("{goal}: {verdicts:?}")).outcome
    }

    #[test]
    fn holds_raftwire_to_its_goals() {
        let rows = |rate| [row(EVERY, OURS, &RATE, rate), row(EVERY, "etcd 3.6", &RATE, 3e5)];
        let goal = "1x64: rate relative to etcd";
        assert_eq!(outcome(&rows(9.1e5), goal), Outcome::Met);
        assert_eq!(outcome(&rows(5e5), goal), Outcome::NotMet);
        assert_eq!(outcome(&rows(5e5)[..1], goal), Outcome::NoFigure);
        assert_eq!(outcome(&rows(5e5), "round trip, 1x64: p50"), Outcome::NoFigure);
    }

    #[test]
    fn the_worst_row_decides_about_every_input() {
        let mut rows = vec![row(EVERY, OURS, &RATE, 1.0), row(EVERY, OURS, &RATE, 1.0)];
        assert_eq!(outcome(&rows, "allocations"), Outcome::Met);
        rows[1].input = "1x1KiB".to_owned();
        rows[1].set(&ALLOCATIONS, [0.1]);
        assert_eq!(outcome(&rows, "at worst 1x1KiB: allocations"), Outcome::NotMet);
        rows[0].metrics.clear();
        assert_eq!(outcome(&rows, "allocations"), Outcome::NoFigure);
    }

    #[test]
    fn a_busy_machine_makes_timings_unreliable() {
        let verdicts =
            verdicts(&[row(EVERY, OURS, &RATE, 1e6), row(EVERY, "etcd 3.6", &RATE, 1e5)]);
        let doubtful =
            verdicts.iter().filter(|verdict| verdict.line(false).contains("NOT RELIABLE"));
        assert_eq!(doubtful.count(), 1, "the rate, and not the allocations");
        assert!(!verdicts.iter().any(|verdict| verdict.line(true).contains("NOT RELIABLE")));
    }

    #[test]
    fn the_rows_of_threads_hide_no_missed_goal() {
        use super::super::row::{PUT, SAME_WORK_MEMORY};
        let client = |row| Row { part: Part::Client, ..row };
        let rows = [
            client(row(PUT, OURS, &SAME_WORK_MEMORY, 60.0)),
            client(row(PUT, "etcd 3.7", &SAME_WORK_MEMORY, 100.0)),
            client(row(THREADS, OURS, &RATE, 1.0)),
        ];
        assert_eq!(outcome(&rows, "same_work_memory relative to etcd"), Outcome::NotMet);
    }

    #[test]
    fn compares_much_data_with_less() {
        let restart = |input: &str, ms| {
            let row = row(RESTART, OURS, &FIRST_READ, ms);
            Row { part: Part::Database, input: input.to_owned(), ..row }
        };
        let goal = "10GB: first_read relative to 1GB";
        let of = |ms| outcome(&[restart("1GB", 100.0), restart("10GB", ms)], goal);
        assert_eq!([990.0, 1010.0].map(of), [Outcome::Met, Outcome::NotMet]);
        assert_eq!(outcome(&[restart("10GB", 1.0)], goal), Outcome::NoFigure);
    }
}
