//! The change between two reports, row by row.

use super::row::{
    ALLOCATIONS, Better, CPU, FAILED, FIRST_READ, Measure, P50, Part, RATE, Row, SLOWEST, TIME,
    TRACED,
};
use super::table::{Table, figure};
use super::{PartRun, Report, Run};

#[derive(Debug)]
pub(crate) struct Comparison {
    pub(crate) table: Table,
    /// Only raftwire's rows that are worse or better.
    pub(crate) changed: Table,
    /// How many of raftwire's rows were compared, and how many of them are worse.
    pub(crate) compared: usize,
    pub(crate) worse: usize,
}

impl Comparison {
    pub(crate) fn sentence(&self) -> String {
        let Self { compared, worse, .. } = self;
        let better = self.changed.groups.len() - worse;
        format!("Of {compared} rows of raftwire, {worse} are worse and {better} better.")
    }
}

/// The figures that decide, with the word for a change to the worse.
const COMPARED: [(&Measure, &str); 7] = [
    (&FAILED, "fails"),
    (&SLOWEST, "slower"),
    (&TIME, "slower"),
    (&RATE, "slower"),
    (&FIRST_READ, "slower"),
    (&P50, "slower"),
    (&CPU, "more CPU"),
];

/// Compares the rows that both reports have.
///
/// A row is worse if a figure changed by more than `threshold_percent` and the ranges of the
/// repetitions do not overlap, or if it allocates more. Only raftwire's own rows count; the others
/// show how much the machine itself has changed.
pub(crate) fn compare(old: &Report, new: &Report, threshold_percent: f64) -> Comparison {
    let (mut compared, mut worse) = (0, 0);
    let (mut groups, mut changed) = (Vec::new(), Vec::new());
    for row in &new.rows {
        let same = |old: &&Row| old.is_same_test(row) && old.contender == row.contender;
        let Some(before) = old.rows.iter().find(same) else { continue };
        let mark = judge(before, row, threshold_percent);
        let decides = row.is_ours() && row.contender != TRACED;
        compared += usize::from(decides);
        worse += usize::from(decides && mark.is_some());
        let mut cells = vec![row.operation.clone(), row.place(), row.contender.clone()];
        // A row has either a time or a rate.
        let speed = [&TIME, &FIRST_READ, &SLOWEST]
            .into_iter()
            .find(|it| row.get(it).is_some())
            .unwrap_or(&RATE);
        cells.extend([speed, &P50, &CPU].map(|measure| {
            change_percent(before, row, measure)
                .map_or_else(String::new, |percent| format!("{percent:+.0} %"))
        }));
        cells.extend(
            [before, row].map(|row| row.value(&ALLOCATIONS).map_or_else(String::new, figure)),
        );
        cells.push(match mark {
            Some(mark) if decides => mark.to_owned(),
            Some(mark) => format!("({mark})"),
            None => String::new(),
        });
        if decides && mark.or_else(|| judge(row, before, threshold_percent)).is_some() {
            changed.push(vec![cells.clone()]);
        }
        groups.push(vec![cells]);
    }
    let header =
        ["operation", "input", "contender", "time or rate", "p50", "CPU", "allocs", "now", ""];
    let table = Table {
        title: "Change since the old report".to_owned(),
        note: format!(
            "{} A row is worse if it changed by more than {threshold_percent} % and beyond the \
             range of both runs, or if it allocates more. Only raftwire's rows count. The old command \
             was: {}",
            conditions(old, new),
            old.run.command_line.join(" ")
        ),
        names: 3,
        header: header.map(str::to_owned).to_vec(),
        groups,
    };
    let changed = Table { groups: changed, ..table.clone() }.without_empty_columns();
    Comparison { table: table.without_empty_columns(), changed, compared, worse }
}

fn judge(old: &Row, new: &Row, threshold_percent: f64) -> Option<&'static str> {
    // A stream's pool may grow once more, and proposers share a batch or not: neither is a change.
    let (least, part) = match new.part {
        Part::Codec | Part::Failover => (0.0, 0.0),
        Part::Stream => (0.01, 0.0),
        Part::Snapshot | Part::Commit | Part::Client | Part::Database | Part::Embed => (0.1, 0.1),
    };
    let allocations = old.value(&ALLOCATIONS).zip(new.value(&ALLOCATIONS));
    if allocations.is_some_and(|(old, new)| new > old + least && new > old * (1.0 + part)) {
        return Some("allocates");
    }
    let worse = COMPARED.iter().find(|(measure, _)| {
        let Some((before, after)) = old.get(measure).zip(new.get(measure)) else { return false };
        match measure.better {
            Better::Lower => {
                after.min > before.max
                    && after.value > before.value * (1.0 + threshold_percent / 100.0)
            }
            Better::Higher => {
                after.max < before.min
                    && after.value * (1.0 + threshold_percent / 100.0) < before.value
            }
        }
    });
    worse.map(|(_, mark)| *mark)
}

