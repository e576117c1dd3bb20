//! Tries many scenes. Each run has a process of its own, because tokio numbers its tasks and runtimes globally.

use crate::judge::{Outcome, Verdict, judge, kind, limits};
use crate::scene::Scene;
use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};
use std::sync::{Mutex, mpsc};

pub(crate) struct Options {
    /// Each word must be part of the description of a scene. After a `!`, it must not.
    pub(crate) only: Vec<String>,
    pub(crate) jobs: usize,
    /// The most runs of one scene on each network.
    pub(crate) runs_max: u64,
    /// Prints each scene and the figures of each run.
    pub(crate) is_verbose: bool,
}

/// Prints the findings and a summary. Returns whether there was no finding.
pub(crate) fn search(names: Vec<String>, options: &Options) -> bool {
    let scenes = names.into_iter().filter_map(|name| Some((Scene::named(&name)?, name)));
    let scenes = Mutex::new(scenes.filter(|(scene, _)| options.admits(scene)));
    let (mut count, mut worse, mut better, mut excepted) = (0, 0, 0, 0);
    let (mut kinds, mut cases) = (BTreeMap::new(), BTreeMap::new());
    std::thread::scope(|scope| {
        let (sender, verdicts) = mpsc::channel();
        for sender in std::iter::repeat_n(sender, options.jobs) {
            let next = || scenes.lock().ok()?.next();
            scope.spawn(move || {
                while let Some((scene, name)) = next() {
                    let _ = sender.send(try_scene(&scene, &name, options));
                }
            });
        }
        for Verdict { findings, exceptions, is_better } in verdicts {
            count += 1;
            worse += u32::from(!findings.is_empty());
            better += u32::from(is_better);
            excepted += u32::from(!exceptions.is_empty());
            count_kinds(&mut kinds, &findings);
            count_kinds(&mut cases, &exceptions);
        }
    });
    println!("{count} scenes: raftwire is better in {better}");
    println!("exceptions in {excepted}: {cases:?}\nfindings in {worse}: {kinds:?}");
    count > 0 && worse == 0
}

/// Counts each kind once for a scene.
fn count_kinds(counts: &mut BTreeMap<String, u32>, lines: &[String]) {
    for kind in BTreeSet::from_iter(lines.iter().map(|it| kind(it))) {
        *counts.entry(kind.to_owned()).or_default() += 1;
    }
}

impl Options {
    fn admits(&self, scene: &Scene) -> bool {
        let text = format!("{scene:?}");
        self.only.iter().all(|word| match word.strip_prefix('!') {
            Some(word) => !text.contains(word),
            None => text.contains(word),
        })
    }
}

fn try_scene(scene: &Scene, name: &str, options: &Options) -> Verdict {
    let (mut ours, mut theirs) = (vec![run(name, "raftwire", 0)], vec![run(name, "tonic", 0)]);
    let mut verdict = judge(scene, &ours, &theirs);
    // A fault needs no confirmation. One more election is within the margin, but other luck may show more.
    let mut is_suspect = ours[0].elections > theirs[0].elections;
    for runs in limits::RUNS.map(|it| it.min(options.runs_max)) {
        let worse = verdict.findings.len() + verdict.exceptions.len();
        if std::mem::take(&mut is_suspect) || worse > ours[0].faults().len() {
            let lucks = ours.len() as u64..runs;
            ours.extend(lucks.clone().map(|luck| run(name, "raftwire", luck)));
            theirs.extend(lucks.map(|luck| run(name, "tonic", luck)));
            verdict = judge(scene, &ours, &theirs);
        }
    }
    let mut lines = Vec::from_iter(verdict.findings.iter().map(|it| format!("  {it}")));
    lines.extend(verdict.exceptions.iter().map(|it| format!("  exception {it}")));
    for (network, runs) in
        [("raftwire", &ours), ("tonic", &theirs)].iter().filter(|_| options.is_verbose)
    {
        lines.extend((0..).zip(*runs).map(|(luck, it)| format!("  {network} {luck}: {it}")));
    }
    if !lines.is_empty() {
        println!("{name}: {scene:?}\n{}", lines.join("\n"));
    }
    verdict
}

fn run(name: &str, network: &str, luck: u64) -> Outcome {
    let mut command = Command::new(std::env::current_exe().expect("the path of this program"));
    command.args(["run", name, network, &luck.to_string()]).stdin(Stdio::null());
    let output = command.output().expect("this program starts");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
        let text = format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr));
        Outcome { panic: Some(text.clone()), down: Some(text), ..Outcome::default() }
    })
}
