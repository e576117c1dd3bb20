//! Measures the database beside bbolt, and the key-value store beside etcd's mvcc.
//!
//! One real member with much data is measured beside etcd.

mod member;
mod options;
pub(crate) mod ours;
mod upkeep;

use std::path::Path;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::error::{BenchError, TrialError};
use super::etcd::contenders;
use super::medium::{DISK, folder_on_disk};
use super::objects::Objects;
use super::process::{Consumed, Contender, Process};
use super::progress::Progress;
use super::report::row::{
    ALLOCATED, ALLOCATIONS, BOLT_COMPACTION, BOLT_OPEN, BOLT_PUT, COLD_RESTART, CPU, MEMORY,
    MVCC_PUT, MVCC_RANGE, MVCC_SCAN, MVCC_WATCH, OURS, Part, RESTART, Row,
};
use super::report::{PartRun, Report};
use super::room::expect_room_for_data;
use super::scratch::{Scratch, remove_on_signals};
use super::server;
use super::shape::Shape;
use super::trial::{Plan, Settings, run_trials};
use super::values::Values;
use crate::member::usage::anonymous_memory_bytes;
use member::{Cache, Member};
use options::Data;
pub(crate) use options::Options;
use upkeep::Upkeep;

/// The default plan. Its duration applies only to the puts into a quiet member.
const QUIET_PUTS: (u32, Duration) = (3, Duration::from_secs(3));

/// The store needs this many keys for a scan, and gets as many events.
const KEYS_MAX: usize = 100_000;

/// The longest step writes 5 million records.
const STEP_TIME_MAX: Duration = Duration::from_secs(600);

/// What a process does in one step. Steps ignore the fields that they do not need.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Load<'a> {
    path: &'a str,
    /// The number of records, keys or events.
    count: usize,
    value_bytes: usize,
    /// The number of records in a commit, or of watchers.
    at_once: usize,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Measured {
    operations: u64,
    used: Consumed,
    /// The length of the records in the database, or of all responses. All contenders must have the
    /// same.
    bytes: u64,
}

struct Step {
    operation: &'static str,
    input: String,
    load: Load<'static>,
}

pub(super) fn measure(
    settings: &Settings,
    options: &Options,
    report: &mut Report,
) -> Result<PartRun, BenchError> {
    let folder = folder_on_disk(options.disk.as_deref())?;
    remove_on_signals()?;
    let plan = settings.plan(QUIET_PUTS, QUIET_PUTS);
    let about = "raftwire-bolt and raftwire-mvcc. Like etcd, the store commits after 100 ms or \
                 10 000 changes.";
    let mut all = vec![Contender::built_in(OURS, about, "bench-database")?];
    let about = "bbolt 1.5 and mvcc with etcd's settings, without raft and gRPC";
    all.extend(contenders(settings, "mvcc", &[], about, &mut report.notes));

    let processes = options.records(settings.full).map(processes).unwrap_or_default();
    let members = options.members(settings.full);
    let servers = match members[..] {
        [] => Vec::new(),
        _ => server::contenders(settings, &mut report.notes)?,
    };
    // Pages may be half full, and a commit copies each page that it changes.
    let file_bytes = |step: &Step| 3 * step.load.count as u64 * step.load.value_bytes as u64;
    let largest = processes.iter().flatten().map(file_bytes).max().unwrap_or(0);
    expect_room_for_data(&folder, 0, largest)?;
    let progress = Progress::new(processes.len() + members.len() * servers.len());
    for steps in &processes {
        progress.show(format!("{} {}", steps[0].operation, steps[0].input));
        report.rows.extend(compete(steps, &folder, &all, &plan)?);
        progress.input_done();
    }
    for data in &members {
        for contender in &servers {
            let rows = measure_member(data, options.cold, &folder, contender, &plan, &progress)?;
            report.rows.extend(rows);
            progress.input_done();
        }
    }
    let budget = if members.iter().any(|it| it.has_upkeep) { plan.budget } else { Duration::ZERO };
    let conditions = [(DISK.to_owned(), folder.display().to_string())].into();
    let contenders = all.into_iter().chain(servers).map(|it| it.about).collect();
    Ok(Plan { budget, ..plan }.part_run(Part::Database, conditions, contenders))
}

