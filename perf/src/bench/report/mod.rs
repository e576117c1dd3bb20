//! The report of a run. `docs/ci.md` documents its keys.
//!
//! Each part of the benchmark adds [`row::Row`]s. Tables, verdicts and comparisons read nothing else.

mod answer;
mod compare;
mod headline;
mod loss;
mod old;
pub(crate) mod publish;
pub(crate) mod row;
mod screen;
mod table;
mod verdict;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::error::BenchError;
use super::machine::{Machine, Versions};
pub(crate) use compare::{Comparison, compare};
use loss::Loss;
use row::{Part, Row};
pub(crate) use screen::View;
pub(crate) use table::escape;
use verdict::Verdict;

/// A change of meaning changes this number.
pub(crate) const SCHEMA: &str = "raftwire-bench/5";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) schema: String,
    pub(crate) machine: Machine,
    pub(crate) versions: Versions,
    pub(crate) run: Run,
    pub(crate) parts: Vec<PartRun>,
    pub(crate) rows: Vec<Row>,
    #[serde(skip_deserializing)]
    pub(crate) verdicts: Vec<Verdict>,
    #[serde(default)]
    pub(crate) losses: Vec<Loss>,
    /// The losses that chance may explain.
    #[serde(default)]
    pub(crate) unclear_losses: Vec<Loss>,
    #[serde(default)]
    pub(crate) loss_rule: String,
    pub(crate) notes: Vec<String>,
}

/// How the command was run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) command_line: Vec<String>,
    pub(crate) started_unix_s: u64,
    pub(crate) elapsed_s: f64,
    pub(crate) mode: String,
    pub(crate) allocator: String,
    pub(crate) seed: u64,
    /// The part of the processors' time that other programs took during the run, 0 to 1.
    #[serde(default)]
    pub(crate) used_by_others: f64,
}

/// How one part was measured.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct PartRun {
    pub(crate) part: Part,
    pub(crate) elapsed_s: f64,
    pub(crate) repetitions: u32,
    /// The time of one repetition of one row.
    pub(crate) measurement_ms: f64,
    pub(crate) conditions: BTreeMap<String, String>,
    pub(crate) contenders: Vec<About>,
}

/// A contender's version and settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct About {
    pub(crate) contender: String,
    pub(crate) version: String,
    pub(crate) settings: String,
}

impl About {
    pub(crate) fn new(contender: &str, version: &str, settings: &str) -> Self {
        let [contender, version, settings] = [contender, version, settings].map(str::to_owned);
        Self { contender, version, settings }
    }
}

/// Times are not reliable if other programs use more of the processors.
pub(crate) const USED_BY_OTHERS_MAX: f64 = 0.1;

impl Report {
    /// Derives the verdicts and the losses, once all rows are there.
    pub(crate) fn conclude(&mut self) {
        self.verdicts = verdict::verdicts(&self.rows);
        (self.losses, self.unclear_losses) = loss::losses(&self.rows);
        loss::RULE.clone_into(&mut self.loss_rule);
    }

    /// Returns a sentence on what the list of clear losses leaves out, if the run has rivals.
    fn left_out(&self) -> Option<String> {
        let count = self.unclear_losses.len();
        self.rows.iter().find_map(Row::rival).map(|_| {
            format!("Left out: {count} losses that are below 1.25, tiny, or may be by chance.")
        })
    }

    /// Returns the notes for the text.
    ///
    /// Old reports also compare etcd with the figures of another machine. Only the JSON keeps those notes.
    fn shown_notes(&self) -> impl Iterator<Item = &String> {
        self.notes.iter().filter(|note| !(note.contains(", earlier ") && note.ends_with(" %)")))
    }

    pub(crate) fn is_reliable(&self) -> bool {
        self.run.used_by_others <= USED_BY_OTHERS_MAX
    }

    /// Writes `report.json` and `report.html` into `folder`.
    pub(crate) fn write(
        &self,
        change: Option<&Comparison>,
        folder: &Path,
    ) -> Result<(), BenchError> {
        let json = folder.join("report.json");
        let write = || {
            let mut file = BufWriter::new(File::create(&json)?);
            serde_json::to_writer(&mut file, self)?;
            file.flush()
        };
        write().map_err(|source| BenchError::io(&json, source))?;
        let page = folder.join("report.html");
        std::fs::write(&page, self.page(change)).map_err(|source| BenchError::io(&page, source))
    }

