//! Runs proposals on a cluster with a process for each member, and compares the members. The first member leads.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use raftwire_launcher::log;

use super::protocol::{Checked, Connect, Elected, Founder, Ran, Run, Sample, Start, Usage};
use super::trace::Paths;
use crate::bench::distance::{Distance, Traffic};
use crate::bench::error::{BenchError, TrialError};
use crate::bench::launch::Launched;
use crate::bench::process::{CLUSTER, Consumed, Contender, Nothing, Process};
use crate::bench::syscalls::Counter;
use crate::bench::trial::Trial;

#[derive(Debug)]
pub(crate) struct Cluster(Launched<Process>);

/// The defaults of etcd since 3.6.
const SNAPSHOT_ENTRIES: u64 = 10_000;
const CATCH_UP_ENTRIES: u64 = 5_000;

const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
const CAMPAIGN_TIME_MAX: Duration = Duration::from_secs(40);
/// Beyond the time of the run itself.
const RUN_TIME_MAX: Duration = Duration::from_secs(120);

/// How long followers may be behind after the last proposal.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(20);
/// How often they are asked.
const SETTLE_PAUSE: Duration = Duration::from_millis(1);

/// The warm-up takes a fifth of the time.
const WARM_UP_PART: u64 = 5;

/// With this many samples per trial, three trials are enough for percentiles.
/// More samples would add load and distort the measurement.
const SAMPLES_PER_TRIAL: u64 = 5000;

impl Cluster {
    /// Founds a cluster with its data inside `folder`.
    pub(crate) fn start(
        contender: &Contender,
        members: u32,
        distance: Distance,
        folder: &Path,
        load: &str,
    ) -> Result<Self, BenchError> {
        let found = |launched: &mut Launched<Process>| {
            let mut founders = Vec::new();
            for (at, id) in (1..=members.into()).enumerate() {
                let log = log::path(launched.folder(), id);
                launched.members.push(Process::start(contender, Some(&log))?);
                let dir = launched.folder().join(format!("member-{id}"));
                let start = Start {
                    id,
                    cluster: CLUSTER.to_owned(),
                    dir: dir.to_string_lossy().into_owned(),
                    snapshot_entries: SNAPSHOT_ENTRIES,
                    catch_up_entries: CATCH_UP_ENTRIES,
                };
                let url = launched.start_node(at, |_| start, ANSWER_TIME_MAX)?;
                founders.push(Founder { id, url });
            }
            let connect = Connect { members: founders };
            launched.ask_all::<Nothing>("connect", connect, ANSWER_TIME_MAX)?;
            launched.ask::<Elected>(0, "campaign", Nothing {}, CAMPAIGN_TIME_MAX)?;
            Ok(())
        };
        let name = &contender.about.contender;
        let mut cluster = Self(Launched::start(name, load, distance, Some(folder), found)?);
        cluster.settle().map_err(|reason| cluster.0.failed(reason))?;
        Ok(cluster)
    }

    pub(super) fn folder(&self) -> &Path {
        self.0.folder()
    }

    /// Measures one run, after a short run that is not measured. Adds sampled commits to `paths`.
    pub(crate) fn trial(
        &mut self,
        run: Run,
        paths: Option<&mut Paths>,
    ) -> Result<Trial, BenchError> {
        let warm_up = Run { duration_ms: (run.duration_ms / WARM_UP_PART).max(1), ..run };
        let warm = self.run(warm_up)?.0;
        let sample_every = (warm.ops * WARM_UP_PART / SAMPLES_PER_TRIAL).max(1);
        for member in &self.0.members {
            member.reset_peak_memory();
        }
        let relayed = self.0.relayed_bytes();
        let (ran, used) = if let Some(paths) = paths {
            self.sample(sample_every)?;
            let ran = self.run(Run { sample_every, ..run })?;
            let traces = self
                .0
                .ask_all("trace", Nothing {}, ANSWER_TIME_MAX)
                .map_err(|reason| self.0.failed(reason))?;
            paths.add(&traces);
            self.sample(0)?;
            ran
        } else {
            self.run(run)?
        };
        let followers =
            used[1..].iter().fold(Consumed::default(), |sum, (consumed, _)| sum + *consumed);
        let fsyncs = |used: &[(Consumed, u64)]| {
            let total: u64 = used.iter().map(|(_, fsyncs)| fsyncs).sum();
            total as f64 / used.len() as f64 / ran.ops as f64
        };
        let [p50, p99, p999] = [0.5, 0.99, 0.999].map(|part| quantile_ns(&ran.histogram, part));
        Ok(Trial {
            operations: ran.ops,
            seconds: ran.seconds,
            latencies_us: [p50, p99, p999, ran.max_ns].map(|ns| ns as f64 / 1e3).into(),
            leader: ran.usage / ran.ops,
            followers: followers / ran.ops,
            peak_bytes: self.0.peak_bytes(),
            fsyncs: Some([fsyncs(&used[..1]), fsyncs(&used[1..])]),
            traffic: Traffic {
                relayed_bytes: self.0.relayed_bytes() - relayed,
                value_bytes: ran.ops * run.value_bytes as u64,
            },
        })
    }

    fn sample(&mut self, every: u64) -> Result<(), BenchError> {
        let asked = self.0.ask_all::<Nothing>("sample", Sample { every }, ANSWER_TIME_MAX);
        asked.map(drop).map_err(|reason| self.0.failed(reason))
    }

