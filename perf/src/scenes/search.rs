//! Runs scenes on both programs, repeats those with a difference, and prints the verdicts.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;
use std::{env, fs};

use futures_util::future::join_all;
use raftwire_launcher::process;
use serde_json::{Value, json};
use tokio::sync::{Mutex, RwLock};
use tokio::time::timeout;

use super::figures::{Figures, Key, Measure};
use super::judge::{Difference, fails_more, worse};
use super::scene::Scene;
use super::{Args, Programs, wanted};
use crate::bench::scratch::Scratch;
use crate::runner::error::RunError;
use crate::runner::event::Kind;
use crate::runner::helper::Helper;

/// The maximum number of runs of a scene on each program.
const RUNS_MAX: usize = 8;
/// The number of runs after which a difference is certain, if every run shows it.
const CERTAIN_RUNS: usize = 5;
/// The number of runs after which one failed call in each run adds up to a difference.
const RUNS_FOR_ONE_FAILURE: usize = 3;
/// A scene is an error if, in this number of runs, a member of each program does not recover.
/// No other scene runs during the last of these runs.
const STUCK_RUNS_MAX: usize = 3;
const ATTEMPTS_MAX: usize = 3;
const RUN_TIME_MAX: Duration = Duration::from_secs(600);
const NAMESPACES: [&str; 6] =
    ["--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Better,
    Same,
    Worse,
    Error,
}

struct Search<'a> {
    programs: &'a Programs,
    logs: &'a Path,
    /// Only one heavy scene runs at a time.
    heavy: Mutex<()>,
    /// A run that has the machine alone holds this lock for writing.
    machine: RwLock<()>,
}

/// Returns whether all scenes have run, and none has a finding.
pub(super) async fn search(
    scenes: impl Iterator<Item = Scene>,
    programs: &Programs,
    args: &Args,
) -> Result<bool, RunError> {
    fs::create_dir_all(&args.logs)
        .map_err(|error| RunError::Setup(format!("cannot create the folder of --logs: {error}")))?;
    let logs = &args.logs.canonicalize()?;
    let search = Search { programs, logs, heavy: Mutex::default(), machine: RwLock::default() };
    let (scenes, verdicts) = (RefCell::new(scenes), RefCell::new(Vec::new()));
    let next = || scenes.borrow_mut().next();
    let work = async |_| {
        while let Some(scene) = next() {
            let judged = search.judge(&scene).await;
            let (verdict, lines) =
                judged.unwrap_or_else(|it| (Verdict::Error, vec![it.to_string()]));
            let title = match verdict {
                Verdict::Worse | Verdict::Error => format!("{verdict:?}: {scene}"),
                Verdict::Better | Verdict::Same => format!("{verdict:?}: seed {}", scene.seed),
            };
            let _ = writeln!(io::stdout(), "{}", [vec![title], lines].concat().join("\n  - "));
            verdicts.borrow_mut().push(verdict);
        }
    };
    join_all((0..args.jobs).map(work)).await;
    let [better, same, worse, errors] =
        [Verdict::Better, Verdict::Same, Verdict::Worse, Verdict::Error]
            .map(|verdict| verdicts.borrow().iter().filter(|it| **it == verdict).count());
    let sums =
        format!("better than etcd: {better}, the same: {same}, worse: {worse}, errors: {errors}");
    let _ = writeln!(io::stdout(), "{sums}");
    Ok(worse + errors == 0)
}

/// Returns whether it is fair to compare this figure of the two programs.
fn is_comparable(scene: &Scene, key: &Key, etcd: &[Figures]) -> bool {
    match key.measure {
        // While etcd is being replaced, its members cause second owners in both runs.
        Measure::SecondOwners => !scene.has(|it| matches!(it, Kind::Replace { .. })),
        // Both programs hand over when the leader stops, which prolongs all leases.
        // But etcd takes 7 s to stop, so the measured lease expires before its handover.
        Measure::LateEnd => !scene.events.iter().any(|it| it.restarts(0)),
        // If etcd exits at the first event, the clients that have a choice leave that member, and escape its second event.
        Measure::Failed | Measure::Longest | Measure::LostLeases if key.member().is_none() => {
            let hits_twice = matches!(scene.events[..], [one, other] if one.member == other.member);
            !(hits_twice && etcd.iter().all(|it| it.has(Measure::Exits)))
        }
        _ => true,
    }
}

