//! Writes the figures of the reports in `perf/reports` into the manual.
//!
//! A page marks each place with the lines `<!-- figures:NAME -->` and `<!-- /figures -->`.

mod picture;
mod tables;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use super::Report;
use super::loss::{self, Loss};
use super::row::{Measure, Metric, OURS, Row, best};
use super::table::{Table, figure};
use crate::bench::medium::TMPFS;

const REPORTS: &str = "perf/reports";
const PAGES: [&str; 2] = ["README.md", "docs/results.md"];
const PICTURE: &str = "docs/speed.svg";
const BEGIN: &str = "<!-- figures:";
const END: &str = "<!-- /figures -->";

/// The number of loads that the README lists as losses.
const README_LOSSES_MAX: usize = 4;
/// The number of loads that `docs/results.md` lists as losses.
const RESULTS_LOSSES_MAX: usize = 5;
/// The number of metrics that `docs/results.md` names for each load in its list of losses.
const LOST_METRICS_MAX: usize = 4;

/// The list of losses omits metrics with these prefixes, because they are parts of other metrics or follow from them.
const DERIVED_METRICS: [&str; 8] =
    ["leader_", "follower_", "pass_", "cpu_above", "share_", "relayed_per", "round_", "through"];

/// Rewrites the pages and the picture of a checkout. No file changes unless all can be rendered.
pub(crate) fn run(checkout: &Path) -> ExitCode {
    let write = |(path, text): (PathBuf, String)| fs::write(&path, text).map_err(named(&path));
    match render(checkout).and_then(|files| files.into_iter().try_for_each(write)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("raftwire bench-publish: {error}");
            ExitCode::from(2)
        }
    }
}

/// Returns each published file with its new contents.
fn render(checkout: &Path) -> Result<Vec<(PathBuf, String)>, String> {
    let published = Published::read(&checkout.join(REPORTS))?;
    let mut files = vec![(checkout.join(PICTURE), picture::draw(&published)?)];
    for path in PAGES.map(|page| checkout.join(page)) {
        let page = fs::read_to_string(&path).map_err(named(&path))?;
        let page = fill(&page, |name| published.block(name)).map_err(named(&path))?;
        files.push((path, page));
    }
    Ok(files)
}

fn named<E: ToString>(path: &Path) -> impl Fn(E) -> String {
    move |error| format!("{}: {}", path.display(), error.to_string())
}

/// Regenerates the marked sections of a page.
///
/// A section starts with [`BEGIN`] and its name, and ends with [`END`]. `block` returns the new text for a name.
fn fill(page: &str, block: impl Fn(&str) -> Result<String, String>) -> Result<String, String> {
    let mut parts = page.split(BEGIN);
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let name = part.split_whitespace().next().unwrap_or_default();
        let (_, rest) =
            part.split_once(END).ok_or_else(|| format!("figures:{name} lacks {END}"))?;
        filled += &format!("{BEGIN}{name} -->\n{}{END}{rest}", block(name)?);
    }
    Ok(filled)
}

struct Published {
    /// The name of each file and its report, without the rows. The newest comes first.
    reports: Vec<(String, Report)>,
    /// The rows of each load come from the newest report that has it, so no ratio mixes two runs.
    rows: Vec<Row>,
}

impl Published {
    fn read(folder: &Path) -> Result<Self, String> {
        let mut reports = Vec::new();
        for file in fs::read_dir(folder).map_err(named(folder))? {
            let file = file.map_err(named(folder))?;
            if let Some(name) = file.file_name().to_string_lossy().strip_suffix(".json") {
                let report = Report::read(&file.path()).map_err(|error| error.to_string())?;
                reports.push((name.to_owned(), report));
            }
        }
        Ok(Self::new(reports))
    }

    fn new(mut reports: Vec<(String, Report)>) -> Self {
        reports.sort_by_key(|(name, report)| (Reverse(report.run.started_unix_s), name.clone()));
        let mut rows: Vec<Row> = Vec::new();
        for (_, report) in &mut reports {
            let mut own = std::mem::take(&mut report.rows);
            own.retain(|row| row.medium != TMPFS && !rows.iter().any(|it| it.is_same_test(row)));
            rows.extend(own);
        }
        Self { reports, rows }
    }

    /// Returns raftwire's row for a load.
    fn load(&self, operation: &str, input: &str) -> Result<&Row, String> {
        let is_wanted = |row: &&Row| {
            (&*row.operation, &*row.input, &*row.contender) == (operation, input, OURS)
        };
        let found = self.rows.iter().find(is_wanted);
        found.ok_or_else(|| format!("no report has {operation}, {input}. Run {REPORTS}/publish.sh"))
    }

    /// Returns a contender's figure for the same load as the row `ours`. For etcd, it takes the better version.
    fn metric<'a>(&'a self, ours: &'a Row, measure: &Measure, of: &str) -> Option<&'a Metric> {
        if of == OURS { ours.get(measure) } else { best(&self.rows, ours, measure, of) }
    }

    fn block(&self, name: &str) -> Result<String, String> {
        let list = |lines: &[String]| lines.iter().map(|line| format!("- {line}\n")).collect();
        Ok(match name {
            "reports" => self.sources().markdown(),
            "largest-losses" => {
                let is_speed = |metric: &str| {
                    ["rate", "time", "p50", "first_read", "gap", "failed"].contains(&metric)
                };
                let mut lines = loss::lines(&self.losses(is_speed), 1);
                lines.truncate(README_LOSSES_MAX);
                list(&lines)
            }
            "losses" => {
                let is_own =
                    |metric: &str| !DERIVED_METRICS.iter().any(|it| metric.starts_with(it));
                let mut lines = loss::lines(&self.losses(is_own), LOST_METRICS_MAX);
                // A line begins with its load. The first one of a load has the rival that is furthest ahead.
                let mut loads = BTreeSet::new();
                lines.retain(|line| loads.insert(line.split(": ").next().map(str::to_owned)));
                lines.truncate(RESULTS_LOSSES_MAX);
                list(&lines)
            }
            _ => tables::table(self, name)?.markdown(),
        })
    }