fn change_percent(old: &Row, new: &Row, measure: &Measure) -> Option<f64> {
    Some((new.value(measure)? / old.value(measure)? - 1.0) * 100.0)
}

/// Says whether the two runs can be compared at all.
fn conditions(old: &Report, new: &Report) -> String {
    let of = |report: &Report| {
        let Run { allocator, mode, .. } = &report.run;
        [
            ("processor", report.machine.cpu.clone()),
            ("kernel", report.machine.kernel.clone()),
            ("compiler", report.versions.rustc.clone()),
            ("profile", report.versions.profile.clone().unwrap_or_else(|| "unknown".to_owned())),
            ("allocator", allocator.clone()),
            ("mode", mode.clone()),
        ]
    };
    let pairs = of(old).into_iter().zip(of(new));
    let durations = new.parts.iter().filter_map(|now| {
        let then = old.parts.iter().find(|then| then.part == now.part)?;
        let duration = |part: &PartRun| ("duration", format!("{} ms", part.measurement_ms));
        Some((duration(then), duration(now)))
    });
    let differences: Vec<String> = (pairs.chain(durations))
        .filter(|(old, new)| old != new)
        .map(|((name, old), (_, new))| format!("{name} {old} then, {new} now"))
        .collect();
    if differences.is_empty() {
        return "Same machine, compiler, allocator and mode.".to_owned();
    }
    format!("NOT the same conditions: {}.", differences.join("; "))
}

#[cfg(test)]
mod tests {
    use super::super::row::tests::row;
    use super::super::row::{EVERY, OURS, TONIC};
    use super::super::tests::report;
    use super::*;

    fn rate(contender: &str, rate: f64) -> Report {
        Report { rows: vec![row(EVERY, contender, &RATE, rate)], ..Report::default() }
    }

    #[test]
    fn slower_means_beyond_the_threshold_and_the_range() {
        let worse = |new: f64| compare(&rate(OURS, 1e6), &rate(OURS, new), 10.0).worse;
        // The repetitions lie 5 % around the median.
        assert_eq!([1e6, 0.92e6, 0.8e6, 2e6].map(worse), [0, 0, 1, 0]);
    }

    #[test]
    fn names_a_different_duration() {
        let lasting = |measurement_ms| {
            let (conditions, contenders) = Default::default();
            let (part, elapsed_s, repetitions) = (Part::Client, 0.0, 3);
            let part =
                PartRun { part, elapsed_s, repetitions, measurement_ms, conditions, contenders };
            Report { parts: vec![part], ..Report::default() }
        };
        assert!(conditions(&lasting(250.0), &lasting(250.0)).starts_with("Same"));
        let text = conditions(&lasting(250.0), &lasting(1000.0));
        assert_eq!(text, "NOT the same conditions: duration 250 ms then, 1000 ms now.");
    }

    #[test]
    fn more_allocations_or_cpu_are_worse() {
        let old = rate(OURS, 1e6);
        let mut new = old.clone();
        new.rows[0].set(&ALLOCATIONS, [0.1]);
        assert_eq!(compare(&old, &new, 10.0).worse, 1);
        let mut old = old;
        old.rows[0].set(&CPU, [1.0]);
        new.rows[0] = old.rows[0].clone();
        new.rows[0].set(&CPU, [1.2]);
        assert!(compare(&old, &new, 10.0).table.to_string().contains("more CPU"));
    }

    #[test]
    fn other_contenders_are_shown_and_do_not_count() {
        let comparison = compare(&rate(TONIC, 1e6), &rate(TONIC, 1e5), 10.0);
        assert_eq!((comparison.compared, comparison.worse), (0, 0));
        assert!(comparison.table.to_string().contains("(slower)"));
    }

    #[test]
    fn names_different_conditions() {
        let same = compare(&report(), &report(), 10.0);
        assert!(same.table.note.starts_with("Same machine") && same.worse == 0);
        let mut new = report();
        new.run.allocator = "mimalloc".to_owned();
        assert!(compare(&report(), &new, 10.0).table.note.starts_with("NOT the same"));
    }

    #[test]
    fn reads_reports_of_older_schemas() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/report-3.json");
        let old = Report::read(path.as_ref()).unwrap();
        for part in [Part::Codec, Part::Stream, Part::Commit] {
            let rows = old.rows.iter().filter(|row| row.part == part && row.is_ours());
            assert!(rows.clone().count() > 1, "{part:?}");
            for row in rows {
                let figures = COMPARED.iter().filter(|(measure, _)| row.get(measure).is_some());
                assert!(figures.count() > 0 && row.get(&ALLOCATIONS).is_some(), "{row:?}");
            }
        }
        let same = compare(&old, &old, 10.0);
        assert_eq!((same.worse, same.table.groups.len()), (0, old.rows.len()));
    }
}
