//! A leader and a follower of one contender, connected over loopback.

use std::time::{Duration, Instant};

use super::protocol::{
    AnswerEvery, Certificates, Connect, FOLLOWER, LEADER, Ran, Run, SendSnapshot, Start, Usage,
};
use super::tls::negotiated;
use crate::bench::error::BenchError;
use crate::bench::process::{CLUSTER, Consumed, Contender, Nothing, Process, Url};
use crate::bench::report::About;
use crate::bench::syscalls::Counter;
use crate::bench::trial::Trial;

#[derive(Debug)]
pub(crate) struct Pair {
    pub(crate) name: String,
    /// The version of TLS and the cipher suite, if the ends use TLS.
    pub(crate) cipher: Option<String>,
    leader: Process,
    follower: Process,
}

const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
const CONNECT_TIME_MAX: Duration = Duration::from_secs(40);
/// Beyond the time of the run itself. An end notices earlier that nothing arrives.
const RUN_TIME_MAX: Duration = Duration::from_secs(120);

/// On a busy machine no message may be answered in time. The run is then repeated with four times
/// the time.
const TRIES: u32 = 4;
const LONGER: u64 = 4;

/// How to start a pair.
#[derive(Clone, Debug)]
pub(crate) struct Ends {
    pub(crate) about: About,
    pub(crate) leader: Contender,
    pub(crate) follower: Contender,
    /// The follower saves snapshots in this folder.
    pub(crate) snapshots: String,
    /// True if there are no streams, so that each message is a request of its own.
    pub(crate) by_requests: bool,
    /// The folder for the certificates of both ends. Empty without TLS.
    pub(crate) certificates: String,
}

impl Ends {
    /// Two ends of one contender, with streams.
    pub(crate) fn of(contender: &Contender) -> Self {
        Self {
            about: contender.about.clone(),
            leader: contender.clone(),
            follower: contender.clone(),
            snapshots: String::new(),
            by_requests: false,
            certificates: String::new(),
        }
    }

    pub(crate) fn start(&self) -> Result<Pair, BenchError> {
        let name = self.about.contender.clone();
        match self.connect() {
            Ok((leader, follower, cipher)) => Ok(Pair { name, cipher, leader, follower }),
            Err(reason) => Err(BenchError::Process { name, reason }),
        }
    }

    fn connect(&self) -> Result<(Process, Process, Option<String>), String> {
        let folder = Some(&*self.certificates).filter(|folder| !folder.is_empty());
        let start = |contender, id, peer| {
            let mut end = Process::start(contender, None)?;
            let tls = folder.map(|auto| Certificates { auto });
            let start = Start { id, peer, cluster: CLUSTER, snapshots: &self.snapshots, tls };
            let Url { url } = end.ask("start", start, ANSWER_TIME_MAX)?;
            Ok::<_, String>((end, Connect { url, by_requests: self.by_requests }))
        };
        let (mut leader, to_leader) = start(&self.leader, LEADER, FOLLOWER)?;
        let (mut follower, to_follower) = start(&self.follower, FOLLOWER, LEADER)?;
        let cipher = folder.map(|folder| negotiated(&to_follower.url, folder)).transpose()?;
        // An end is connected only after both have the other's URL.
        leader.send("connect", to_follower)?;
        follower.send("connect", to_leader)?;
        leader.receive::<Nothing>(CONNECT_TIME_MAX)?;
        follower.receive::<Nothing>(CONNECT_TIME_MAX)?;
        Ok((leader, follower, cipher))
    }
}

impl Pair {
    /// Measures one run, after a short run that is not measured.
    pub(crate) fn trial(&mut self, run: Run) -> Result<Trial, BenchError> {
        self.try_trial(run).map_err(|reason| self.failed(reason))
    }

    fn try_trial(&mut self, mut run: Run) -> Result<Trial, String> {
        self.run(Run { duration_ms: (run.duration_ms / 5).max(1), ..run })?;
        for _ in 0..TRIES {
            self.leader.reset_peak_memory();
            self.follower.reset_peak_memory();
            let (ran, received, follower) = self.run(run)?;
            if ran.messages > 0 && ran.seconds > 0.0 {
                let latencies_us = ran.rtt_us.map(|us| vec![us.p50, us.p99, us.p999]);
                return Ok(Trial {
                    operations: ran.messages,
                    seconds: ran.seconds,
                    latencies_us: latencies_us.unwrap_or_default(),
                    leader: ran.usage / ran.messages,
                    // Messages that the leader sent at the end of its time still arrive.
                    followers: follower / received,
                    peak_bytes: [&self.leader, &self.follower]
                        .map(Process::peak_memory_bytes)
                        .into(),
                    ..Trial::default()
                });
            }
            run.duration_ms *= LONGER;
        }
        Err(format!("nothing was answered in {} ms", run.duration_ms / LONGER))
    }

