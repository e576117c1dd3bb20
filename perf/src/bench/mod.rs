//! `raftwire bench` measures raftwire beside other programs that do the same work.
//!
//! Each part (`codec`, `stream`, `commit`, `client`, `database`) adds rows to a [`report::Report`]. Everything that is
//! shown, written and compared is made from those rows.

mod client;
mod codec;
mod commit;
mod database;
mod distance;
mod embed;
pub(crate) mod error;
mod etcd;
mod failover;
mod launch;
mod leftovers;
pub(crate) mod machine;
pub(crate) mod medium;
mod objects;
pub(crate) mod process;
mod progress;
mod release;
pub(crate) mod report;
pub(crate) mod room;
mod schedule;
pub(crate) mod scratch;
mod server;
mod shape;
mod stream;
mod syscalls;
mod trial;
mod values;

use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Instant, SystemTime};

use crate::allocator::{self, Allocator};
use error::BenchError;
use machine::{Machine, ProcessorTime, Versions};
use report::{Report, Run, SCHEMA, View, compare};
use trial::Settings;

pub(crate) use commit::member::run as run_member;
pub(crate) use database::ours::run as run_database;
pub(crate) use embed::program::run as run_embedded;
pub(crate) use stream::end::{Args as EndArgs, run as run_end};

/// Measures a cluster, the transport, the codec, and the database
///
/// Without a command it measures all except `snapshot`, `embed` and `failover`, but the database only with `--full` or
/// `--against`, and prints one screen. Each command prints its tables, and has options of its own.
///
/// The codec is measured beside codecs on prost, quick-protobuf and buffa. The transport is measured beside a tonic
/// stream, and beside prost over a length-delimited codec. `--against etcd` adds etcd's own code to
/// all parts except `embed`.
///
/// Exit codes: 0 measured. 1 answers were wrong, members disagreed, a captured stream was
/// malformed, or `--compare` found a row worse. 2 usage or I/O.
#[derive(Debug, clap::Args)]
#[command(disable_help_subcommand = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    part: Option<PartArgs>,

    #[command(flatten)]
    settings: Settings,

    /// Run on this allocator [default: system]
    #[arg(long, global = true, value_enum)]
    allocator: Option<Allocator>,

    /// Write report.html and report.json into this directory
    #[arg(long, global = true, value_name = "DIR")]
    out: Option<PathBuf>,

    /// Measure nothing, and show this report. Its losses follow today's rule
    #[arg(long, value_name = "REPORT.json", conflicts_with_all = ["full", "against", "last_release"])]
    from: Option<PathBuf>,

    /// Print the change since this report, and exit with 1 if raftwire is worse or no row is in both
    #[arg(long, global = true, value_name = "OLD.json")]
    compare: Option<PathBuf>,

    /// How many percent worse a figure may be, if it is beyond the range of the repetitions too
    #[arg(long, global = true, value_name = "PCT", default_value_t = 10.0, requires = "compare")]
    threshold: f64,

    /// Print all tables, the settings and each bound [default: one screen, or the tables of the
    /// command]
    #[arg(long, global = true, conflicts_with = "json")]
    verbose: bool,

    /// Print the report as JSON instead of text
    #[arg(long, global = true)]
    json: bool,
}

/// What to measure.
#[derive(Debug, clap::Subcommand)]
enum PartArgs {
    /// Measures encoding and decoding messages in memory
    Codec(codec::Options),
    /// Measures moving messages between two processes over loopback
    Stream(stream::Options),
    /// Measures sending a snapshot with its database between two processes
    Snapshot(stream::snapshot::Options),
    /// Measures committing values in a cluster of processes, with a log on disk
    Commit(commit::Options),
    /// Measures a cluster through etcd's API, the way clients see it
    Client(client::Options),
    /// Measures the database file, and the key-value store
    Database(database::Options),
    /// Measures clusters of openraft and of raft-rs, on raftwire and on other networks, and many groups
    Embed(embed::Options),
    /// Measures what clients notice when the leader is killed, is stopped, or hangs
    Failover(failover::Options),
}

impl PartArgs {
    fn name(&self) -> &'static str {
        match self {
            Self::Codec(_) => "codec",
            Self::Stream(_) => "stream",
            Self::Snapshot(_) => "snapshot",
            Self::Commit(_) => "commit",
            Self::Client(_) => "client",
            Self::Database(_) => "database",
            Self::Embed(_) => "embed",
            Self::Failover(_) => "failover",
        }
    }
}

/// Measures, and returns the command's exit status.
pub(crate) fn run(args: &Args) -> ExitCode {
    measure(args).unwrap_or_else(|error| {
        eprintln!("raftwire bench: {error}");
        ExitCode::from(error.exit_status())
    })
}

