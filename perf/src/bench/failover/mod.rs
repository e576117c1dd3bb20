//! `bench failover`: what the clients of the healthy members notice when the leader fails.
//!
//! The [runner](crate::runner) causes the faults, and has the clients and the checks.
//!
//! | file | content |
//! |---|---|
//! | `fault.rs` | the faults |
//! | `outage.rs` | one fault in a new cluster, and its figures |
//! | `plot.rs` | the plot |

mod fault;
mod outage;
mod plot;

use std::path::PathBuf;
use std::time::Duration;

use clap::ValueEnum;

use super::error::BenchError;
use super::medium::{DISK, folder_on_disk};
use super::process::Contender;
use super::progress::Progress;
use super::report::row::{FAILED, FAILOVER, GAP, LAST_P50, Part, Row, SLOWEST};
use super::report::{PartRun, Report};
use super::room::expect_room_for_data;
use super::trial::{Settings, run_trials};
use super::{scratch, server};
use crate::runner::error::RunError;
use crate::runner::strace;
use crate::runner::timeline::MEMBERS;
use crate::svg::PlotFile;
use fault::LeaderFault;
use outage::Outage;

/// etcd answers a lost put after 7 s.
const QUICK: (u32, Duration) = (1, Duration::from_secs(8));
const FULL: (u32, Duration) = (5, QUICK.1);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// What happens to the leader. Repeat it for several [default: all]
    #[arg(long, value_enum)]
    fault: Vec<LeaderFault>,

    /// Write the plot into this file
    #[arg(long, value_name = "FILE", default_value = "failover.svg")]
    plot: PathBuf,

    /// A folder on a disk for the members' data [default: the folder of this program; if that is in
    /// memory, the one for temporary files, or the current one]
    #[arg(long, value_name = "DIR")]
    disk: Option<PathBuf>,
}

pub(super) fn measure(
    settings: &Settings,
    options: &Options,
    report: &mut Report,
) -> Result<PartRun, BenchError> {
    let plot_file = PlotFile::reserve(&options.plot, "--plot");
    let plot_file = plot_file.map_err(|error| failed("failover", "", error))?;
    let (folder, plan) = (folder_on_disk(options.disk.as_deref())?, settings.plan(QUICK, FULL));
    expect_room_for_data(&folder, MEMBERS as u64, outage::data_bytes(plan.budget))?;
    scratch::remove_on_signals()?;
    let all = server::contenders(settings, &mut report.notes)?;
    let is_chosen = |fault: &LeaderFault| options.fault.is_empty() || options.fault.contains(fault);
    let mut faults: Vec<_> =
        LeaderFault::value_variants().iter().copied().filter(is_chosen).collect();
    let runtime = server::runtime()?;
    if faults.iter().any(|fault| fault.needs_strace())
        && let Err(why) = runtime.block_on(strace::check())
    {
        report.notes.push(format!("a slow disk and a log that hangs not measured: {why}"));
        faults.retain(|fault| !fault.needs_strace());
    }

    let (progress, mut plotted) = (Progress::new(faults.len()), Vec::new());
    for fault in faults {
        let trials = run_trials(all.len(), plan.repetitions, |at| {
            let (name, program) = (&all[at].about.contender, all[at].as_member());
            progress.show(format!("{name}: {fault}"));
            let outage = runtime.block_on(Outage::measure(&program, fault, &folder, plan.budget));
            outage.map_err(|error| failed(name, &fault.to_string(), error))
        })?;
        report.rows.extend(
            all.iter().zip(&trials).map(|(contender, trials)| row(fault, contender, trials)),
        );
        plotted.push((fault, trials.into_iter().map(median).collect()));
        progress.input_done();
    }
    let contenders: Vec<_> = all.into_iter().map(|it| it.about).collect();
    let about = [
        format!("Three members. At the two followers, {}", outage::load()),
        report.machine.to_string(),
    ];
    let plot = plot::draw(&contenders, &plotted, plan.budget, &about);
    plot_file.write(&plot).map_err(|error| failed("failover", "", error))?;
    report.notes.push(format!("the plot is in {}", options.plot.display()));
    let conditions = [(DISK.to_owned(), folder.display().to_string())].into();
    Ok(plan.part_run(Part::Failover, conditions, contenders))
}

fn row(fault: LeaderFault, contender: &Contender, trials: &[Outage]) -> Row {
    let mut row = Row::new(Part::Failover, FAILOVER, fault, DISK, &contender.about.contender);
    row.samples = trials.iter().map(|trial| trial.puts.len() as u64).sum();
    row.set(&GAP, trials.iter().map(|trial| trial.gap().as_secs_f64() * 1e3));
    row.set(&SLOWEST, trials.iter().map(|trial| trial.slowest().as_secs_f64() * 1e3));
    row.set(&LAST_P50, trials.iter().map(|trial| trial.last_median().as_secs_f64() * 1e3));
    // A median would hide a failure in one repetition.
    row.set(&FAILED, [trials.iter().map(Outage::failed).sum::<usize>() as f64]);
    row
}

/// Returns the repetition whose slowest put is the median, or the worse of the two in the middle.
fn median(mut trials: Vec<Outage>) -> Outage {
    trials.sort_by_key(Outage::slowest);
    trials.swap_remove(trials.len() / 2)
}

fn failed(name: &str, input: &str, error: RunError) -> BenchError {
    match error {
        RunError::Check(what) => BenchError::wrong(name, input, what),
        error => BenchError::Process { name: name.to_owned(), reason: error.to_string() },
    }
}
