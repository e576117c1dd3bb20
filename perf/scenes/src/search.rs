//! Runs scenes on both programs, repeats those with a difference, and prints the verdicts.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Mutex, RwLock};
use std::{env, fs, thread};

use raftwire_testkit::process;
use serde_json::{Value, json};

use crate::figures::{Figures, Key, Measure, worse};
use crate::helper::Helper;
use crate::scene::{Kind, Scene};
use crate::{Options, Result, joined, lock, wanted};

/// How many runs of each program must show a difference before it is reported.
///
/// A figure that is bad in half of all runs of both programs causes a false report once in 4,096 scenes.
const RUNS: usize = 6;
/// How many runs of a scene may overlap with other scenes. During later runs, no other scene runs.
const SHARED_RUNS: usize = 2;
const ATTEMPTS_MAX: usize = 3;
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
    options: &'a Options,
    scratch: &'a Path,
    /// Only one heavy scene runs at a time.
    heavy: Mutex<()>,
    /// A run that has the machine alone holds this lock for writing.
    machine: RwLock<()>,
}

/// Returns whether all scenes have run, and none has a finding.
pub(crate) fn search(options: &Options) -> bool {
    let scratch = process::folder_in(env::temp_dir());
    let search = Search {
        options,
        scratch: scratch.path(),
        heavy: Mutex::default(),
        machine: RwLock::default(),
    };
    let (seeds, verdicts) = (Mutex::new(options.seeds()), Mutex::new(Vec::new()));
    let next = || lock(&seeds).next().map(Scene::draw);
    let work = || {
        while let Some(scene) = next() {
            let judged = search.judge(&scene);
            let (verdict, lines) =
                judged.unwrap_or_else(|it| (Verdict::Error, vec![it.to_string()]));
            let title = match verdict {
                Verdict::Worse | Verdict::Error => format!("{verdict:?}: {scene}"),
                Verdict::Better | Verdict::Same => format!("{verdict:?}: seed {}", scene.seed),
            };
            println!("{}", [vec![title], lines].concat().join("\n  - "));
            lock(&verdicts).push(verdict);
        }
    };
    thread::scope(|scope| (0..options.jobs.get()).for_each(|_| _ = scope.spawn(work)));
    let [better, same, worse, errors] =
        [Verdict::Better, Verdict::Same, Verdict::Worse, Verdict::Error]
            .map(|verdict| lock(&verdicts).iter().filter(|it| **it == verdict).count());
    println!("better than etcd: {better}, the same: {same}, worse: {worse}, errors: {errors}");
    worse + errors == 0
}

/// Returns whether the client of a figure has met the same events with both programs.
///
/// If etcd exits at the first event, the clients that have a choice leave that member, and escape its second event.
fn is_comparable(scene: &Scene, key: &Key, etcd: &[Figures]) -> bool {
    let hits_twice = matches!(scene.events[..], [first, second] if first.member == second.member);
    let is_of_calls =
        matches!(key.measure, Measure::Failed | Measure::Longest | Measure::LostLeases);
    !(hits_twice
        && is_of_calls
        && key.member().is_none()
        && etcd.iter().all(|it| it.has(Measure::Exits)))
}