    /// Returns the system calls of the leader and of all followers for one operation.
    pub(crate) fn syscalls(
        &mut self,
        run: Run,
        counter: &mut Counter,
    ) -> Result<Option<[f64; 2]>, BenchError> {
        let ids: Vec<u32> = self.0.members.iter().map(Process::id).collect();
        let counting = counter.begin(&ids[..1]).zip(counter.begin(&ids[1..]));
        let (ran, _) = self.run(run)?;
        let calls = counting.and_then(|(leader, followers)| leader.end().zip(followers.end()));
        Ok(calls
            .map(|(leader, followers)| [leader, followers].map(|of| of as f64 / ran.ops as f64)))
    }

    /// Runs once and compares the members.
    ///
    /// Returns what each member consumed, with the number of its fsyncs.
    fn run(&mut self, run: Run) -> Result<(Ran, Vec<(Consumed, u64)>), BenchError> {
        let (ran, before, after) = self.try_run(run).map_err(|reason| self.0.failed(reason))?;
        let states = self.states().map_err(|reason| self.0.failed(reason))?;
        if let Some(fault) = fault(&states, before[0].applied, ran.ops) {
            return Err(self.0.failed(TrialError::Wrong(fault)));
        }
        let used = before.iter().zip(&after).map(|(before, after)| {
            (after.consumed - before.consumed, after.fsyncs.saturating_sub(before.fsyncs))
        });
        Ok((ran, used.collect()))
    }

    fn try_run(&mut self, run: Run) -> Result<(Ran, Vec<Usage>, Vec<Usage>), String> {
        let before = self.settle()?;
        let time_max = Duration::from_millis(run.duration_ms) + RUN_TIME_MAX;
        let ran: Ran = self.0.ask(0, "run", run, time_max)?;
        let counted: u64 = ran.histogram.iter().map(|(_, count)| count).sum();
        if ran.ops == 0 || ran.seconds <= 0.0 || counted != ran.ops {
            return Err(format!(
                "{} operations in {} s, with {counted} latencies",
                ran.ops, ran.seconds
            ));
        }
        Ok((ran, before, self.settle()?))
    }

    /// Waits until every follower has applied what the leader has.
    ///
    /// Returns the usage of each member.
    fn settle(&mut self) -> Result<Vec<Usage>, String> {
        let leader: Usage = self.0.ask(0, "usage", Nothing {}, ANSWER_TIME_MAX)?;
        let mut all = vec![leader];
        let began = Instant::now();
        while all.len() < self.0.members.len() {
            let id = all.len() as u64 + 1;
            let usage: Usage = self.0.ask(all.len(), "usage", Nothing {}, ANSWER_TIME_MAX)?;
            if usage.applied >= leader.applied {
                all.push(usage);
            } else if began.elapsed() > SETTLE_TIME_MAX {
                return Err(format!(
                    "member {id} has applied {} entries, and the leader {}, {SETTLE_TIME_MAX:?} \
                     after the last proposal",
                    usage.applied, leader.applied
                ));
            } else {
                thread::sleep(SETTLE_PAUSE);
            }
        }
        Ok(all)
    }

    /// Returns the state of each member, all at the same entry if they get there in time.
    fn states(&mut self) -> Result<Vec<Checked>, String> {
        let began = Instant::now();
        loop {
            let states: Vec<Checked> = self.0.ask_all("check", Nothing {}, ANSWER_TIME_MAX)?;
            let is_same = states.iter().all(|state| state.applied == states[0].applied);
            if is_same || began.elapsed() > SETTLE_TIME_MAX {
                return Ok(states);
            }
            thread::sleep(SETTLE_PAUSE);
        }
    }
}

/// Returns how the members' states are wrong.
///
/// All members must hold the same, and each operation needs an entry.
fn fault(states: &[Checked], applied_before: u64, ops: u64) -> Option<String> {
    let leader = &states[0];
    if let Some((id, other)) = (1..).zip(states).find(|(_, state)| *state != leader) {
        return Some(format!("the members differ: member 1 has {leader:?}, member {id} {other:?}"));
    }
    let applied = leader.applied.saturating_sub(applied_before);
    (applied < ops)
        .then(|| format!("{ops} operations were answered, but {applied} entries applied"))
}

/// Returns the latency that `part` of the operations do not exceed.
fn quantile_ns(histogram: &[(u64, u64)], part: f64) -> u64 {
    let total: u64 = histogram.iter().map(|(_, count)| count).sum();
    let mut seen = 0;
    let reached = histogram.iter().find(|(_, count)| {
        seen += count;
        seen as f64 >= total as f64 * part
    });
    reached.map_or(0, |(ns, _)| *ns)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_must_hold_the_same_at_the_same_entry() {
        let state = |applied, hash: &str| Checked { applied, keys: 2, hash: hash.to_owned() };
        let same = [state(110, "a"), state(110, "a")];
        assert_eq!(fault(&same, 10, 100), None);
        assert!(fault(&same, 11, 100).unwrap().contains("99 entries applied"));
        let other_hash = fault(&[state(110, "a"), state(110, "b")], 10, 100).unwrap();
        assert!(other_hash.contains("member 2"), "{other_hash}");
        assert!(fault(&[state(110, "a"), state(109, "a")], 10, 100).is_some());
    }

    #[test]
    fn finds_quantiles() {
        let histogram: Vec<(u64, u64)> = (1..=100).map(|ns| (ns, 1)).collect();
        let quantiles = [0.0, 0.5, 0.99, 1.0].map(|part| quantile_ns(&histogram, part));
        assert_eq!(quantiles, [1, 50, 99, 100]);
        assert_eq!(quantile_ns(&[], 0.5), 0);
    }
}