    /// Returns the clear losses in the chosen metrics.
    fn losses(&self, is_chosen: impl Fn(&str) -> bool) -> Vec<Loss> {
        let (clear, _) = loss::losses(&self.rows);
        clear.into_iter().filter(|loss| is_chosen(&loss.metric)).collect()
    }

    /// Returns a table with the commit, the machine and the duration of each report.
    fn sources(&self) -> Table {
        let cells = |(name, report): &(String, Report)| {
            let Report { machine, versions, run, .. } = report;
            let cpu = machine.cpu.replace("(R)", "").replace(" Processor", "");
            let doubt = if report.is_reliable() { "" } else { ", **busy with other programs**" };
            vec![
                format!("[{name}](../{REPORTS}/{name}.json)"),
                versions.commit.clone().unwrap_or_default(),
                format!("{} cores of {cpu}{doubt}", machine.cores),
                format!("{:.1}", run.elapsed_s / 60.0),
            ]
        };
        let mut rows: Vec<_> = self.reports.iter().map(cells).collect();
        rows.sort();
        let header = ["report", "commit", "machine", "minutes"].map(str::to_owned).into();
        Table { header, groups: vec![rows], ..Table::default() }
    }
}

/// Writes a metric as `median (lowest–highest)`, in multiples of `unit`.
///
/// The median has three significant digits if the range is narrow, and two otherwise.
fn spread(metric: &Metric, unit: f64) -> String {
    let [value, min, max] = [metric.value, metric.min, metric.max].map(|number| number / unit);
    let magnitude = |number: f64| number.log10().floor();
    let rounded = |number: f64, last: f64| {
        if number <= 0.0 {
            return "0".to_owned();
        }
        let last = last.min(magnitude(number));
        let step = 10_f64.powf(last);
        let near = (number / step).round() * step;
        let decimals = (0_u8..9).take_while(|&places| f64::from(places) < -last).count();
        if near < 10_000.0 { format!("{near:.decimals$}") } else { figure(near) }
    };
    // There is no range to show if all trials agree, or if there was only one.
    if max <= min {
        let text = rounded(value, magnitude(value) - 2.0);
        let is_whole = !text.contains('.');
        return if is_whole { &text } else { text.trim_end_matches('0').trim_end_matches('.') }
            .into();
    }
    let size = if value > 0.0 { value } else { max };
    let last = magnitude((max - min) / 2.0).clamp(magnitude(size) - 2.0, magnitude(size) - 1.0);
    let [value, min, max] = [value, min, max].map(|number| rounded(number, last));
    format!("{value} ({min}–{max})")
}

#[cfg(test)]
mod tests {
    use super::super::row::tests::row;
    use super::super::row::{EVERY, RATE, TONIC};
    use super::*;

    #[test]
    fn the_manual_has_the_figures_of_the_reports() {
        let checkout = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
        for (path, text) in render(checkout).unwrap() {
            let is_current = fs::read_to_string(&path).unwrap() == text;
            assert!(is_current, "{path:?}: run `cargo run -p raftwire-perf -- bench-publish .`");
        }
    }

    #[test]
    fn a_load_comes_whole_from_the_newest_report() {
        let report = |started_unix_s, rows| {
            let mut report = Report { rows, ..Report::default() };
            report.run.started_unix_s = started_unix_s;
            (String::new(), report)
        };
        let old = report(1, vec![row(EVERY, OURS, &RATE, 1.0), row(EVERY, TONIC, &RATE, 9.0)]);
        let published = Published::new(vec![old, report(2, vec![row(EVERY, OURS, &RATE, 2.0)])]);
        let ours = published.load(EVERY, "1x64").unwrap();
        let rate = |of| published.metric(ours, &RATE, of).map(|it| it.value);
        assert_eq!([OURS, TONIC].map(rate), [Some(2.0), None]);
        assert!(published.load(EVERY, "1x1MiB").unwrap_err().contains("no report has send"));
    }

    #[test]
    fn only_the_text_between_marks_changes() {
        let fill = |page| fill(page, |name| Ok(format!("new {name}\n")));
        let page = "a\n<!-- figures:x -->\nold\n<!-- /figures -->\nb";
        assert_eq!(fill(page).unwrap(), page.replace("old", "new x"));
        assert!(fill("<!-- figures:x -->\n<!-- figures:y -->\n<!-- /figures -->").is_err());
    }

    #[test]
    fn a_wider_range_leaves_fewer_digits() {
        let written = |trials: &[f64]| {
            let mut row = row(EVERY, OURS, &RATE, 0.0);
            row.set(&RATE, trials.iter().copied());
            spread(row.get(&RATE).unwrap(), 1.0)
        };
        assert_eq!(written(&[98.12, 98.24, 98.41]), "98.2 (98.1–98.4)");
        assert_eq!(written(&[26_100.0, 32_340.0, 37_200.0]), "32 000 (26 000–37 000)");
        assert_eq!(written(&[610.0, 1290.0, 1320.0]), "1300 (600–1300)");
        assert_eq!(written(&[30.2, 34.7, 61.0]), "35 (30–61)");
        assert_eq!(written(&[0.0, 0.0, 0.004]), "0 (0–0.0040)");
        assert_eq!(
            [0.0, 4.0, 70.0, 1.5, 130.0].map(|it| written(&[it])),
            ["0", "4", "70", "1.5", "130"]
        );
    }
}
