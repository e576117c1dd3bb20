//! Runs seeds on all processors. Shrinks the first failure, and shows it.

use crate::plan::Plan;
use crate::runner::{Case, Outcome, Runner};
use crate::timeline::{Counts, PEAK};
use std::num::NonZero;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

const PROGRESS_PERIOD: Duration = Duration::from_secs(10);
/// Every n-th seed runs twice, to check that the simulator is deterministic.
const REPEAT_PERIOD: u64 = 11;
const SHRINK_TIME_MAX: Duration = Duration::from_secs(60);
/// How many warnings of the members a failure shows.
const WARNINGS_MAX: usize = 12;

/// Runs one case twice, and prints its whole timeline. Returns whether it has passed.
pub(crate) fn show(runner: &Runner, case: Case) -> bool {
    let outcome = run_and_compare(runner, case, 0, true);
    print!("{}", outcome.output);
    outcome.failure.inspect(|failure| println!("seed {} fails: {failure}", case.seed)).is_none()
}

/// Begins new runs for a `span` of real time, from the seed `first` on. Returns whether all have passed.
pub(crate) fn run(runner: &Runner, first: u64, span: Duration) -> bool {
    println!("running the seeds from {first} on, for {} s", span.as_secs());
    let (begin, next, has_failed) =
        (Instant::now(), &AtomicU64::new(first), &AtomicBool::new(false));
    let (mut totals, mut failed, mut shown) = (Counts::new(), None, begin);
    thread::scope(|scope| {
        let (sender, outcomes) = channel();
        for worker in 0..thread::available_parallelism().map_or(1, NonZero::get) {
            let sender = sender.clone();
            scope.spawn(move || {
                loop {
                    let case = Case::of(next.fetch_add(1, Relaxed));
                    let outcome = run_and_compare(
                        runner,
                        case,
                        worker,
                        (case.seed - first).is_multiple_of(REPEAT_PERIOD),
                    );
                    has_failed.fetch_or(outcome.failure.is_some(), Relaxed);
                    sender.send((case, outcome)).unwrap();
                    if begin.elapsed() >= span || has_failed.load(Relaxed) {
                        return;
                    }
                }
            });
        }
        drop(sender);
        for (case, outcome) in outcomes {
            if let Some(failure) = &outcome.failure {
                println!(
                    "seed {} fails after {} s: {failure}",
                    case.seed,
                    begin.elapsed().as_secs()
                );
                failed.get_or_insert((case, outcome));
                continue;
            }
            for (name, count) in outcome.counts.into_iter().chain([("seeds".into(), 1)]) {
                let (is_peak, total) = (name.starts_with(PEAK), totals.entry(name).or_default());
                *total = if is_peak { count.max(*total) } else { *total + count };
            }
            if shown.elapsed() >= PROGRESS_PERIOD {
                shown = Instant::now();
                let (seconds, minutes) = (begin.elapsed().as_secs(), totals["seconds"] / 60);
                println!(
                    "{seconds:5} s: {} seeds have passed, with {minutes} simulated minutes",
                    totals["seeds"]
                );
            }
        }
    });
    let Some((case, outcome)) = failed else {
        totals.iter().for_each(|(name, count)| println!("{count:10} {name}"));
        return true;
    };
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
        outcome.failure =
            outcome.first_difference(&again).map(|it| format!("two runs differ: {it:#?}"));
        outcome.counts.insert("seeds that ran twice".into(), 1);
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
        let is_shown = match line
            .split_whitespace()
            .take(3)
            .find(|word| word.bytes().all(|it| it.is_ascii_uppercase()))
        {
            Some("INFO") => line.contains("this member is the leader"),
            Some("WARN" | "ERROR") => warnings.next().is_some(),
            Some("CALL") | None => false,
            Some(_) => true,
        };
        lines.extend(is_shown.then_some(line));
    }
    lines.iter().rev().for_each(|line| println!("{line:.200}"));
    println!("{}", outcome.failure.as_deref().unwrap_or_default());
}
