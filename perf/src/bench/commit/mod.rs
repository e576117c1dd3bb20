//! Measures commits in a cluster of processes, each with its log.

mod cluster;
mod limit;
pub(crate) mod member;
mod options;
mod proposers;
pub(super) mod protocol;
mod trace;

use std::path::Path;
use std::time::Duration;

use super::distance::Distance;
use super::error::BenchError;
use super::etcd::contenders;
use super::process::Contender;
use super::progress::Progress;
use super::report::row::{COMMIT, LEADER_SYSCALLS, OURS, Part, Row, SYSCALLS, TRACED};
use super::report::{PartRun, Report};
use super::room::{self, Clusters};
use super::scratch;
use super::syscalls::Counter;
use super::trial::{Plan, Settings, run_trials, summarize};
use cluster::Cluster;
use limit::Limit;
use options::Load;
pub(crate) use options::Options;
use protocol::Run;
use trace::Paths;

const QUICK: (u32, Duration) = (3, Duration::from_millis(150));
/// The plan of a quick run with `--against`.
const AGAINST: (u32, Duration) = (3, Duration::from_millis(300));
/// One proposer needs about 700 operations per second for a p99.
const FULL: (u32, Duration) = (5, Duration::from_secs(3));

/// The bare fsync runs for the length of a trial divided by this number, because its results vary little.
const LIMIT_PART: u32 = 5;

/// States of this size are compared quickly, and proposers rarely put the same key.
const KEYS_MAX: u32 = 10_000;
const STATE_BYTES_MAX: u32 = 32 << 20;

pub(super) fn measure(
    settings: &Settings,
    options: &Options,
    report: &mut Report,
) -> Result<PartRun, BenchError> {
    let places = options.folders.places(options.member_count(), &mut report.notes)?;
    scratch::remove_on_signals()?;
    let (distance, usual) =
        (options.distance, if settings.against_etcd() { AGAINST } else { QUICK });
    let plan = settings.plan(distance.stretch(usual), distance.stretch(FULL));
    let about = "its member in its default configuration, but with longer timeouts; values are \
                 proposed by tasks on the leader's thread";
    let traced = "as raftwire, but members record when they did what with sampled entries";
    let ours = |name, about| Contender::built_in(name, about, "bench-member");
    let mut all = vec![ours(OURS, about)?, ours(TRACED, traced)?];
    let about = "its own raft, WAL and rafthttp in their default configuration, without gRPC and \
                 the backend; values are proposed by goroutines in the leader";
    all.extend(contenders(settings, "commit", &[], about, &mut report.notes));
    let loads = options.loads(settings.full);
    report.notes.extend(options.why_not_on_tmpfs());
    let is_quick = !settings.full && !settings.against_etcd() && options.proposers.is_empty();
    let runs = scratch::runs(&places, &loads, |load| load.runs_on_tmpfs(is_quick));
    let progress = Progress::new(runs.len());
    let mut counter = Counter::new();
    for ((medium, folder), load) in runs {
        progress.show(format!("{}, {medium}", load.name()));
        let rows =
            compete(load, distance, medium, folder, &all, &plan, &mut counter, &mut report.notes)?;
        report.rows.extend(rows.into_iter().map(|row| distance.mark(row)));
        progress.input_done();
    }
    let syscalls = ("syscalls_by".to_owned(), counter.label());
    let conditions = scratch::conditions(&places).chain([syscalls]).collect();
    let limit = distance.is_loopback().then(limit::about);
    let contenders = all.into_iter().map(|it| it.about).chain(limit).collect();
    Ok(plan.part_run(Part::Commit, conditions, contenders))
}

/// Measures all contenders under one load.
///
/// Their clusters run at the same time, as long as their files fit into the budget of [`Clusters`].
/// An idle cluster only sends a heartbeat every 100 ms.
fn compete(
    load: &Load,
    distance: Distance,
    medium: &str,
    folder: &Path,
    contenders: &[Contender],
    plan: &Plan,
    counter: &mut Counter,
    notes: &mut Vec<String>,
) -> Result<Vec<Row>, BenchError> {
    let name = load.name();
    room::expect_room(folder, load.members.into(), load.value_bytes as usize)?;
    let mut clusters = Clusters::new(contenders.len(), folder, Cluster::folder)?;
    let start = |at: usize| Cluster::start(&contenders[at], load.members, distance, folder, &name);
    for at in 0..contenders.len() {
        clusters.with(at, || start(at), |_| Ok(()))?;
    }
    let paths_of = |it: &Contender| (it.about.contender == TRACED).then(Paths::default);
    let mut paths: Vec<_> = contenders.iter().map(paths_of).collect();
    let mut run = Run {
        proposers: load.proposers,
        value_bytes: load.value_bytes as usize,
        keys: (STATE_BYTES_MAX / load.value_bytes.max(1)).min(KEYS_MAX),
        duration_ms: u64::try_from(plan.budget.as_millis()).unwrap_or(u64::MAX),
        rate: load.rate.unwrap_or(0),
        seed: plan.seed,
        sample_every: 0,
    };
    // `Limit` measures a bare write and fsync without a network. It is only a useful baseline on loopback.
    let limit = distance.is_loopback().then(|| Limit::new(load, folder, plan.seed));
    let mut limit = limit.transpose()?;
    let trials = run_trials(contenders.len(), plan.repetitions, |at| {
        if let (0, Some(limit)) = (at, &mut limit) {
            limit.trial(plan.budget / LIMIT_PART)?;
        }
        // Each trial writes different values, so that the check detects a state that does not change.
        run.seed = run.seed.wrapping_add(1);
        clusters.with(at, || start(at), |cluster| cluster.trial(run, paths[at].as_mut()))
    })?;
    let checked = paths.iter().flatten().try_for_each(Paths::check);
    checked.map_err(|what| BenchError::wrong(TRACED, &name, what))?;
    let syscalls = run_trials(contenders.len(), plan.syscall_counts, |at| {
        // Recording makes no system calls.
        if paths[at].is_some() {
            return Ok(None);
        }
        clusters.with(at, || start(at), |cluster| cluster.syscalls(run, counter))
    })?;
    notes.extend(clusters.note(&name, medium));
    let mut rows = Vec::new();
    for ((contender, trials), syscalls) in contenders.iter().zip(trials).zip(syscalls) {
        let mut row = Row::new(Part::Commit, COMMIT, &name, medium, &contender.about.contender);
        summarize(&mut row, &trials);
        distance.set_figures(&mut row, &trials, |trial| trial.latencies_us[0]);
        let counts = || syscalls.iter().flatten();
        row.set(&SYSCALLS, counts().map(|[leader, followers]| leader + followers));
        row.set(&LEADER_SYSCALLS, counts().map(|[leader, _]| *leader));
        rows.push(row);
    }
    rows.extend(limit.map(|limit| limit.row(medium)));
    rows.extend(paths.iter().flatten().flat_map(|paths| paths.rows(&name, medium)));
    Ok(rows)
}
