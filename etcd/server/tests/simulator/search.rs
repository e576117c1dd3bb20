//! Runs seeds on all processors, until they have reached each goal. Shrinks the first failure, and shows it.

use crate::machine::counts::Counted;
use crate::plan::Plan;
use crate::promise::{FAILED, Promise};
use crate::reach::{Goal, goals};
use crate::runner::{Case, Outcome, Runner};
use crate::timeline::{Counts, PEAK};
use std::collections::BTreeMap;
use std::num::NonZero;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

const PROGRESS_PERIOD: Duration = Duration::from_secs(10);
/// Every n-th seed runs twice, to check that the simulator is deterministic.
const REPEAT_PERIOD: u64 = 11;
/// The search gives up on a goal after so many suitable runs. If only each sixth one reaches it, they all miss it in
/// one search of 2 million.
const MISSES_MAX: u64 = 80;
/// How many seeds the search looks at, to find a suitable one.
const CANDIDATES_MAX: usize = 100_000;
const SHRINK_TIME_MAX: Duration = Duration::from_secs(60);
/// How many warnings of the members a failure shows.
const WARNINGS_MAX: usize = 12;

/// Runs one case twice, and prints its whole timeline. Returns whether it has passed.
pub(crate) fn show(runner: &Runner, case: Case) -> bool {
    let outcome = run_and_compare(runner, case, 0, true);
    print!("{}", outcome.output);
    outcome.failure.inspect(|failure| println!("seed {}: {FAILED}{failure}", case.seed)).is_none()
}

/// What the workers of a search share.
#[derive(Default)]
struct Progress {
    next_seed: u64,
    totals: Counts,
    /// For each goal, how many suitable runs have missed it, and how many have reached it.
    chances: BTreeMap<&'static str, [u64; 2]>,
    failed: Option<(Case, Outcome)>,
}

impl Progress {
    /// Returns the first goal that no run has reached.
    fn missing<'a>(&self, goals: &'a [Goal]) -> Option<&'a Goal> {
        goals.iter().find(|goal| !self.totals.contains_key(goal.0))
    }

    /// Returns the next seed. After the time of the search, that is the next one that suits a missing goal.
    fn take_seed(&mut self, goals: &[Goal], has_time: bool) -> Option<u64> {
        let mut seeds = (self.next_seed..).take(CANDIDATES_MAX);
        let seed = if has_time {
            self.next_seed
        } else {
            let is_open =
                |goal: &&Goal| self.chances.get(goal.0).is_none_or(|it| it[0] < MISSES_MAX);
            let (_, suits) = self.missing(goals).filter(is_open)?;
            seeds.find(|seed| suits(&Plan::of(*seed)))?
        };
        self.next_seed = seed + 1;
        self.failed.is_none().then_some(seed)
    }

    fn add(&mut self, goals: &[Goal], case: Case, outcome: Outcome) {
        if let Some(failure) = &outcome.failure {
            println!("seed {}: {FAILED}{failure}", case.seed);
            self.failed.get_or_insert((case, outcome));
            return;
        }
        let plan = Plan::of(case.seed);
        for (name, _) in goals.iter().filter(|(_, suits)| suits(&plan)) {
            self.chances.entry(name).or_default()
                [usize::from(outcome.counts.contains_key(*name))] += 1;
        }
        for (name, count) in outcome.counts.into_iter().chain([("seeds".into(), 1)]) {
            let (is_peak, total) = (name.starts_with(PEAK), self.totals.entry(name).or_default());
            *total = if is_peak { count.max(*total) } else { *total + count };
        }
    }

    /// Prints the counts. Returns whether the runs have reached each goal.
    fn report(&self, goals: &[Goal]) -> bool {
        for (name, count) in &self.totals {
            let share =
                |[missed, hit]: &[u64; 2]| format!("{hit} of {} suitable runs", missed + hit);
            let share = self.chances.get(&**name).map(share).unwrap_or_default();
            println!("{count:10} {share:25} {name}");
        }
        let Some((name, _)) = self.missing(goals) else { return true };
        let missed = self.chances.get(name).map_or(0, |it| it[0]);
        println!("{FAILED}{}: {missed} suitable runs have missed {name:?}", Promise::Reach.name());
        false
    }
}