impl Search<'_> {
    /// Returns the verdict on a scene, and the lines that explain it.
    async fn judge(&self, scene: &Scene) -> Result<(Verdict, Vec<String>), RunError> {
        let logs = self.logs.join(format!("seed-{}", scene.seed));
        if logs.exists() {
            fs::remove_dir_all(&logs)?;
        }
        let (mut etcd, mut ours) = (Vec::new(), Vec::new());
        let (mut is_stuck, mut doubt) = (false, None);
        for round in 1..=RUNS_MAX {
            let is_last_chance = is_stuck && round == STUCK_RUNS_MAX;
            let both =
                self.run_undisturbed(scene, &logs.join(round.to_string()), is_last_chance).await?;
            etcd.push(both.0);
            ours.push(both.1);
            // Report a member that never recovers, even if etcd does not recover either.
            // Mixed clusters are exempt, because their etcd members may be the cause.
            is_stuck = ours.iter().all(|it| it.has(Measure::Unserved))
                && etcd.iter().any(|it| it.has(Measure::Unserved))
                && !scene.has(|it| matches!(it, Kind::Replace { .. }));
            if is_stuck && round < STUCK_RUNS_MAX {
                continue;
            }
            if is_stuck {
                return Err(RunError::Member(format!(
                    "a member does not serve at the end of {round} runs, but etcd has failed too"
                )));
            }
            let mut suspects = worse(&ours, &etcd);
            suspects.retain(|it| {
                is_comparable(scene, &it.key, &etcd) && wanted::row(scene, it).is_none()
            });
            let findings = suspects.iter().filter(|it| it.is_certain);
            let findings: Vec<_> = findings.map(Difference::to_string).collect();
            // One finding may be certain after the first run. The others need more runs.
            if !findings.is_empty() && (findings.len() == suspects.len() || round >= CERTAIN_RUNS) {
                return Ok((Verdict::Worse, findings));
            }
            doubt = suspects.first().map(|it| format!("worse, but perhaps by chance: {it}"));
            if doubt.is_none() && (round >= RUNS_FOR_ONE_FAILURE || !fails_more(&ours, &etcd)) {
                break;
            }
        }
        let rows: BTreeSet<_> =
            worse(&ours, &etcd).iter().filter_map(|it| wanted::row(scene, it)).collect();
        let gain = worse(&etcd, &ours).first().map(|it| format!("etcd is worse: {it}"));
        let verdict =
            if gain.is_some() && doubt.is_none() { Verdict::Better } else { Verdict::Same };
        let rows = rows.iter().map(|row| format!("wanted: {row}"));
        Ok((verdict, doubt.into_iter().chain(rows).chain(gain).collect()))
    }

    /// Returns the figures of etcd, and those of the member.
    async fn run_undisturbed(
        &self,
        scene: &Scene,
        logs: &Path,
        must_be_alone: bool,
    ) -> Result<(Figures, Figures), RunError> {
        let _heavy = if scene.is_heavy() { Some(self.heavy.lock().await) } else { None };
        for attempt in 1..=ATTEMPTS_MAX {
            let is_alone = must_be_alone || attempt == ATTEMPTS_MAX;
            let _alone = if is_alone { Some(self.machine.write().await) } else { None };
            let _shared = if is_alone { None } else { Some(self.machine.read().await) };
            let both = timeout(RUN_TIME_MAX, self.run_both(scene, logs)).await;
            match both.map_err(|_| format!("a run has not ended after {RUN_TIME_MAX:?}"))?? {
                Some(both) => return Ok(both),
                None => fs::remove_dir_all(logs)?,
            }
            eprintln!("seed {}: discarded a run, because the machine was too busy", scene.seed);
        }
        Err(RunError::Setup("the machine is too busy; stop its other work".into()))
    }

    /// Returns `None` if a run lacked processor time.
    async fn run_both(
        &self,
        scene: &Scene,
        logs: &Path,
    ) -> Result<Option<(Figures, Figures)>, RunError> {
        let data = Scratch::inside(&env::temp_dir())?;
        let start = |name| self.start(scene, name, &data.path().join(name), &logs.join(name));
        let [mut etcd, mut ours] = [start("etcd")?, start("raftwire")?];
        tokio::try_join!(etcd.receive(), ours.receive())?;
        let outcomes = tokio::try_join!(etcd.ask(&Value::Null), ours.ask(&Value::Null))?;
        tokio::join!(etcd.finish(), ours.finish());
        let (etcd, ours) = outcomes;
        let both = json!({"etcd": etcd, "raftwire": ours});
        fs::write(logs.join("figures.json"), format!("{both:#}\n"))?;
        if etcd["is_starved"] == true || ours["is_starved"] == true {
            return Ok(None);
        }
        if let Some(error) = etcd["unfounded"].as_str() {
            return Err(format!("the cluster of etcd never serves: {error}").into());
        }
        let both = Figures::parse(&etcd).zip(Figures::parse(&ours));
        Ok(Some(both.ok_or_else(|| "figures.json lacks a figure".to_owned())?))
    }

    fn start(
        &self,
        scene: &Scene,
        name: &str,
        data: &Path,
        logs: &Path,
    ) -> Result<Helper, RunError> {
        [data, logs].iter().try_for_each(fs::create_dir_all)?;
        let Programs { etcd, raftwire, helper } = self.programs;
        let mut command = process::command(Path::new("unshare"));
        // Other variables could change the settings of a member.
        command.env_clear().env("PATH", env::var_os("PATH").unwrap_or_default());
        command.env("TMPDIR", data).args(NAMESPACES).arg(env::current_exe()?);
        command.args(["scenes", "--inside", name, &scene.seed.to_string()]);
        command.arg("--etcd").arg(&etcd.path).arg("--raftwire").arg(&raftwire.path);
        command.arg("--helper").arg(helper).arg("--logs").arg(logs);
        Helper::start(&mut command, &logs.join("run.log"))
    }
}
