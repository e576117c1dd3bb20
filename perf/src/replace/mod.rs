//! `raftwire replace`: replaces the members of a real etcd cluster under load, and puts etcd back.
//!
//! The [runner](crate::runner) causes the steps, and has the clients and the checks.
//!
//! | file | content |
//! |---|---|
//! | `programs.rs` | finds etcd and raftwire |
//! | `screen.rs` | prints the figures while they are measured |
//! | `steps.rs` | the list of events, and the measurement after each |
//! | `goals.rs` | compares the figures with the goals |
//! | `plot.rs` | the plot |
//! | `join.rs` | `replace join`: a new member receives a snapshot |

mod goals;
mod join;
mod plot;
mod programs;
mod screen;
mod steps;

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::value_parser;
use raftwire_launcher::log::quoted;

use crate::bench::machine::{Machine, ProcessorTime};
use crate::bench::medium::folder_on_disk;
use crate::bench::report::USED_BY_OTHERS_MAX;
use crate::bench::room::expect_room_for_data;
use crate::bench::scratch::{self, Scratch};
use crate::member::Member;
use crate::member::wait::while_alive;
use crate::runner::error::RunError;
use crate::runner::load::{self, Load};
use crate::runner::timeline::{MEMBERS, Timeline};
use crate::runner::{Runner, check};
use crate::svg::PlotFile;
use programs::Programs;
use screen::Screen;
use steps::Steps;

/// Replaces the members of an etcd cluster with raftwire under load, and puts etcd back
///
/// Starts three members of the real etcd on this machine, and clients that put keys. Replaces the
/// members one after another on their own data directories, and then does the same with etcd.
/// Checks every acknowledged write and the hash of each member, and writes a plot. It touches no
/// other cluster, and ignores ETCD_* variables.
///
/// Exit codes: 0 all checks passed. 1 a check or a member failed. 2 usage or I/O.
#[derive(Debug, clap::Args)]
#[command(disable_help_subcommand = true, args_conflicts_with_subcommands = true)]
pub(crate) struct Args {
    #[command(subcommand)]
    part: Option<Part>,

    /// The program etcd, 3.4 to 3.7 [default: etcd on the PATH]
    #[arg(long, global = true, value_name = "PATH")]
    etcd: Option<PathBuf>,

    /// The program raftwire-etcd [default: the member that is built into this command]
    #[arg(long, global = true, value_name = "PATH")]
    raftwire: Option<PathBuf>,

    /// A folder on a disk for the members' data, which is removed at the end [default: the folder
    /// of this program; if that is in memory, the one for temporary files, or the current one]
    #[arg(long, global = true, value_name = "DIR")]
    disk: Option<PathBuf>,

    /// Exit with status 1 also if a measured figure misses its goal
    #[arg(long, global = true)]
    strict: bool,

    /// Write the plot into this file
    #[arg(long, value_name = "FILE", default_value = "replace.svg")]
    out: PathBuf,

    /// How long to measure after each of the 8 steps
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = value_parser!(u32).range(1..=60))]
    seconds: u32,

    /// Clients of each member
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = value_parser!(u16).range(1..=100))]
    clients: u16,

    /// Puts per second of all clients together, as far as the cluster keeps up
    #[arg(long, value_name = "N", default_value_t = 600, value_parser = value_parser!(u32).range(100..=10_000))]
    rate: u32,
}

#[derive(Debug, clap::Subcommand)]
enum Part {
    /// Measures how long a new member takes to join by a snapshot, with etcd and with raftwire
    Join(join::Options),
}

/// Runs the command, and returns its exit status.
pub(crate) fn run(args: &Args) -> ExitCode {
    let work = async {
        // The handlers exist before any process. Dropping the work ends all processes.
        let interruption = scratch::interruption()?;
        let work = async {
            let programs = Programs::find(args.etcd.as_deref(), args.raftwire.as_deref()).await?;
            let folder = folder_on_disk(args.disk.as_deref())?;
            match &args.part {
                Some(Part::Join(options)) => join::measure(options, &programs, &folder).await,
                None => replace(args, &programs, &folder).await,
            }
        };
        tokio::select! {
            status = interruption => Err(RunError::Interrupted(status)),
            are_goals_met = work => are_goals_met,
        }
    };
    let before = ProcessorTime::now();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.map_err(RunError::from).and_then(|runtime| runtime.block_on(work)) {
        Ok(are_goals_met) => {
            // The members have ended, so their time counts as that of this command.
            let others = ProcessorTime::now().used_by_others_since(before);
            if others > USED_BY_OTHERS_MAX {
                Screen::new().say(&format!(
                    "Other programs used {:.0} % of the processors, so the times are not reliable.",
                    others * 100.0
                ));
            }
            ExitCode::from(u8::from(args.strict && !are_goals_met))
        }
        Err(error) => {
            screen::complain(&error);
            ExitCode::from(error.exit_status())
        }
    }
}

/// Replaces all members there and back. Returns whether all figures meet their goals.
async fn replace(args: &Args, programs: &Programs, folder: &Path) -> Result<bool, RunError> {
    let plot_file = PlotFile::reserve(&args.out, "--out")?;
    let puts = u64::from(args.rate * args.seconds) * steps::COUNT;
    let data_bytes = puts * load::STORED_BYTES * MEMBERS as u64;
    expect_room_for_data(folder, MEMBERS as u64, data_bytes)?;
    let scratch = Scratch::inside(folder)?;
    let load = Load::new(args.clients.into(), args.rate);
    let about = [
        format!("{} and {}. {load}", programs.etcd.label, programs.raftwire.label),
        Machine::here().to_string(),
    ];
    let screen = Screen::new();
    screen.introduce(programs, &scratch);
    screen.say(&format!("{load}\n{}", about[1]));

    let mut runner = Runner::found(&programs.etcd, &programs.raftwire, &scratch).await?;
    runner.etcd = Some(&programs.etcd);
    let members = &runner.members;
    let timeline = RefCell::new(Timeline::new(load.clients()));
    let phase = Duration::from_secs(args.seconds.into());
    let steps = Steps { runner: &runner, timeline: &timeline, screen: &screen, phase };
    let measure = async {
        let steps = async {
            steps.run().await?;
            load.stop();
            Ok::<_, RunError>(())
        };
        let clients = async { Ok(load.run(members, &timeline).await?) };
        tokio::select! {
            done = async { tokio::try_join!(steps, clients) } => done,
            never = screen.follow(members, &timeline) => match never {},
        }
    };
    while_alive(members, measure).await?;
    screen.clear();

    let timeline = timeline.into_inner();
    let checked = while_alive(members, check_all(members, &timeline, &screen)).await;
    let (goals, are_goals_met) = goals::report(&timeline);
    screen.say(&goals);
    let written = plot_file.write(&plot::draw(&timeline, &about));
    if written.is_ok() {
        screen.say(&format!("\nWritten: {}", quoted(&args.out)));
    }
    checked.and(written).map(|()| are_goals_met)
}

/// Checks the writes and the hashes after the load has ended.
async fn check_all(
    members: &[Member],
    timeline: &Timeline,
    screen: &Screen,
) -> Result<(), RunError> {
    screen.say("\nCHECKS");
    let acknowledged = timeline.puts.iter().filter(|put| put.outcome.is_ok()).count();
    for member in members {
        check::writes(member, timeline).await?;
        let number = member.number;
        screen.say(&format!("member {number} has all {acknowledged} acknowledged writes"));
    }
    let revision = timeline.last_revision();
    let hash = check::hashes(members, revision).await?;
    screen.say(&format!("all members have the hash {hash} at revision {revision}"));
    Ok(())
}