/// Fills one member, and measures it.
///
/// The contenders do not alternate here, because their data would share the page cache.
fn measure_member(
    data: &Data,
    has_cold_rows: bool,
    folder: &Path,
    contender: &Contender,
    plan: &Plan,
    progress: &Progress,
) -> Result<Vec<Row>, BenchError> {
    let name = &contender.about.contender;
    let begin = |operation: &str| {
        progress.show(format!("{operation} {}, {name}", data.name));
        Row::new(Part::Database, operation, &data.name, DISK, name)
    };
    let member =
        Member::new(contender, folder, Objects::new(data.objects, Values::Repeated, plan.seed))?;
    let measured = server::runtime()?.block_on(async {
        progress.show(format!("storing {}, {name}", data.name));
        let channel = member.fill().await?;
        let mut rows = Vec::new();
        for upkeep in Upkeep::ALL.into_iter().filter(|_| data.has_upkeep) {
            let mut row = begin(upkeep.operation());
            upkeep.measure(&member, &channel, plan, &mut row).await?;
            rows.extend((has_cold_rows || upkeep != Upkeep::FirstCompaction).then_some(row));
        }
        let cold = has_cold_rows.then_some((COLD_RESTART, Cache::Emptied));
        for (operation, cache) in [(RESTART, Cache::Kept)].into_iter().chain(cold) {
            let mut row = begin(operation);
            member.restart(plan.repetitions, cache, &mut row).await?;
            rows.push(row);
        }
        Ok(rows)
    });
    measured.map_err(|fault: TrialError| fault.of(name, &data.name, Some(&member.scratch)))
}

/// Returns the steps of each process.
fn processes(records: usize) -> Vec<Vec<Step>> {
    let step = |operation, input: String, count, value_bytes, at_once| {
        let load = Load { path: "", count, value_bytes, at_once };
        Step { operation, input, load }
    };
    let bolt = |count, value_bytes, at_once| {
        let input = Shape::new(at_once, value_bytes).to_string();
        let all = Shape::new(count, value_bytes).to_string();
        [(BOLT_PUT, input.clone()), (BOLT_OPEN, all), (BOLT_COMPACTION, input)]
            .map(|(operation, input)| step(operation, input, count, value_bytes, at_once))
            .into()
    };
    let mvcc = |count, value_bytes| -> Vec<Step> {
        let input = Shape::new(count, value_bytes).to_string();
        [MVCC_PUT, MVCC_RANGE, MVCC_SCAN]
            .map(|operation| step(operation, input.clone(), count, value_bytes, 1))
            .into()
    };
    let keys = records.min(KEYS_MAX);
    let mut small = mvcc(keys, 100);
    small.push(step(MVCC_WATCH, "1 watcher".to_owned(), keys, 100, 1));
    small.push(step(MVCC_WATCH, "1000 watchers".to_owned(), keys, 100, 1000));
    vec![
        bolt(records, 300, 2000),
        bolt(records / 5, 300, 100),
        bolt(500, 64 << 10, 100),
        bolt(100, 1 << 20, 10),
        small,
        mvcc(500, 64 << 10),
        mvcc(100, 1 << 20),
    ]
}

/// Runs the same steps with all contenders, each time in a new process.
fn compete(
    steps: &[Step],
    folder: &Path,
    contenders: &[Contender],
    plan: &Plan,
) -> Result<Vec<Row>, BenchError> {
    let mut bytes = vec![None; steps.len()];
    let trials = run_trials(contenders.len(), plan.repetitions, |at| {
        let name = &contenders[at].about.contender;
        let failed = |reason| BenchError::Process { name: name.clone(), reason };
        let scratch = Scratch::inside(folder)?;
        let path = scratch.path().join("db");
        let path = path.to_string_lossy();
        let mut process = Process::start(&contenders[at], None).map_err(failed)?;
        let results = steps.iter().zip(&mut bytes).map(|(step, expected)| {
            let load = Load { path: &path, ..step.load };
            let measured: Measured =
                process.ask(step.operation, load, STEP_TIME_MAX).map_err(failed)?;
            let expected = *expected.get_or_insert(measured.bytes);
            if measured.bytes != expected {
                let what = format!("{}: {} bytes, not {expected}", step.operation, measured.bytes);
                return Err(BenchError::wrong(name, &step.input, what));
            }
            Ok((measured, anonymous_memory_bytes(process.id())))
        });
        results.collect::<Result<Vec<_>, _>>()
    })?;
    let rows = steps.iter().enumerate().flat_map(|(at, step)| {
        let row = move |(contender, trials): (&Contender, &Vec<Vec<(Measured, u64)>>)| {
            let name = &contender.about.contender;
            let mut row = Row::new(Part::Database, step.operation, &step.input, DISK, name);
            let measured = || trials.iter().map(|steps| steps[at].0);
            row.samples = measured().map(|it| it.operations).sum();
            let used = || measured().map(|it| it.used / it.operations);
            row.set(&CPU, used().map(|it| it.cpu_us));
            row.set(&ALLOCATIONS, used().map(|it| it.allocations));
            row.set(&ALLOCATED, used().map(|it| it.allocated_bytes));
            row.set(&MEMORY, trials.iter().map(|steps| steps[at].1 as f64));
            row
        };
        contenders.iter().zip(&trials).map(row)
    });
    Ok(rows.collect())
}
