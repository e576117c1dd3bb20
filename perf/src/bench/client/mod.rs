//! Measures a cluster the way clients see it: through etcd's v3 API over gRPC.

mod clients;
mod cluster;
mod options;
mod security;
mod streams;

use std::path::Path;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};

use super::error::BenchError;
use super::etcd::contenders;
use super::process::Contender;
use super::progress::Progress;
use super::report::row::{OURS, PUT, Part, Row, WRITTEN};
use super::report::{About, PartRun, Report};
use super::scratch::{self, DISK};
use super::shape::USUAL_MEMBERS;
use super::turn::{Plan, Settings, summarize, take_turns};
use crate::member::COMMAND;
use cluster::Cluster;
use options::Load;
pub(crate) use options::Options;

const QUICK: (u32, Duration) = (3, Duration::from_millis(250));
/// One client needs about 700 operations per second for a p99.
const FULL: (u32, Duration) = (5, Duration::from_secs(3));

pub(super) fn measure(
    settings: &Settings,
    options: &Options,
    report: &mut Report,
) -> Result<PartRun, BenchError> {
    let places = options.folders.places(USUAL_MEMBERS, &mut report.notes)?;
    scratch::remove_on_signals()?;
    let plan = settings.plan(QUICK, FULL);
    let program =
        std::env::current_exe().map_err(|source| BenchError::io("this program", source))?;
    let about = "the program raftwire-etcd in its default configuration, with mimalloc";
    let about = About::new(OURS, env!("CARGO_PKG_VERSION"), about);
    let mut all = vec![Contender { about, program, arguments: vec![COMMAND] }];
    let about = "the program etcd in its default configuration";
    all.extend(contenders(settings, "member", &["etcd"], about, &mut report.notes));

    let loads = options.loads(settings.full);
    // A quick run measures on a tmpfs only what a put takes without a disk. Values of 1 MiB would
    // fill the memory.
    let is_quick = !settings.full && !settings.against_etcd();
    let fits_tmpfs = |load: &Load| {
        if is_quick {
            load.operation.name() == PUT && load.clients == 1
        } else {
            load.value_bytes < 1 << 20
        }
    };
    let runs = scratch::runs(&places, &loads, fits_tmpfs);
    let runtime = Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|source| BenchError::io("the runtime", source))?;
    let progress = Progress::new(runs.len());
    for ((medium, folder), load) in runs {
        progress.show(format!("{} {}, {medium}", load.operation.name(), load.name()));
        report.rows.extend(compete(load, medium, folder, &all, &plan, &runtime)?);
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
    let clusters =
        contenders.iter().map(|contender| Cluster::start(contender, folder, load.is_secure));
    let mut clusters = clusters.collect::<Result<Vec<_>, _>>()?;
    let mut seed = plan.seed;
    let turns = take_turns(clusters.len(), plan.repetitions, |at| {
        // Other values in each turn, so that a state that does not change is noticed.
        seed = seed.wrapping_add(1);
        runtime.block_on(clusters[at].turn(load, plan.budget, seed))
    })?;
    let rows = clusters.iter().zip(turns).map(|(cluster, turns)| {
        let operation = load.operation.name();
        let mut row = Row::new(Part::Client, operation, load.name(), medium, &cluster.name);
        let (turns, written): (Vec<_>, Vec<_>) = turns.into_iter().unzip();
        summarize(&mut row, &turns);
        if medium == DISK {
            row.set(&WRITTEN, written);
        }
        row
    });
    Ok(rows.collect())
}