/// Begins new runs for a `span` of real time, from the seed `first` on, and then for the goals that are still missing.
///
/// Returns whether all have passed. Without any time, it runs only the first seed and has no goals.
pub(crate) fn run(runner: &Runner, first: u64, span: Duration) -> bool {
    println!("running the seeds from {first} on, for {} s", span.as_secs());
    let (begin, goals) = (Instant::now(), &if span.is_zero() { Vec::new() } else { goals() });
    let (progress, shown) =
        (Mutex::new(Progress { next_seed: first, ..Progress::default() }), Mutex::new(begin));
    let take_seed = || {
        let mut progress = progress.lock().unwrap();
        let has_time = begin.elapsed() < span || progress.next_seed == first;
        progress.take_seed(goals, has_time)
    };
    let work = |worker| {
        while let Some(case) = take_seed().map(Case::of) {
            let repeats = (case.seed - first).is_multiple_of(REPEAT_PERIOD);
            let outcome = run_and_compare(runner, case, worker, repeats);
            let (mut progress, mut shown) = (progress.lock().unwrap(), shown.lock().unwrap());
            progress.add(goals, case, outcome);
            if shown.elapsed() >= PROGRESS_PERIOD && progress.failed.is_none() {
                *shown = Instant::now();
                println!(
                    "{:5} s: {} seeds have passed, with {} simulated minutes",
                    begin.elapsed().as_secs(),
                    progress.totals["seeds"],
                    progress.totals["seconds"] / 60
                );
            }
        }
    };
    thread::scope(|scope| {
        for worker in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            scope.spawn(move || work(worker));
        }
    });
    let mut progress = progress.into_inner().unwrap();
    let Some((case, outcome)) = progress.failed.take() else { return progress.report(goals) };
    println!("looking for the fewest faults with which seed {} fails", case.seed);
    let faults = Plan::of(case.seed).faults.len();
    let (case, outcome) = shrink(runner, case, faults, outcome);
    println!("it still fails without {} of its {faults} faults", case.skipped.count_ones());
    print_short_timeline(&outcome);
    println!(
        "For the whole timeline, set only RAFTWIRE_SEED={} RAFTWIRE_SKIP={}",
        case.seed, case.skipped
    );
    false
}

fn run_and_compare(runner: &Runner, case: Case, worker: usize, repeats: bool) -> Outcome {
    let mut outcome = runner.run(case, worker);
    if repeats && outcome.failure.is_none() {
        let again = runner.run(case, worker);
        let words = Promise::SameRun.name();
        outcome.failure = outcome
            .first_difference(&again)
            .map(|it| format!("{words}: two runs differ in {it:#?}"));
        outcome.counts.insert(words.into(), 1);
    }
    outcome
}

/// Leaves out as many of the `faults` as possible, while the same check still fails.
pub(crate) fn shrink(
    runner: &Runner,
    mut case: Case,
    faults: usize,
    mut outcome: Outcome,
) -> (Case, Outcome) {
    let begin = Instant::now();
    for size in (0..=faults.max(1).ilog2()).rev().map(|power| 1 << power) {
        for first in (0..faults).step_by(size).rev() {
            let skipped =
                (first..faults.min(first + size)).fold(case.skipped, |bits, it| bits | 1 << it);
            if skipped != case.skipped && (faults < 4 || begin.elapsed() < SHRINK_TIME_MAX) {
                let smaller = runner.run(Case { skipped, ..case }, 0);
                if smaller.failed_check() == outcome.failed_check() {
                    (case.skipped, outcome) = (skipped, smaller);
                }
            }
        }
    }
    (case, outcome)
}

/// Prints what the simulator has done, the leaders, and the last warnings.
fn print_short_timeline(outcome: &Outcome) {
    let (mut lines, mut warnings) = (Vec::new(), 0..WARNINGS_MAX);
    for line in outcome.output.lines().rev() {
        let mut words = line.split_whitespace().take(3);
        let is_shown = match words.find(|word| word.bytes().all(|it| it.is_ascii_uppercase())) {
            Some("WARN" | "ERROR") => warnings.next().is_some(),
            Some("INFO" | "CALL") | None => false,
            Some(_) => true,
        };
        lines.extend(is_shown.then_some(line));
    }
    lines.iter().rev().for_each(|line| println!("{line:.200}"));
    println!("{FAILED}{}", outcome.failure.as_deref().unwrap_or_default());
}