fn measure(args: &Args) -> Result<ExitCode, BenchError> {
    if let Some(allocator) = args.allocator {
        allocator::ensure(allocator).map_err(BenchError::Restart)?;
    }
    if let Some(PartArgs::Codec(options)) = &args.part
        && options.counts_only()
    {
        return options.count().map(|()| ExitCode::SUCCESS);
    }
    // Problems with files are reported before the measurement, not after it.
    let old = args.compare.as_deref().map(Report::read).transpose()?;
    if let Some(folder) = &args.out {
        create(folder)?;
    }

    let report = match (&args.from, &args.part) {
        (Some(_), Some(_)) => {
            return Err(BenchError::Usage("--from shows a whole report; name no part"));
        }
        (Some(path), None) => Report::read(path)?,
        (None, _) => measure_parts(args)?,
    };
    let change = old.map(|old| compare(&old, &report, args.threshold));
    if let Some(folder) = &args.out {
        report.write(change.as_ref(), folder)?;
    }
    let mut out = std::io::stdout().lock();
    let printed = if args.json {
        serde_json::to_writer(&mut out, &report).map_err(Into::into).and_then(|()| writeln!(out))
    } else {
        let view = match report.parts[..] {
            _ if args.verbose => View::Everything,
            [_] => View::Tables,
            _ => View::Answers,
        };
        out.write_all(report.text(view, change.as_ref()).as_bytes()).and_then(|()| {
            match &args.out {
                Some(folder) => {
                    writeln!(out, "Written: {}/report.html and report.json", folder.display())
                }
                None => Ok(()),
            }
        })
    };
    if let Some(source) = printed.err().filter(|error| error.kind() != ErrorKind::BrokenPipe) {
        return Err(BenchError::io("standard output", source));
    }
    if change.as_ref().is_some_and(|change| change.compared == 0) {
        eprintln!("raftwire bench: the old report has none of these rows; repeat its options");
        return Ok(ExitCode::FAILURE);
    }
    Ok(ExitCode::from(u8::from(change.is_some_and(|change| change.worse > 0))))
}

fn measure_parts(args: &Args) -> Result<Report, BenchError> {
    let (began, time) = (Instant::now(), ProcessorTime::now());
    let settings = &args.settings;
    let mut report = begin(settings);
    let mut all = vec![
        PartArgs::Client(client::Options::beside_other_parts()),
        PartArgs::Codec(codec::Options::default()),
        PartArgs::Stream(stream::Options::default()),
        PartArgs::Commit(commit::Options::default()),
    ];
    // The quick run must take less than 90 s, which the other parts need.
    if settings.full || settings.against_etcd() {
        all.push(PartArgs::Database(database::Options::default()));
    }
    let parts = args.part.as_ref().map_or(&all[..], std::slice::from_ref);
    for (number, part) in (1..).zip(parts) {
        // A program that asks for JSON may take any line on standard error for a failure.
        progress::begin_part(format!("[{number}/{}] {:<8}", parts.len(), part.name()), !args.json);
        let began = Instant::now();
        let mut run = match part {
            PartArgs::Codec(options) => codec::measure(settings, options, &mut report),
            PartArgs::Stream(options) => stream::measure(settings, options, &mut report),
            PartArgs::Snapshot(options) => {
                stream::snapshot::measure(settings, options, &mut report)
            }
            PartArgs::Commit(options) => commit::measure(settings, options, &mut report),
            PartArgs::Client(options) => client::measure(settings, options, &mut report),
            PartArgs::Database(options) => database::measure(settings, options, &mut report),
            PartArgs::Embed(options) => embed::measure(settings, options, &mut report),
            PartArgs::Failover(options) => failover::measure(settings, options, &mut report),
        }?;
        run.elapsed_s = began.elapsed().as_secs_f64();
        report.parts.push(run);
    }
    report.run.elapsed_s = began.elapsed().as_secs_f64();
    report.run.used_by_others = ProcessorTime::now().used_by_others_since(time);
    report.conclude();
    Ok(report)
}

fn create(folder: &Path) -> Result<(), BenchError> {
    std::fs::create_dir_all(folder).map_err(|source| match source.kind() {
        ErrorKind::AlreadyExists => BenchError::Folder {
            path: folder.to_owned(),
            reason: "a file; --out needs a directory".to_owned(),
        },
        _ => BenchError::io(folder, source),
    })
}

fn begin(settings: &Settings) -> Report {
    let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    Report {
        schema: SCHEMA.to_owned(),
        machine: Machine::here(),
        versions: Versions::built(),
        run: Run {
            command_line: std::env::args().collect(),
            started_unix_s: since_epoch.map_or(0, |since| since.as_secs()),
            mode: if settings.full { "full" } else { "quick" }.to_owned(),
            allocator: Allocator::current().label().to_owned(),
            seed: settings.seed,
            ..Run::default()
        },
        ..Report::default()
    }
}