    /// Measures one snapshot. The memory is what the processes need in addition.
    pub(crate) fn send_snapshot(
        &mut self,
        snapshot: SendSnapshot<'_>,
    ) -> Result<Trial, BenchError> {
        self.try_snapshot(snapshot).map_err(|reason| self.failed(reason))
    }

    fn try_snapshot(&mut self, snapshot: SendSnapshot<'_>) -> Result<Trial, String> {
        let ends = [&mut self.leader, &mut self.follower];
        let idle = ends.map(|end| {
            end.reset_peak_memory();
            end.ask::<Usage>("usage", Nothing {}, ANSWER_TIME_MAX)
                .map(|usage| (usage.consumed, end.peak_memory_bytes()))
        });
        let began = Instant::now();
        self.leader.ask::<Nothing>("snapshot", snapshot, RUN_TIME_MAX)?;
        let seconds = began.elapsed().as_secs_f64();
        let mut consumed = [Consumed::default(); 2];
        let mut peak_bytes = Vec::new();
        let ends = [&mut self.leader, &mut self.follower];
        for ((end, idle), consumed) in ends.into_iter().zip(idle).zip(&mut consumed) {
            let (before, idle_bytes) = idle?;
            let usage = end.ask::<Usage>("usage", Nothing {}, ANSWER_TIME_MAX)?;
            *consumed = usage.consumed - before;
            peak_bytes.push(end.peak_memory_bytes() - idle_bytes);
        }
        let [leader, followers] = consumed;
        Ok(Trial { operations: 1, seconds, leader, followers, peak_bytes, ..Trial::default() })
    }

    /// Returns the system calls of both processes for one message, if they can be counted.
    pub(crate) fn syscalls(
        &mut self,
        run: Run,
        counter: &mut Counter,
    ) -> Result<Option<f64>, BenchError> {
        let counting = counter.begin(&[self.leader.id(), self.follower.id()]);
        let ran = self.run(run);
        let calls = counting.and_then(|counting| counting.end());
        let (_, received, _) = ran.map_err(|reason| self.failed(reason))?;
        Ok(calls.map(|calls| calls as f64 / received as f64))
    }

    /// Runs once, and compares what arrived with what was sent.
    ///
    /// Returns how many messages the follower received, and what it consumed.
    fn run(&mut self, run: Run) -> Result<(Ran, u64, Consumed), String> {
        let every = AnswerEvery { every: run.messages_per_answer() };
        self.follower.ask::<Nothing>("answer", every, ANSWER_TIME_MAX)?;
        let before = self.follower.ask::<Usage>("usage", Nothing {}, ANSWER_TIME_MAX)?;
        let time_max = Duration::from_millis(run.duration_ms) + RUN_TIME_MAX;
        let ran = self.leader.ask::<Ran>("run", run, time_max);
        let after = self.follower.ask::<Usage>("usage", Nothing {}, ANSWER_TIME_MAX);
        // The follower may know why the leader got no answer.
        let (ran, after) = match (ran, after) {
            (Ok(ran), Ok(after)) => (ran, after),
            (Err(leader), Err(follower)) => {
                return Err(format!("{leader}; the follower: {follower}"));
            }
            (Err(reason), _) | (_, Err(reason)) => return Err(reason),
        };
        let received = after.received - before.received;
        let payload_bytes = after.received_payload_bytes - before.received_payload_bytes;
        let dropped = after.dropped - before.dropped;
        let expected_bytes = received * (run.entries * run.bytes) as u64;
        if received < ran.messages || payload_bytes != expected_bytes || dropped > 0 {
            return Err(format!(
                "sent {} messages of {} x {} B, received {received} with {payload_bytes} B, \
                 dropped {dropped}",
                ran.messages, run.entries, run.bytes
            ));
        }
        Ok((ran, received, after.consumed - before.consumed))
    }

    fn failed(&self, reason: String) -> BenchError {
        BenchError::Process { name: self.name.clone(), reason }
    }
}
