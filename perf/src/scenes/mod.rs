//! `raftwire scenes`: runs the same drawn scenes on etcd and on raftwire, and finds those in which raftwire is worse.
//!
//! `docs/ci.md` is the manual. The [runner](crate::runner) causes the events. The clients and the middleboxes are in
//! `perf/peers/go/cmd/scene`.
//!
//! | job | files |
//! |---|---|
//! | draw a scene and its list of events | `scene.rs`, `thresholds.rs` |
//! | run it on one program | `site.rs`, `run.rs` |
//! | compare two programs | `search.rs`, `figures.rs`, `judge.rs`, `wanted.rs` |

mod figures;
mod judge;
mod run;
mod scene;
mod search;
mod site;
mod thresholds;
mod wanted;

use std::io::{self, Write};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use crate::bench::scratch;
use crate::member::{Kind, Program};
use crate::runner::error::RunError;
use scene::Scene;

/// Searches for outages that etcd does not have
///
/// Each seed draws a cluster, a load and faults. The scene runs on etcd and on raftwire, each in
/// network namespaces of its own. Needs user namespaces, /dev/net/tun, ip and strace.
///
/// Exit codes: 0 raftwire is worse in no scene. 1 it is worse, or a scene could not run. 2 usage or I/O.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// A seed such as 7, or a range such as 1-100
    #[arg(required = true, value_parser = seeds)]
    seeds: Vec<RangeInclusive<u64>>,

    /// The program etcd 3.7
    #[arg(long, value_name = "PATH", required_unless_present = "list")]
    etcd: Option<PathBuf>,

    /// The program raftwire-etcd
    #[arg(long, value_name = "PATH", required_unless_present = "list")]
    raftwire: Option<PathBuf>,

    /// The program scene-3.7, which perf/peers/go/build.sh builds
    #[arg(long, value_name = "PATH", required_unless_present = "list")]
    helper: Option<PathBuf>,

    /// How many scenes run at once
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(1..=64))]
    jobs: u8,

    /// A folder for the logs and the figures of each run
    #[arg(long, value_name = "DIR", default_value = "target/scenes")]
    logs: PathBuf,

    /// Only print the scenes
    #[arg(long)]
    list: bool,

    /// Make one run on this program. The search passes it, and provides the namespaces
    #[arg(long, hide = true, value_name = "PROGRAM", value_parser = ["etcd", "raftwire"])]
    inside: Option<String>,
}

/// The programs of a search. The paths are absolute.
struct Programs {
    etcd: Program,
    raftwire: Program,
    helper: PathBuf,
}

/// Runs the command, and returns its exit status.
pub(crate) fn run(args: &Args) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    match runtime.map_err(RunError::from).and_then(|runtime| runtime.block_on(obey(args))) {
        Ok(has_passed) => ExitCode::from(u8::from(!has_passed)),
        Err(error) => {
            let _ = writeln!(io::stderr(), "raftwire scenes: {error}");
            ExitCode::from(error.exit_status())
        }
    }
}

async fn obey(args: &Args) -> Result<bool, RunError> {
    let mut scenes = args.seeds.iter().flat_map(RangeInclusive::clone).map(Scene::draw);
    let (Some(etcd), Some(raftwire), Some(helper), false) =
        (&args.etcd, &args.raftwire, &args.helper, args.list)
    else {
        // The list ends quietly if nobody reads it.
        let _ = scenes.try_for_each(|scene| writeln!(io::stdout(), "{scene}"));
        return Ok(true);
    };
    let programs = Programs::find(etcd, raftwire, helper).await?;
    if let Some(name) = &args.inside
        && let Some(scene) = scenes.next()
    {
        let program = if name == "etcd" { &programs.etcd } else { &programs.raftwire };
        return run::run(&scene, program, &programs, &args.logs).await.map(|()| true);
    }
    // Dropping the search ends all processes.
    tokio::select! {
        status = scratch::interruption()? => Err(RunError::Interrupted(status)),
        has_passed = search::search(scenes, &programs, args) => has_passed,
    }
}

impl Programs {
    async fn find(etcd: &Path, raftwire: &Path, helper: &Path) -> Result<Self, RunError> {
        let lacks = |flag, why| RunError::Setup(format!("{flag} needs another program: {why}"));
        Ok(Self {
            etcd: Program::at(etcd, Kind::Etcd).await.map_err(|why| lacks("--etcd", why))?,
            raftwire: Program::at(raftwire, Kind::Raftwire)
                .await
                .map_err(|why| lacks("--raftwire", why))?,
            helper: helper.canonicalize().map_err(|why| lacks("--helper", why.to_string()))?,
        })
    }
}

fn seeds(text: &str) -> Result<RangeInclusive<u64>, String> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = first.parse().ok().zip(last.parse().ok()).map(|(first, last)| first..=last);
    let range = range.filter(|range: &RangeInclusive<u64>| !range.is_empty());
    range.ok_or_else(|| "name a seed such as 7, or a range such as 1-100".to_owned())
}
