//! The questions that users have, and the figures that answer them.

use super::row::{
    ALLOCATIONS, COMMIT, DECODE, ENCODE, ETCD, EVERY, GO_CLIENT, KUBERNETES, LAST_RELEASE, LIMIT,
    Measure, OURS, P50, PHASES, PHASES_MEAN, PLAIN, PUT, RATE, ROUND_TRIP, Row, THROUGHPUT, TONIC,
    best,
};
use crate::bench::medium::TMPFS;

/// The contenders side by side: the beginning of their names, and their headings.
pub(super) const CONTENDERS: [(&str, &str); 6] = [
    (OURS, OURS),
    (ETCD, ETCD),
    (TONIC, TONIC),
    (PLAIN, PLAIN),
    (LIMIT, "limit"),
    (LAST_RELEASE, "release"),
];

pub(super) const LIMIT_NOTE: &str =
    "The limit is a bare socket, or a bare write and fsync, of the same bytes.";

/// Label, operation, input and metric.
type Wanted = (&'static str, &'static str, &'static str, &'static Measure);

#[rustfmt::skip]
const QUESTIONS: [(&str, &[Wanted]); 4] = [
    ("How many allocations does an AppEntries cost?", &[
        ("encode 64 entries of 1 KiB", ENCODE, "64x1KiB", &ALLOCATIONS),
        ("decode them", DECODE, "64x1KiB", &ALLOCATIONS),
        ("send and answer them over TCP", EVERY, "64x1KiB", &ALLOCATIONS),
    ]),
    ("How fast is the stream?", &[
        ("messages/s, 1 entry of 256 B", EVERY, "1x256", &RATE),
        ("MB/s, 64 entries of 1 KiB", EVERY, "64x1KiB", &THROUGHPUT),
        ("us for a round trip", ROUND_TRIP, "1x64", &P50),
    ]),
    ("Where does a commit's time go?", &[
        ("commits/s, 256 proposers", COMMIT, "256 proposers", &RATE),
        ("us for a commit, 1 proposer", COMMIT, DIVIDED, &P50),
    ]),
    ("What do clients get from three members?", &[
        ("puts/s, 256 Rust clients", PUT, "256 clients", &RATE),
        ("Kubernetes updates/s, 64 Rust clients", KUBERNETES, "64 clients of 4KiB, TLS", &RATE),
        ("Kubernetes updates/s, 64 Go clients", KUBERNETES, "64 clients of 4KiB, TLS, Go client", &RATE),
    ]),
];

/// The load whose phases are shown.
const DIVIDED: &str = "1 proposer";

/// The steps of a commit, and how many consecutive phases each has.
const STEPS: [(&str, usize); 6] =
    [("propose", 2), ("send", 3), ("write log", 2), ("fsync", 1), ("answer", 1), ("apply", 1)];

#[derive(Debug)]
pub(super) struct Answer {
    pub(super) question: &'static str,
    pub(super) lines: Vec<Line>,
    /// The mean time of each step of a commit in microseconds. Empty in other answers.
    pub(super) steps: Vec<(&'static str, f64)>,
}

#[derive(Debug)]
pub(super) struct Line {
    pub(super) label: &'static str,
    /// In the order of [`CONTENDERS`].
    pub(super) figures: [Option<f64>; CONTENDERS.len()],
}

/// Returns the answers that the rows have figures for.
pub(super) fn answers(rows: &[Row]) -> Vec<Answer> {
    let ours = |operation: &str, input: &str| {
        let mut same = rows.iter().filter(|row| row.operation == operation && row.input == input);
        same.find(|row| row.is_ours() && row.medium != TMPFS)
    };
    let line = |&(label, operation, input, measure): &Wanted| {
        // If a load has also run with etcd's Go client, only that row is shown.
        let in_go = ours(operation, &format!("{input}{GO_CLIENT}"));
        let row = ours(operation, input).filter(|_| in_go.is_none())?;
        let mut figures = CONTENDERS.map(|(name, _)| Some(best(rows, row, measure, name)?.value));
        // Not the best of raftwire's variants, but the default.
        figures[0] = Some(row.value(measure)?);
        Some(Line { label, figures })
    };
    let answers = QUESTIONS.iter().map(|(question, wanted)| {
        let divided = ours(PHASES_MEAN, DIVIDED).filter(|_| wanted[0].1 == COMMIT);
        let lines = wanted.iter().filter_map(line).collect();
        Answer { question, lines, steps: divided.map(steps).unwrap_or_default() }
    });
    answers.filter(|answer| !answer.lines.is_empty()).collect()
}

fn steps(row: &Row) -> Vec<(&'static str, f64)> {
    let mut phases = PHASES.iter().map(|phase| row.value(phase).unwrap_or(0.0));
    STEPS.map(|(name, count)| (name, phases.by_ref().take(count).sum())).into()
}

#[cfg(test)]
mod tests {
    use super::super::tests::published;
    use super::*;

    #[test]
    fn answers_come_from_the_default_of_raftwire_and_the_better_etcd() {
        let rows = published().rows;
        let answers = answers(&rows);
        let trip = |name: &str| {
            let row = rows.iter().find(|row| row.operation == ROUND_TRIP && row.contender == name);
            row.unwrap().value(&P50)
        };
        let expected = [trip(OURS), trip("etcd 3.6"), trip(TONIC), trip(PLAIN), None, None];
        assert_eq!(answers[1].lines[2].figures, expected);
        assert_eq!(answers[0].lines[1].figures[0], Some(0.0));
    }

    #[test]
    fn the_steps_hold_all_phases() {
        assert_eq!(STEPS.iter().map(|(_, count)| count).sum::<usize>(), PHASES.len());
        let steps = &answers(&published().rows)[2].steps;
        assert_eq!((steps[3].0, steps[3].1.round()), ("fsync", 115.0));
    }
}