impl Search<'_> {
    /// Returns the verdict on a scene, and the lines that explain it.
    fn judge(&self, scene: &Scene) -> Result<(Verdict, Vec<String>)> {
        let logs = self.options.logs.join(format!("seed-{}", scene.seed));
        if logs.exists() {
            fs::remove_dir_all(&logs)?;
        }
        let (mut etcd, mut ours, mut lines) = (Vec::new(), Vec::new(), Vec::new());
        for round in 1..=RUNS {
            let both =
                self.run_undisturbed(scene, &logs.join(round.to_string()), round > SHARED_RUNS)?;
            etcd.push(both.0);
            ours.push(both.1);
            let mut findings = worse(&ours, &etcd);
            findings.retain(|it| {
                is_comparable(scene, &it.key, &etcd) && wanted::row(scene, it).is_none()
            });
            // Report a member that never recovers, even if etcd does not recover either.
            // Mixed clusters are exempt, because their etcd members may be the cause.
            let is_stuck = ours.iter().all(|it| it.has(Measure::Unserved))
                && etcd.iter().any(|it| it.has(Measure::Unserved))
                && !scene.has(|it| matches!(it, Kind::Replace { .. }));
            if is_stuck && round <= SHARED_RUNS {
                continue;
            }
            if is_stuck {
                return Err(format!(
                    "a member does not serve at the end of {round} runs, but etcd has failed too"
                )
                .into());
            }
            let Some(first) = findings.first() else { break };
            if round == RUNS {
                return Ok((Verdict::Worse, findings.iter().map(ToString::to_string).collect()));
            }
            lines = vec![format!("worse in only {round} of {} runs: {first}", round + 1)];
        }
        let rows: BTreeSet<_> =
            worse(&ours, &etcd).iter().filter_map(|it| wanted::row(scene, it)).collect();
        lines.extend(rows.iter().map(|row| format!("wanted: {row}")));
        let gains = worse(&etcd, &ours);
        lines.extend(gains.first().map(|it| format!("etcd is worse: {it}")));
        Ok((if gains.is_empty() { Verdict::Same } else { Verdict::Better }, lines))
    }

    /// Returns the figures of etcd, and those of the member.
    fn run_undisturbed(
        &self,
        scene: &Scene,
        logs: &Path,
        must_be_alone: bool,
    ) -> Result<(Figures, Figures)> {
        for attempt in 1..=ATTEMPTS_MAX {
            let is_alone = must_be_alone || attempt == ATTEMPTS_MAX;
            let _heavy = scene.is_heavy().then(|| lock(&self.heavy));
            let _alone = is_alone.then(|| self.machine.write());
            let _shared = (!is_alone).then(|| self.machine.read());
            // The test kit gives each thread that starts a process 10 minutes.
            match thread::scope(|scope| joined(scope.spawn(|| self.run_both(scene, logs))))? {
                Some(both) => return Ok(both),
                None => fs::remove_dir_all(logs)?,
            }
            eprintln!("seed {}: discarded a run, because the machine was too busy", scene.seed);
        }
        Err("the machine is too busy; stop its other work".into())
    }

    /// Returns `None` if a run lacked processor time.
    fn run_both(&self, scene: &Scene, logs: &Path) -> Result<Option<(Figures, Figures)>> {
        let data = tempfile::tempdir_in(self.scratch)?;
        let start =
            |name, program| self.start(scene, program, &data.path().join(name), &logs.join(name));
        let mut runs = [start("etcd", &self.options.etcd)?, start("member", &self.options.member)?];
        runs.iter_mut().try_for_each(|run| run.receive().map(drop))?;
        runs.iter_mut().for_each(|run| run.send(&Value::Null));
        let (etcd, ours) = (runs[0].receive()?, runs[1].receive()?);
        runs.iter_mut().try_for_each(|run| run.process.0.wait().map(drop))?;
        fs::write(
            logs.join("figures.json"),
            format!("{:#}\n", json!({"etcd": etcd, "member": ours})),
        )?;
        if etcd["is_starved"] == true || ours["is_starved"] == true {
            return Ok(None);
        }
        if let Some(error) = etcd["unfounded"].as_str() {
            return Err(format!("the cluster of etcd never serves: {error}").into());
        }
        let both = Figures::parse(&etcd).zip(Figures::parse(&ours));
        Ok(Some(both.ok_or("figures.json lacks a figure")?))
    }

    fn start(&self, scene: &Scene, program: &Path, data: &Path, logs: &Path) -> Result<Helper> {
        [data, logs].iter().try_for_each(fs::create_dir_all)?;
        let mut command = process::command("unshare");
        // Other variables could change the settings of a member.
        command
            .env_clear()
            .env("PATH", env::var_os("PATH").unwrap_or_default())
            .env("TMPDIR", data);
        command
            .args(NAMESPACES)
            .arg(env::current_exe()?)
            .args(["--inside", &scene.seed.to_string()]);
        command.arg("--etcd").arg(&self.options.etcd).arg("--helper").arg(&self.options.helper);
        command.arg("--member").arg(program).arg("--logs").arg(logs);
        Helper::start(&mut command, &logs.join("run.log"))
    }
}
