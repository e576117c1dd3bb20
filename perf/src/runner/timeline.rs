//! All that a run measures. Times count from the start of the load.

use std::ops::Range;
use std::time::{Duration, Instant};

use crate::member::Kind;

pub(crate) const MEMBERS: usize = 3;

/// A request of a client.
#[derive(Clone, Debug)]
pub(crate) struct Put {
    /// The index of the client. Client 0 uses the first member, client 1 the second, and so on.
    pub(crate) client: usize,
    pub(crate) time: Range<Duration>,
    /// The revision in the answer, or the reason for the failure.
    pub(crate) outcome: Result<i64, Box<str>>,
}

impl Put {
    pub(crate) fn member(&self) -> usize {
        self.client % MEMBERS
    }
}

/// A step, and the phase after it in which nothing changes.
#[derive(Clone, Debug)]
pub(crate) struct Stage {
    /// What the step did.
    pub(crate) title: String,
    /// The member whose program the step changed.
    pub(crate) replaced: Option<usize>,
    pub(crate) began: Duration,
    pub(crate) phase: Range<Duration>,
    pub(crate) kinds: [Kind; MEMBERS],
    /// The leader in the phase, unless it changed meanwhile.
    pub(crate) leader: Option<usize>,
    /// Whether there was an election in the step or in the phase.
    pub(crate) has_new_leader: bool,
}

/// The figures of each member in a short interval.
#[derive(Clone, Debug)]
pub(crate) struct Sample {
    pub(crate) time: Range<Duration>,
    pub(crate) figures: [Figures; MEMBERS],
    /// The processor time of each member in the interval.
    pub(crate) cpu: [Duration; MEMBERS],
}

impl Sample {
    /// Returns how much of one core a member used.
    pub(crate) fn cpu_percent(&self, member: usize) -> f64 {
        100.0 * self.cpu[member].div_duration_f64(self.time.end - self.time.start)
    }
}

/// A summary of some puts. The latencies are those of the acknowledged ones.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Figures {
    pub(crate) acknowledged: usize,
    pub(crate) failed: usize,
    pub(crate) p50_ms: Option<f64>,
    pub(crate) p99_ms: Option<f64>,
}

impl Figures {
    pub(crate) fn of<'a>(puts: impl IntoIterator<Item = &'a Put>) -> Self {
        let (mut latencies, mut failed) = (Vec::new(), 0);
        for put in puts {
            match put.outcome {
                Ok(_) => latencies.push(put.time.end - put.time.start),
                Err(_) => failed += 1,
            }
        }
        latencies.sort_unstable();
        let percentile = |percent: usize| {
            let rank = (latencies.len() * percent).div_ceil(100).checked_sub(1)?;
            Some(latencies[rank].as_secs_f64() * 1e3)
        };
        Self {
            acknowledged: latencies.len(),
            failed,
            p50_ms: percentile(50),
            p99_ms: percentile(99),
        }
    }
}

pub(crate) struct Timeline {
    began: Instant,
    /// All puts, in the order in which they ended.
    pub(crate) puts: Vec<Put>,
    /// For each client, when its last acknowledged put began.
    pub(crate) served: Vec<Option<Duration>>,
    pub(crate) stages: Vec<Stage>,
    pub(crate) samples: Vec<Sample>,
    /// The leader, unless a step may be changing it.
    pub(crate) leader: Option<usize>,
}

impl Timeline {
    pub(crate) fn new(clients: usize) -> Self {
        Self {
            began: Instant::now(),
            puts: Vec::new(),
            served: vec![None; clients],
            stages: Vec::new(),
            samples: Vec::new(),
            leader: None,
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    pub(crate) fn clients(&self) -> usize {
        self.served.len()
    }

    pub(crate) fn record(&mut self, put: Put) {
        if put.outcome.is_ok() {
            self.served[put.client] = Some(put.time.start);
        }
        self.puts.push(put);
    }

    /// Returns the highest revision that was acknowledged.
    pub(crate) fn last_revision(&self) -> i64 {
        self.puts.iter().filter_map(|put| put.outcome.as_ref().ok().copied()).max().unwrap_or(1)
    }

    /// Returns the puts that ended in an interval.
    pub(crate) fn ended_in(&self, time: &Range<Duration>) -> &[Put] {
        let before = |time| self.puts.partition_point(|put| put.time.end < time);
        &self.puts[before(time.start)..before(time.end)]
    }

    /// Returns the puts that ended in a stage. A step can make a put fail that began before it.
    pub(crate) fn of_stage(&self, stage: usize) -> &[Put] {
        let end = self.stages.get(stage + 1).map_or(Duration::MAX, |next| next.began);
        self.ended_in(&(self.stages[stage].began..end))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_puts_have_no_latency() {
        let put = |ms, outcome| Put {
            client: 0,
            time: Duration::ZERO..Duration::from_millis(ms),
            outcome,
        };
        let failed = [put(2000, Err("timeout".into()))];
        assert_eq!(Figures::of(&failed), Figures { failed: 1, ..Figures::default() });
        let puts: Vec<_> = (1..=200).rev().map(|ms| put(ms, Ok(1))).chain(failed).collect();
        let expected =
            Figures { acknowledged: 200, failed: 1, p50_ms: Some(100.0), p99_ms: Some(198.0) };
        assert_eq!(Figures::of(&puts), expected);
    }
}
