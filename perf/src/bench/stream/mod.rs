//! Measures moving raft messages between two processes over loopback.

mod bare;
pub(crate) mod end;
mod message;
mod ours;
mod pair;
mod plain;
mod protocol;
pub(super) mod snapshot;
mod stub;
mod tls;
mod tonic;
mod transport;

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::time::Duration;

use super::error::BenchError;
use super::etcd::contenders;
use super::process::Contender;
use super::progress::Progress;
use super::report::row::{
    BARE_SOCKET, BY_REQUESTS, EVERY, FROM_ETCD, LAST_RELEASE, OURS, PLAIN, Part, RATE, ROUND_TRIP,
    Row, SPARSE, SYSCALLS, THROUGHPUT, TLS, TO_ETCD, TONIC,
};
use super::report::{About, PartRun, Report};
use super::scratch::{Scratch, remove_on_signals};
use super::shape::{STREAM_GRID, Shape};
use super::syscalls::Counter;
use super::trial::{Plan, Settings, Trial, run_trials, summarize};
use pair::{Ends, Pair};
use protocol::{Answers, Run};

const QUICK: (u32, Duration) = (3, Duration::from_millis(60));
/// The plan of a quick run with `--against`.
const AGAINST: (u32, Duration) = (3, Duration::from_millis(100));
const FULL: (u32, Duration) = (5, Duration::from_secs(1));

/// Round trips are slow, and percentiles need many of them.
const ROUND_TRIP_BUDGETS: u32 = 4;

/// Raft leaders limit both.
const WINDOW_MESSAGES_MAX: usize = 1024;
const WINDOW_BYTES_MAX: usize = 32 << 20;

/// etcd queues 64 requests, and drops messages beyond.
const REQUESTS_MAX: u64 = 32;

/// Requests are measured with the smallest shape and with this one.
const LARGE_REQUEST: Shape = STREAM_GRID[5];

/// The start and the end of a counted run take about ten system calls.
const COUNTED_MESSAGES_MIN: u64 = 256;

#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Options of stream")]
pub(crate) struct Options {
    /// Measure this shape instead of the grid: entries x bytes of each, such as 64x1KiB
    #[arg(long = "shape", value_name = "NxBYTES", value_delimiter = ',')]
    shapes: Vec<Shape>,

    /// Measure raftwire over TLS, and with --against etcd etcd too
    #[arg(long)]
    tls: bool,
}

pub(super) fn measure(
    settings: &Settings,
    options: &Options,
    report: &mut Report,
) -> Result<PartRun, BenchError> {
    let plan = settings.plan(if settings.against_etcd() { AGAINST } else { QUICK }, FULL);
    let mut all = rust()?;
    let mut scratch = None;
    if options.tls {
        all.truncate(1);
        remove_on_signals()?;
        scratch = Some(Scratch::inside(&std::env::temp_dir())?);
    }
    let ends = |contender: &Contender| {
        let folder = scratch.as_ref().map(|scratch| scratch.path().to_string_lossy().into_owned());
        Ends { certificates: folder.unwrap_or_default(), ..Ends::of(contender) }
    };
    let about =
        "its own rafthttp in its default configuration, behind the HTTP server that etcd sets up";
    let etcds = contenders(settings, "transport", &[], about, &mut report.notes);
    let by_requests: Vec<_> = iter::once(&all[0])
        .chain(&etcds)
        .map(|contender| Ends { by_requests: true, ..ends(contender) })
        .collect();
    let has_etcd = etcds.last().is_some_and(|last| last.about.contender != LAST_RELEASE);
    all.extend(etcds);
    let mut by_streams: Vec<_> = all.iter().map(ends).collect();
    if has_etcd {
        by_streams.extend(mixed(&by_streams).into_iter().flatten());
    }
    let start = |all: &[Ends]| all.iter().map(Ends::start).collect::<Result<Vec<_>, _>>();

    let shapes = if options.shapes.is_empty() { &STREAM_GRID[..] } else { &options.shapes };
    let progress = Progress::new(shapes.len());
    let mut counter = Counter::new();
    let mut ciphers = BTreeSet::new();
    for shape in shapes {
        let has_round_trips = *shape == STREAM_GRID[0];
        let mut pairs = start(&by_streams)?;
        ciphers.extend(pairs.iter().filter_map(|pair| pair.cipher.clone()));
        let mut compete = |operation, run, pairs: &mut [Pair]| {
            progress.show(format!("{shape}: {operation}"));
            let rows = compete(*shape, operation, run, pairs, &plan, &mut counter)?;
            report.rows.extend(rows);
            Ok::<_, BenchError>(())
        };
        compete(EVERY, run(*shape, Answers::Every, &plan), &mut pairs)?;
        compete(SPARSE, run(*shape, Answers::Sparse, &plan), &mut pairs)?;
        if has_round_trips {
            compete(ROUND_TRIP, run(*shape, Answers::RoundTrip, &plan), &mut pairs)?;
        }
        drop(pairs);
        if has_round_trips || !STREAM_GRID.contains(shape) || *shape == LARGE_REQUEST {
            let run = run(*shape, Answers::Every, &plan);
            let window = run.window.min(REQUESTS_MAX);
            compete(BY_REQUESTS, Run { window, ..run }, &mut start(&by_requests)?)?;
        }
        progress.input_done();
    }
    let mut conditions = BTreeMap::from([("syscalls_by".to_owned(), counter.label())]);
    if options.tls {
        conditions.insert("tls".to_owned(), Vec::from_iter(ciphers).join(", "));
    }
    let abouts = by_streams.into_iter().map(|ends| ends.about);
    Ok(plan.part_run(Part::Stream, conditions, abouts.collect()))
}

