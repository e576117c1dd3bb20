//! Measures encoding and decoding in memory, with the codecs and methods of `raftwire-count`.

mod copies;
mod etcd;
mod rivals;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use hdrhistogram::Histogram;
use raftwire_count::contender::{Codec, Operation, Prepared, Timed, Used};
use raftwire_count::{load::Load, ours::Ours, plain::Plain, wire::StreamKind};

use super::error::BenchError;
use super::etcd::contenders;
use super::progress::Progress;
use super::report::row::{
    ALLOCATED, ALLOCATIONS, BUFFA, COPIED, Measure, OURS, PASS_MAX, PASS_P50, PASS_P99, PLAIN,
    Part, QUICK_PROTOBUF, Row, THROUGHPUT, TIME, encode_for,
};
use super::report::{About, PartRun, Report};
use super::schedule::record;
use super::shape::{CODEC_GRID, Shape};
use super::trial::{Plan, Settings, run_trials};
use copies::Direction;
use etcd::Etcd;
use rivals::{Buffa, Quick, Rival};

const QUICK: (u32, Duration) = (3, Duration::from_millis(40));
const FULL: (u32, Duration) = (7, Duration::from_millis(250));

/// A leader encodes each message for all followers of clusters with so many members.
const MEMBERS: [usize; 3] = [3, 5, 7];
/// Encoding for a cluster is measured for a third of the time.
const CLUSTER_PART: u32 = 3;

#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Options of codec")]
pub(crate) struct Options {
    /// Measure this shape instead of the grid: entries x bytes of each, such as 64x1KiB
    #[arg(long = "shape", value_name = "NxBYTES", value_delimiter = ',')]
    shapes: Vec<Shape>,

    /// Measure the messages of this captured stream instead of the grid
    #[arg(long = "captures", value_name = "FILE", conflicts_with = "shapes")]
    captures: Vec<PathBuf>,

    /// Which stream the captured files contain
    #[arg(long, value_parser = stream_kind(), default_value = "msgappv2", requires = "captures")]
    stream: StreamKind,

    /// Only count the copies of one operation on this shape, for valgrind
    #[arg(long, value_name = "NxBYTES", hide = true, requires = "messages")]
    count_only: Option<Shape>,

    /// The least number of messages for --count-only
    #[arg(long, value_name = "N", hide = true, default_value_t)]
    messages: u64,

    /// The operation for --count-only
    #[arg(long, value_enum, hide = true, default_value_t)]
    direction: Direction,

    /// True for the command `bench codec`, and false in a run of all parts.
    #[arg(skip = true)]
    is_only_part: bool,
}

impl Options {
    pub(super) fn counts_only(&self) -> bool {
        self.count_only.is_some()
    }

    /// Counts copies instead of measuring.
    pub(super) fn count(&self) -> Result<(), BenchError> {
        let shape = self.count_only.unwrap_or(CODEC_GRID[0]);
        copies::count(shape, self.messages, self.direction)
    }

    fn loads(&self, seed: u64) -> Result<Vec<Load>, BenchError> {
        if !self.captures.is_empty() {
            let files = self.captures.iter();
            return files.map(|path| captured(path, self.stream)).collect();
        }
        let shapes = if self.shapes.is_empty() { &CODEC_GRID[..] } else { &self.shapes };
        Ok(shapes.iter().map(|shape| Load::steady(*shape, seed)).collect())
    }
}

fn stream_kind() -> impl TypedValueParser<Value = StreamKind> {
    PossibleValuesParser::new(["msgappv2", "message"])
        .map(|name| if name == "message" { StreamKind::Message } else { StreamKind::Msgappv2 })
}

fn captured(path: &Path, kind: StreamKind) -> Result<Load, BenchError> {
    let stream = std::fs::read(path).map_err(|source| BenchError::io(path, source))?;
    let input = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy().into_owned();
    Load::captured(input, kind, stream.into())
        .map_err(|reason| BenchError::Capture { path: path.to_owned(), reason })
}

pub(super) fn measure(
    settings: &Settings,
    options: &Options,
    report: &mut Report,
) -> Result<PartRun, BenchError> {
    let plan = settings.plan(QUICK, FULL);
    let loads = options.loads(settings.seed)?;
    let about = "its own encoder and decoder, unmodified, in a process of their own";
    let programs = contenders(settings, "peer", &["serve"], about, &mut report.notes);
    let mut etcds = programs.iter().map(Etcd::start).collect::<Result<Vec<_>, _>>()?;

    // A quick run of all parts has no time for the further rivals.
    let has_rivals = (options.is_only_part || settings.full) && options.captures.is_empty();
    let is_measured = |it: &Operation| has_rivals || *it != Operation::DecodeInPlace;

    let progress = Progress::new(loads.len());
    for load in &loads {
        for operation in Operation::ALL.into_iter().filter(is_measured) {
            progress.show(format!("{}: {}", load.input, operation.name()));
            let rows =
                compete(load, operation, operation.name(), 1, has_rivals, &mut etcds, &plan)?;
            report.rows.extend(rows);
        }
        // The messages of a captured stream are not all in step.
        for members in MEMBERS.iter().filter(|_| load.shape.is_some()) {
            let operation = encode_for(*members as u64);
            progress.show(format!("{}: {operation}", load.input));
            let plan = Plan { budget: plan.budget / CLUSTER_PART, ..plan };
            let rows =
                compete(load, Operation::Encode, &operation, members - 1, false, &mut [], &plan)?;
            report.rows.extend(rows);
        }
        progress.input_done();
    }
    let rust = [
        About::new(
            OURS,
            env!("CARGO_PKG_VERSION"),
            "Strict mode with every check. The encoder reuses one WriteQueue, gathered 64 slices \
             at a time. The decoder reads into the 256 KiB blocks of a Pool. Each message is \
             dropped before the next one.",
        ),
        About::new(
            PLAIN,
            option_env!("RAFTWIRE_PROST").unwrap_or("unknown"),
            "Messages generated by prost, with payloads in Bytes. The encoder reuses one BytesMut, \
             reserves room once for each frame, and lets prost copy the payloads. The decoder \
             reads into one BytesMut of 256 KiB, and payloads are slices of it. It checks no terms \
             or indexes, and has no limits.",
        ),
    ];
    let rivals = [
        About::new(
            QUICK_PROTOBUF,
            option_env!("RAFTWIRE_QUICK_PROTOBUF").unwrap_or("unknown"),
            rivals::ABOUT,
        ),
        About::new(BUFFA, option_env!("RAFTWIRE_BUFFA").unwrap_or("unknown"), rivals::ABOUT),
    ];
    let contenders = rust
        .into_iter()
        .chain(rivals.into_iter().filter(|_| has_rivals))
        .chain(programs.into_iter().map(|it| it.about));
    Ok(plan.part_run(Part::Codec, BTreeMap::new(), contenders.collect()))
}