    /// Reads a report of this schema, or of an older one. Its verdicts and losses follow today's rules.
    pub(crate) fn read(path: &Path) -> Result<Self, BenchError> {
        let refuse = |reason: String| BenchError::Report { path: path.to_owned(), reason };
        let text = std::fs::read(path).map_err(|error| refuse(error.to_string()))?;
        let report: serde_json::Value = serde_json::from_slice(&text)
            .map_err(|error| refuse(format!("not a report: {error}")))?;
        let read = match report["schema"].as_str() {
            // The schema 4 differs only in its verdicts, which are computed again.
            Some(SCHEMA | "raftwire-bench/4") => serde_json::from_value(report),
            Some("raftwire-bench/2" | "raftwire-bench/3") => old::convert(&report),
            other => {
                return Err(refuse(format!(
                    "its schema is {}, expected {SCHEMA} or raftwire-bench/2 to 4",
                    other.unwrap_or("missing")
                )));
            }
        };
        let mut report: Self = read.map_err(|error| refuse(error.to_string()))?;
        SCHEMA.clone_into(&mut report.schema);
        report.conclude();
        Ok(report)
    }

    /// Describes the machine, the settings and the contenders.
    fn conditions(&self) -> Vec<(String, String)> {
        let Self { machine, versions, run, .. } = self;
        let commit = versions.commit.as_deref().unwrap_or("an unknown commit");
        let profile = versions.profile.as_ref().map(|name| format!(", profile {name}"));
        let conditions = [
            ("machine", machine.to_string()),
            (
                "built",
                format!(
                    "raftwire {} at {commit}{}, {}, {}",
                    versions.raftwire,
                    profile.unwrap_or_default(),
                    versions.rustc,
                    versions.target
                ),
            ),
            (
                "run",
                format!(
                    "{} mode, seed {}, allocator {}, {:.0} s",
                    run.mode, run.seed, run.allocator, run.elapsed_s
                ),
            ),
            ("command", run.command_line.join(" ")),
        ]
        .map(|(name, value)| (name.to_owned(), value));
        let parts = self.parts.iter().map(|part| {
            let mut words = format!(
                "{} repetitions of {} ms, {:.0} s in all",
                part.repetitions, part.measurement_ms, part.elapsed_s
            );
            for (name, value) in &part.conditions {
                words += &format!("; {}: {value}", name.replace('_', " "));
            }
            (format!("{:?}", part.part).to_lowercase(), words)
        });
        let contenders = self.parts.iter().flat_map(|part| &part.contenders).map(|about| {
            let About { contender, version, settings } = about;
            ("contender".to_owned(), format!("{contender} ({version}): {settings}"))
        });
        conditions.into_iter().chain(parts).chain(contenders).collect()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::row::tests::row;
    use super::row::{COMMIT, ENCODE, EVERY, OURS, PLAIN, RATE, TIME, TONIC};
    use super::*;

    /// A report with rows of each part.
    pub(crate) fn report() -> Report {
        let commit = |contender, rate| Row {
            part: Part::Commit,
            input: "256 proposers".to_owned(),
            medium: "disk".to_owned(),
            ..row(COMMIT, contender, &RATE, rate)
        };
        let mut report = Report {
            schema: SCHEMA.to_owned(),
            rows: vec![
                row(ENCODE, OURS, &TIME, 20.0),
                row(ENCODE, PLAIN, &TIME, 40.0),
                row(EVERY, OURS, &RATE, 9e5),
                row(EVERY, TONIC, &RATE, 3e5),
                commit(OURS, 9e4),
                commit("etcd 3.6", 3e4),
            ],
            notes: vec!["a < b".to_owned()],
            ..Report::default()
        };
        report.conclude();
        report
    }

    /// Returns a published report with etcd.
    pub(crate) fn published() -> Report {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/report-4.json");
        Report { notes: Vec::new(), ..Report::read(path.as_ref()).unwrap() }
    }

    #[test]
    fn only_the_json_keeps_comparisons_with_another_machine() {
        let note = "etcd 3.6, encode 1x64: time is 234 ns, earlier 122 to 122 (+92 %)";
        let mut report = report();
        report.notes.push(note.to_owned());
        for view in [View::Answers, View::Tables, View::Everything] {
            let text = report.text(view, None);
            assert!(text.contains("Note: a < b") && !text.contains("earlier 122"), "{text}");
        }
        assert!(!report.page(None).contains("earlier 122"));
        assert!(serde_json::to_string(&report).unwrap().contains(note));
    }

    #[test]
    fn is_read_as_it_was_written() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("report.json");
        let mut report = report();
        report.write(None, folder.path()).unwrap();
        assert_eq!(Report::read(&path).unwrap(), report);
        report.schema = "raftwire-bench/1".to_owned();
        report.write(None, folder.path()).unwrap();
        assert!(Report::read(&path).unwrap_err().to_string().contains("raftwire-bench/1"));
        std::fs::write(&path, "{").unwrap();
        assert!(Report::read(&path).unwrap_err().to_string().contains("not a report"));
    }
}