/// Returns the transports written in Rust, raftwire first. Each end is this program.
fn rust() -> Result<Vec<Contender>, BenchError> {
    let program =
        std::env::current_exe().map_err(|source| BenchError::io("this program", source))?;
    let contender = |name: &str, transport: &'static str, version: &str, about: &str| Contender {
        about: About::new(name, version, about),
        program: program.clone(),
        arguments: vec!["bench-end", "--transport", transport],
    };
    let raftwire = env!("CARGO_PKG_VERSION");
    let versions = |of: [Option<&str>; 3]| of.map(|it| it.unwrap_or("unknown")).join(", ");
    let [prost, tokio] = [option_env!("RAFTWIRE_PROST"), option_env!("RAFTWIRE_TOKIO")];
    let grpc = versions([option_env!("RAFTWIRE_TONIC"), prost, tokio]);
    let prost = versions([prost, option_env!("RAFTWIRE_TOKIO_UTIL"), tokio]);
    Ok(vec![
        contender(OURS, "raftwire", raftwire, ours::ABOUT),
        contender(PLAIN, "plain", &prost, plain::ABOUT),
        contender(TONIC, "tonic", &grpc, tonic::ABOUT),
        contender(BARE_SOCKET, "bare", raftwire, bare::ABOUT),
    ])
}

/// Connects raftwire, the first of `all`, with the newest etcd, the last one.
///
/// The CPU time of raftwire's end is compared with that of an etcd between two etcds.
fn mixed(all: &[Ends]) -> Option<[Ends; 2]> {
    let (ours, etcd) = (all.first()?, all.last()?);
    let about = |name, leads, follows| {
        let version = format!("{}, {}", ours.about.version, etcd.about.version);
        About::new(name, &version, &format!("{leads} sends MsgApps to {follows}"))
    };
    let [us, them] = [&*ours.about.contender, &*etcd.about.contender];
    Some([
        Ends { about: about(TO_ETCD, us, them), follower: etcd.follower.clone(), ..ours.clone() },
        Ends { about: about(FROM_ETCD, them, us), leader: etcd.leader.clone(), ..ours.clone() },
    ])
}

/// Measures one way of answering with all contenders.
fn compete(
    shape: Shape,
    operation: &str,
    run: Run,
    pairs: &mut [Pair],
    plan: &Plan,
    counter: &mut Counter,
) -> Result<Vec<Row>, BenchError> {
    let trials = run_trials(pairs.len(), plan.repetitions, |at| pairs[at].trial(run))?;
    let syscalls = run_trials(pairs.len(), plan.syscall_counts, |at| {
        let messages = counted_messages(&trials[at], plan.budget, counter);
        pairs[at].syscalls(Run { messages, ..run }, counter)
    })?;
    let measured = pairs.iter().zip(trials).zip(syscalls);
    Ok(measured
        .map(|((pair, trials), syscalls)| {
            let medium = if pair.cipher.is_some() { TLS } else { "loopback" };
            let mut row = Row::new(Part::Stream, operation, shape, medium, &pair.name);
            summarize(&mut row, &trials);
            row.set(&SYSCALLS, syscalls.into_iter().flatten());
            let megabytes = shape.payload_bytes() as f64 / 1e6;
            row.set(&THROUGHPUT, row.value(&RATE).map(|rate| rate * megabytes));
            row
        })
        .collect())
}

fn run(shape: Shape, answers: Answers, plan: &Plan) -> Run {
    let window = (WINDOW_BYTES_MAX / shape.payload_bytes().max(1)).clamp(1, WINDOW_MESSAGES_MAX);
    let (window, budget) = match answers {
        Answers::RoundTrip => (1, plan.budget * ROUND_TRIP_BUDGETS),
        _ => (window as u64, plan.budget),
    };
    Run {
        entries: shape.entries,
        bytes: shape.bytes,
        window,
        answers,
        messages: 0,
        duration_ms: u64::try_from(budget.as_millis()).unwrap_or(u64::MAX),
        warmup_ms: 0,
        seed: plan.seed,
    }
}

/// Returns how many messages `budget` suffices for while system calls are counted.
fn counted_messages(trials: &[Trial], budget: Duration, counter: &Counter) -> u64 {
    let messages: u64 = trials.iter().map(|trial| trial.operations).sum();
    let seconds: f64 = trials.iter().map(|trial| trial.seconds).sum();
    let counted = messages as f64 / seconds * budget.as_secs_f64() / counter.slowdown();
    #[allow(clippy::cast_possible_truncation, reason = "an estimate")]
    let counted = counted as u64;
    counted.max(COUNTED_MESSAGES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_is_1024_messages_or_32_mib() {
        let plan =
            Plan { repetitions: 1, budget: Duration::from_millis(100), syscall_counts: 1, seed: 1 };
        let windows = STREAM_GRID.map(|shape| run(shape, Answers::Every, &plan).window);
        assert_eq!(windows, [1024, 1024, 1024, 1024, 512, 512, 32]);
        let round_trip = run(STREAM_GRID[0], Answers::RoundTrip, &plan);
        assert_eq!((round_trip.window, round_trip.duration_ms), (1, 400));
    }
}