/// Measures one operation of all contenders.
fn compete(
    load: &Load,
    operation: Operation,
    name: &str,
    followers: usize,
    has_rivals: bool,
    etcds: &mut [Etcd],
    plan: &Plan,
) -> Result<Vec<Row>, BenchError> {
    let mut all: Vec<Box<dyn Codec>> =
        vec![Box::new(Ours::new(followers)), Box::new(Plain::new(followers))];
    if has_rivals {
        all.push(Box::new(Rival::<Quick>::new(followers)));
        all.push(Box::new(Rival::<Buffa>::new(followers)));
    }
    let names: Vec<String> = all.iter().map(|codec| codec.name().to_owned()).collect();
    let wrong = |at: usize, what: String| BenchError::wrong(&names[at], &load.input, what);
    let mut codecs = Vec::new();
    for (at, codec) in all.iter_mut().enumerate() {
        codecs.push(Prepared::new(codec.as_mut(), load).map_err(|what| wrong(at, what))?);
    }
    let etcds = if Etcd::can(load, operation) { etcds } else { &mut [] };

    let mut used = Vec::new();
    for (at, codec) in codecs.iter_mut().enumerate() {
        let counted = codec.count(operation, load.counted_messages(followers));
        used.push(counted.map_err(|what| wrong(at, what))?);
    }
    // etcd returns only means, so its histograms stay empty.
    let mut passes_ns = vec![histogram(); codecs.len() + etcds.len()];
    let results = run_trials(passes_ns.len(), plan.repetitions, |at| {
        let Some(codec) = codecs.get_mut(at) else {
            return etcds[at - names.len()].measure(load, operation, plan.seed, plan.budget);
        };
        let timed = codec.time(operation, plan.budget, |time| record(&mut passes_ns[at], time));
        Ok((timed.map_err(|what| wrong(at, what))?, used[at]))
    })?;
    let names = names.iter().chain(etcds.iter().map(|etcd| &etcd.name)).enumerate();
    Ok(names.map(|(at, it)| row(load, name, it, &results[at], &passes_ns[at])).collect())
}

/// Returns a histogram from a nanosecond to a minute, with buckets of at most 1 %.
fn histogram() -> Histogram<u64> {
    let histogram = Histogram::new_with_bounds(1, 60_000_000_000, 2);
    histogram.unwrap_or_else(|_| unreachable!("the bounds are valid"))
}

fn row(
    load: &Load,
    operation: &str,
    contender: &str,
    results: &[(Timed, Used)],
    passes: &Histogram<u64>,
) -> Row {
    let mut row = Row::new(Part::Codec, operation, &load.input, "memory", contender);
    row.samples = results.iter().map(|(timed, _)| timed.messages).sum();
    row.set(&TIME, results.iter().map(|(timed, _)| timed.ns_per_message));
    let bytes = load.bytes_per_message();
    row.set(&THROUGHPUT, row.value(&TIME).map(|ns| bytes / ns * 1e3));
    if let Some((_, used)) = results.last() {
        row.set(&ALLOCATIONS, [used.allocations]);
        row.set(&ALLOCATED, [used.allocated_bytes]);
        row.set(&COPIED, used.copied_bytes);
    }
    let quantiles: [(&Measure, f64); 3] = [(&PASS_P50, 0.5), (&PASS_P99, 0.99), (&PASS_MAX, 1.0)];
    for (measure, quantile) in quantiles.into_iter().filter(|_| !passes.is_empty()) {
        let ns = passes.value_at_quantile(quantile) as f64;
        row.set(measure, [ns / load.expected.messages as f64]);
    }
    row
}

#[cfg(test)]
mod tests {
    use super::super::report::row::{DECODE, DECODE_COPIED, ENCODE};
    use super::*;

    #[test]
    fn measures_every_contender() {
        let load = Load::steady(Shape::new(2, 50), 1);
        let plan =
            Plan { repetitions: 2, budget: Duration::from_millis(1), syscall_counts: 0, seed: 1 };
        let rows = compete(&load, Operation::Decode, "decode", 1, true, &mut [], &plan).unwrap();
        // The report finds its rows by these names.
        assert!(rows.iter().map(|row| &row.contender).eq([OURS, PLAIN, QUICK_PROTOBUF, BUFFA]));
        assert_eq!(Operation::ALL.map(Operation::name)[..3], [ENCODE, DECODE, DECODE_COPIED]);
        for row in rows {
            assert_eq!(row.get(&TIME).unwrap().repetitions.len(), 2);
            assert!(row.value(&PASS_MAX) >= row.value(&PASS_P50) && row.value(&COPIED).is_some());
        }
    }
}
