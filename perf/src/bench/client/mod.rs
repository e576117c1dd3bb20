//! Measures a cluster the way clients see it: through etcd's v3 API over gRPC.

mod clients;
mod cluster;
mod figures;
mod kubernetes;
mod options;
mod security;
mod streams;

use std::path::Path;
use std::time::Duration;

use tokio::runtime::Runtime;

use super::error::BenchError;
use super::process::Contender;
use super::progress::Progress;
use super::report::row::{Part, Row};
use super::report::{PartRun, Report};
use super::shape::USUAL_MEMBERS;
use super::turn::{Plan, Settings, take_turns};
use super::{scratch, server};
use cluster::Cluster;
pub(crate) use options::Options;
use options::{Depth, Load};

const QUICK: (u32, Duration) = (3, Duration::from_millis(250));
/// etcd commits its database every 100 ms, and a turn needs several of those commits.
const AGAINST: (u32, Duration) = (3, Duration::from_secs(1));
const FULL: (u32, Duration) = (5, Duration::from_secs(3));

pub(super) fn measure(
    settings: &Settings,
    options: &Options,
    report: &mut Report,
) -> Result<PartRun, BenchError> {
    let depth = match (settings.full, settings.against_etcd()) {
        (true, _) => Depth::Full,
        (false, true) => Depth::Against,
        (false, false) => Depth::Quick,
    };
    let loads = options.loads(depth)?;
    report.notes.extend(options.unused(&loads));
    let places = options.folders.places(USUAL_MEMBERS, &mut report.notes)?;
    scratch::remove_on_signals()?;
    let all = server::contenders(settings, &mut report.notes)?;
    let usual = if depth == Depth::Quick { QUICK } else { AGAINST };
    let plan = settings.plan(usual, FULL);
    let long_plan = settings.plan((usual.0, 2 * usual.1), (FULL.0, 2 * FULL.1));

    let runs = scratch::runs(&places, &loads, |load| load.runs_on_tmpfs(depth));
    let runtime = server::runtime()?;
    let progress = Progress::new(runs.len());
    for ((medium, folder), load) in runs {
        progress.show(format!("{} {}, {medium}", load.operation.name(), load.name()));
        let plan = if load.is_slow() { &long_plan } else { &plan };
        report.rows.extend(compete(load, medium, folder, &all, plan, &runtime)?);
        progress.input_done();
    }
    Ok(PartRun {
        part: Part::Client,
        elapsed_s: 0.0,
        repetitions: plan.repetitions,
        measurement_ms: plan.budget.as_secs_f64() * 1e3,
        conditions: scratch::conditions(&places).collect(),
        contenders: all.into_iter().map(|it| it.about).collect(),
    })
}

/// Measures all contenders under one load. All clusters exist until the end.
fn compete(
    load: &Load,
    medium: &str,
    folder: &Path,
    contenders: &[Contender],
    plan: &Plan,
    runtime: &Runtime,
) -> Result<Vec<Row>, BenchError> {
    let members = contenders.len() as u64 * u64::from(USUAL_MEMBERS);
    scratch::expect_room(folder, members, load.value_bytes as usize)?;
    // The file holds each object, and a newer version of it.
    let objects_bytes = 4 * u64::from(load.objects) * u64::from(load.value_bytes);
    scratch::expect_room_for_data(folder, members, members * objects_bytes)?;
    let start = |contender| Cluster::start(contender, folder, load, plan.seed);
    let mut clusters = contenders.iter().map(start).collect::<Result<Vec<_>, _>>()?;
    let mut seed = plan.seed;
    let peaks = clusters.iter_mut().map(|it| runtime.block_on(it.prepare(plan.budget, seed)));
    let peaks = peaks.collect::<Result<Vec<_>, _>>()?;
    let turns = take_turns(clusters.len(), plan.repetitions, |at| {
        // Other values in each turn, so that a state that does not change is noticed.
        seed = seed.wrapping_add(1);
        runtime.block_on(clusters[at].turn(plan.budget, seed))
    })?;
    let rows = clusters.iter().zip(turns).zip(peaks).flat_map(|((cluster, turns), peak_bytes)| {
        figures::rows(load, medium, &cluster.name, &turns, peak_bytes)
    });
    Ok(rows.collect())
}
