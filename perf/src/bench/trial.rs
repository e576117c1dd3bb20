//! What the parts share: their settings, the order of measurements, and rows made from runs of
//! processes.

use std::collections::BTreeMap;
use std::time::Duration;

use clap::ValueEnum;

use super::distance::Traffic;
use super::error::BenchError;
use super::process::Consumed;
use super::report::row::{
    ALLOCATED, ALLOCATIONS, CPU, FOLLOWER_ALLOCATIONS, FOLLOWER_CPU, FOLLOWER_FSYNCS,
    FOLLOWER_MEMORY, LEADER_ALLOCATIONS, LEADER_CPU, LEADER_FSYNCS, LEADER_MEMORY, MAX, MEMORY,
    P50, P99, P999, Part, RATE, Row,
};
use super::report::{About, PartRun};
use crate::member::Program;

/// The options that all parts have.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Settings {
    /// Repeat and take longer, for figures that are published
    #[arg(long, global = true)]
    pub(crate) full: bool,

    /// Time of one measurement: one contender, operation, input and repetition [default: codec
    /// 40ms, stream 60ms, commit 150ms, client 250ms, database 3s, embed 500ms, failover 8s; with --against stream 100ms,
    /// commit 300ms, client 1s; with --full codec 250ms, stream 1s, failover 8s, others 3s. Slow loads of
    /// clients take twice as long]
    #[arg(long, global = true, value_name = "TIME", value_parser = time)]
    duration: Option<Duration>,

    /// How often the contenders alternate [default: 3, failover 1; with --full codec and snapshot 7, database 3,
    /// others 5]
    #[arg(long, global = true, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    repetitions: Option<u32>,

    /// Seed for the entries' data, keys and values
    #[arg(long, global = true, value_name = "N", default_value_t = 1)]
    pub(crate) seed: u64,

    /// Also measure this contender, alternating with the others
    #[arg(long, global = true, value_enum)]
    against: Option<Against>,

    /// Also measure an older raftwire, alternating with the others: the path of its program
    /// raftwire, or of raftwire-etcd for the rows with whole members only. Not in codec and embed
    #[arg(long, global = true, value_name = "PATH", value_parser = super::release::program)]
    pub(super) last_release: Option<Box<Program>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Against {
    /// The codecs, transports, members and databases of etcd 3.6 and 3.7, in Go programs; needs Go
    Etcd,
}

/// How often and how long a part measures.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) repetitions: u32,
    /// The time of one measurement.
    pub(crate) budget: Duration,
    /// How often system calls are counted. Batches are larger or smaller by chance.
    pub(crate) syscall_counts: u32,
    pub(crate) seed: u64,
}

impl Plan {
    /// Describes how a part was measured. The caller sets the time that it took.
    pub(crate) fn part_run(
        &self,
        part: Part,
        conditions: BTreeMap<String, String>,
        contenders: Vec<About>,
    ) -> PartRun {
        let (repetitions, measurement_ms) = (self.repetitions, self.budget.as_secs_f64() * 1e3);
        PartRun { part, elapsed_s: 0.0, repetitions, measurement_ms, conditions, contenders }
    }
}

impl Settings {
    /// Chooses between the quick and the full plan of a part.
    pub(crate) fn plan(&self, quick: (u32, Duration), full: (u32, Duration)) -> Plan {
        let (repetitions, budget) = if self.full { full } else { quick };
        Plan {
            repetitions: self.repetitions.unwrap_or(repetitions),
            budget: self.duration.unwrap_or(budget),
            syscall_counts: if self.full { 3 } else { 1 },
            seed: self.seed,
        }
    }

    pub(crate) fn against_etcd(&self) -> bool {
        self.against.is_some()
    }
}

/// Reads a duration such as `250ms` or `1.5s`.
pub(super) fn time(text: &str) -> Result<Duration, &'static str> {
    let (number, seconds) = match text.strip_suffix("ms") {
        Some(number) => (number, 1e-3),
        None => (text.strip_suffix('s').unwrap_or_default(), 1.0),
    };
    let number: f64 = number.parse().map_err(|_| "expected a number of ms or s, such as 250ms")?;
    let time = Duration::try_from_secs_f64(number * seconds).unwrap_or_default();
    let range = Duration::from_millis(1)..=Duration::from_secs(600);
    if range.contains(&time) { Ok(time) } else { Err("expected a time from 1ms to 600s") }
}

/// Measures one contender after the other: A B C, B C A, C A B. Each measurement is a trial.
///
/// A slow minute of the machine then affects all of them. Returns the results of each contender.
pub(crate) fn run_trials<T>(
    contenders: usize,
    rounds: u32,
    mut trial: impl FnMut(usize) -> Result<T, BenchError>,
) -> Result<Vec<Vec<T>>, BenchError> {
    let mut results: Vec<Vec<T>> = std::iter::repeat_with(Vec::new).take(contenders).collect();
    for round in 0..rounds as usize {
        for at in 0..contenders {
            let contender = (at + round) % contenders;
            results[contender].push(trial(contender)?);
        }
    }
    Ok(results)
}

/// One measured run of a leader and its followers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trial {
    pub(crate) operations: u64,
    pub(crate) seconds: f64,
    /// p50, p99, p99.9 and the maximum in microseconds. Empty if latencies were not measured.
    pub(crate) latencies_us: Vec<f64>,
    /// For one operation.
    pub(crate) leader: Consumed,
    /// For one operation, all followers together.
    pub(crate) followers: Consumed,
    /// The peak memory of each process, the leader first.
    pub(crate) peak_bytes: Vec<u64>,
    /// For one operation: of the leader, and the mean of the followers. Only members write a log.
    pub(crate) fsyncs: Option<[f64; 2]>,
    pub(crate) traffic: Traffic,
}

