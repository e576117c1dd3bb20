//! The headline of a report, and its sentences on the bounds and the machine.

use super::Report;
use super::row::{
    Better, COMMIT, ENCODE, EVERY, GO_CLIENT, KUBERNETES, Measure, OURS, PUT, Part, RATE, Row, TIME,
};
use super::table::figure;
use super::verdict::Outcome;

/// The candidates, the most interesting first.
///
/// Operation, input, metric, and the words before and after the figure.
const HEADLINES: [(&str, &str, &Measure, &str, &str); 5] = [
    (KUBERNETES, "64 clients of 4KiB, TLS, Go client", &RATE, "serves", "Kubernetes updates/s"),
    (PUT, "256 clients", &RATE, "serves", "puts per second"),
    (COMMIT, "256 proposers", &RATE, "commits", "values per second"),
    (EVERY, "1x1KiB", &RATE, "sends", "messages per second"),
    (ENCODE, "64x1KiB", &TIME, "encodes a message in", "nanoseconds"),
];

/// Returns the headline as a sentence.
pub(super) fn title(report: &Report) -> String {
    let doubt = if report.is_reliable() { "" } else { "NOT RELIABLE: " };
    headline(&report.rows)
        .map_or_else(|| "raftwire bench".to_owned(), |words| doubt.to_owned() + &words)
}

/// Compares one row with its fastest rival.
///
/// A row with a rival comes first, and then one of etcd's Go client, because Kubernetes uses that client.
fn headline(rows: &[Row]) -> Option<String> {
    let mut candidates = Vec::new();
    for (operation, input, measure, verb, unit) in HEADLINES {
        let near = rows.iter().filter(|row| row.distance.is_none());
        for row in near.filter(|row| row.contender == OURS && row.operation == operation) {
            let Some(ours) = row.value(measure) else { continue };
            let rivals = rows.iter().filter(|it| it.is_same_test(row) && it.rival().is_some());
            let speeds = rivals.filter_map(|rival| match measure.better {
                Better::Lower => Some((rival.value(measure)? / ours, &rival.contender)),
                Better::Higher => Some((ours / rival.value(measure)?, &rival.contender)),
            });
            let least = speeds.min_by(|a, b| a.0.total_cmp(&b.0));
            let relation = least.map_or_else(String::new, |(speed, name)| {
                format!(", {} times as fast as {name}", figure(speed))
            });
            let is_go = row.input.contains(GO_CLIENT);
            let client = match row.part {
                Part::Client if is_go => " to etcd's Go client",
                Part::Client => " to its own Rust client",
                _ => "",
            };
            let words = format!("raftwire {verb} {} {unit}{client}{relation}", figure(ours));
            candidates.push(((least.is_some(), is_go, row.input == input), words));
        }
    }
    // The first of the best: `max_by_key` returns the last one.
    candidates.into_iter().rev().max_by_key(|(rank, _)| *rank).map(|(_, words)| words)
}

/// Returns a sentence that says how many of the measured bounds are met.
pub(super) fn bounds(report: &Report) -> Option<String> {
    let count = |outcome| report.verdicts.iter().filter(|it| it.outcome == outcome).count();
    match (count(Outcome::Met), count(Outcome::NotMet)) {
        (0, 0) => None,
        (1, 0) => Some("The measured bound is met.".to_owned()),
        (met, 0) => Some(format!("All {met} measured bounds are met.")),
        (met, missed) => Some(format!("{met} of {} measured bounds are met.", met + missed)),
    }
}

/// Returns a warning if the machine was busy.
pub(super) fn doubt(report: &Report) -> Option<String> {
    let used = report.run.used_by_others * 100.0;
    (!report.is_reliable()).then(|| {
        format!("The times are NOT RELIABLE: other programs used {used:.0} % of the processors.")
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::report;
    use super::super::{View, row::LAST_RELEASE};
    use super::*;

    #[test]
    fn prefers_a_headline_with_peers() {
        let mut report = report();
        assert_eq!(
            title(&report),
            "raftwire commits 90 000 values per second, 3.00 times as fast as etcd 3.6"
        );
        report.rows.pop();
        assert!(
            title(&report).ends_with("900 000 messages per second, 3.00 times as fast as tonic")
        );
        report.rows.truncate(1);
        assert_eq!(title(&report), "raftwire encodes a message in 20.0 nanoseconds");
        report.rows.clear();
        assert_eq!(title(&report), "raftwire bench");
    }

    #[test]
    fn prefers_the_go_client_and_names_any_other() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/report-4-go-client.json");
        let mut report = Report::read(path.as_ref()).unwrap();
        let screen = |report: &Report| report.text(View::Answers, None);
        let text = screen(&report);
        assert!(
            text.contains("2 040 Kubernetes updates/s to etcd's Go client, 2.64 times"),
            "{text}"
        );
        assert!(text.contains("64 Go clients") && !text.contains("64 Rust clients"), "{text}");
        report.rows.retain(|row| !row.input.contains(GO_CLIENT));
        let text = screen(&report);
        assert!(text.contains("to its own Rust client, 3.89") && text.contains("64 Rust clients"));
        for row in report.rows.iter_mut().filter(|row| row.rival().is_some()) {
            LAST_RELEASE.clone_into(&mut row.contender);
        }
        assert_eq!(title(&report), "raftwire serves 19 600 puts per second to its own Rust client");
    }

    #[test]
    fn says_so_when_the_machine_was_busy() {
        let mut report = report();
        assert_eq!(doubt(&report), None);
        report.run.used_by_others = 0.5;
        assert!(title(&report).starts_with("NOT RELIABLE"));
        assert!(doubt(&report).unwrap().contains("used 50 % of the processors"));
    }

    #[test]
    fn counts_only_the_bounds_that_were_measured() {
        let mut report = report();
        assert_eq!(bounds(&report).unwrap(), "The measured bound is met.");
        report.verdicts[0].outcome = Outcome::NotMet;
        assert_eq!(bounds(&report).unwrap(), "0 of 1 measured bounds are met.");
        report.verdicts.clear();
        assert_eq!(bounds(&report), None);
    }
}