/// A percentile is shown only if this many operations took longer.
pub(crate) const SAMPLES_BEYOND_MIN: f64 = 100.0;
/// The minimum of samples beyond a percentile for clients, whose slowest loads have a few hundred operations a second.
pub(crate) const FEW_SAMPLES_BEYOND_MIN: f64 = 25.0;

/// Adds the figures of all trials to `row`.
pub(crate) fn summarize(row: &mut Row, trials: &[Trial]) {
    row.samples = trials.iter().map(|trial| trial.operations).sum();
    let consumed = |trial: &Trial| trial.leader + trial.followers;
    row.set(&RATE, trials.iter().map(|trial| trial.operations as f64 / trial.seconds));
    row.set(&CPU, trials.iter().map(|trial| consumed(trial).cpu_us));
    row.set(&ALLOCATIONS, mean(trials, |trial| consumed(trial).allocations));
    row.set(&LEADER_CPU, mean(trials, |trial| trial.leader.cpu_us));
    row.set(&LEADER_ALLOCATIONS, mean(trials, |trial| trial.leader.allocations));
    row.set(&FOLLOWER_CPU, mean(trials, |trial| trial.followers.cpu_us));
    row.set(&FOLLOWER_ALLOCATIONS, mean(trials, |trial| trial.followers.allocations));
    row.set(&ALLOCATED, mean(trials, |trial| consumed(trial).allocated_bytes));
    set_percentiles(row, trials, SAMPLES_BEYOND_MIN);
    let max = trials.iter().filter_map(|trial| trial.latencies_us.get(3).copied()).reduce(f64::max);
    row.set(&MAX, max);
    if trials.iter().all(|trial| trial.fsyncs.is_some()) {
        for (at, measure) in [&LEADER_FSYNCS, &FOLLOWER_FSYNCS].into_iter().enumerate() {
            row.set(measure, mean(trials, |trial| trial.fsyncs.unwrap_or_default()[at]));
        }
    }
    let most = |of: fn(&[u64]) -> u64| {
        trials.iter().map(|trial| of(&trial.peak_bytes)).max().map(|bytes| bytes as f64)
    };
    row.set(&MEMORY, most(|bytes| bytes.iter().sum()));
    row.set(&LEADER_MEMORY, most(|bytes| bytes[0]));
    row.set(&FOLLOWER_MEMORY, most(|bytes| bytes[1..].iter().copied().max().unwrap_or(0)));
}

/// Adds each percentile that at least `beyond_min` operations exceed.
pub(crate) fn set_percentiles(row: &mut Row, trials: &[Trial], beyond_min: f64) {
    for (at, (measure, beyond)) in
        [(&P50, 0.5), (&P99, 0.01), (&P999, 0.001)].into_iter().enumerate()
    {
        if row.samples as f64 * beyond >= beyond_min {
            row.set(measure, trials.iter().filter_map(|trial| trial.latencies_us.get(at).copied()));
        }
    }
}

/// Returns the mean over all operations. Counts have no noise that a median would remove.
fn mean(trials: &[Trial], of: impl Fn(&Trial) -> f64) -> Option<f64> {
    let operations: u64 = trials.iter().map(|trial| trial.operations).sum();
    let total: f64 = trials.iter().map(|trial| of(trial) * trial.operations as f64).sum();
    (operations > 0).then(|| total / operations as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_durations() {
        assert_eq!(time("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(time("1.5s"), Ok(Duration::from_millis(1500)));
        for text in ["", "5", "5m", "ms", "xs"] {
            assert!(time(text).unwrap_err().contains("a number of"), "{text}");
        }
        for text in ["0ms", "-1s", "NaNs", "infs", "1000s"] {
            assert!(time(text).unwrap_err().contains("from 1ms"), "{text}");
        }
    }

    #[test]
    fn each_contender_begins_a_round() {
        let mut order = Vec::new();
        let results = run_trials(3, 3, |at| {
            order.push(at);
            Ok(order.len())
        });
        assert_eq!(order, [0, 1, 2, 1, 2, 0, 2, 0, 1]);
        assert_eq!(results.unwrap(), [[1, 6, 8], [2, 4, 9], [3, 5, 7]]);
    }

    #[test]
    fn sums_trials_up() {
        let trial = |operations: u64, allocations| Trial {
            operations,
            seconds: 1.0,
            latencies_us: vec![10.0, 20.0, 30.0, operations as f64],
            leader: Consumed { cpu_us: 2.0, allocations, ..Consumed::default() },
            followers: Consumed { cpu_us: 1.0, ..Consumed::default() },
            peak_bytes: vec![10, 20, 5],
            fsyncs: Some([1.0, 0.5]),
            traffic: Traffic::default(),
        };
        let mut row = Row::new(Part::Commit, "commit", "1 proposer", "disk", "raftwire");
        summarize(&mut row, &[trial(3000, 1.0), trial(9000, 0.0)]);
        let value = |measure| row.value(measure);
        assert_eq!((row.samples, value(&RATE), value(&CPU)), (12_000, Some(6000.0), Some(3.0)));
        assert_eq!(value(&ALLOCATIONS), Some(0.25));
        // 120 operations took longer than p99, and 12 longer than p99.9.
        assert_eq!([&P99, &P999, &MAX].map(value), [Some(20.0), None, Some(9000.0)]);
        assert_eq!([&MEMORY, &FOLLOWER_MEMORY].map(value), [Some(35.0), Some(20.0)]);
        assert_eq!(value(&FOLLOWER_FSYNCS), Some(0.5));
    }
}
