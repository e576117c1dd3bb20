//! Starts the nodes of one contender, runs loads on them, and compares what they have applied.

use raftwire_embedded::{
    ANSWER_TIME_MAX, Applied, Await, COMPACT_ENTRIES, Connect, Done, Kind, LEADER, Load, Network,
    Setup, Start, Ticks, Writes,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::Options;
use crate::bench::distance::Traffic;
use crate::bench::error::{BenchError, TrialError};
use crate::bench::launch::Launched;
use crate::bench::medium::folder_on_disk;
use crate::bench::process::{Consumed, Contender, Nothing, Process};
use crate::bench::trial::Trial;

/// The writes of one trial: first the leader's, then the sum of all followers'.
pub(super) type TrialWrites = [Writes; 2];

#[derive(Deserialize)]
struct Latencies {
    latencies_us: Vec<f64>,
}

/// The processes of one contender. The first one has the leader.
pub(super) struct Cluster {
    pub(super) name: &'static str,
    launched: Launched<Process>,
    /// The position of the process that runs the loads.
    writer: usize,
    /// How many values the leader has confirmed so far. The groups have no raft, and apply nothing.
    confirmed: Option<u64>,
    /// The leader's last applied entry.
    index: u64,
    /// From this index on, the logs have their usual size.
    full_index: u64,
}

impl Cluster {
    pub(super) fn start(
        contender: &Contender,
        name: &'static str,
        kind: Kind,
        options: &Options,
    ) -> Result<Self, BenchError> {
        let has_logs = options.production || options.service;
        let folder = has_logs.then(|| folder_on_disk(options.disk.as_deref())).transpose()?;
        let found = |it: &mut _| Self::found(it, contender, kind, has_logs, options);
        let launched =
            Launched::start(name, "at its start", options.distance(), folder.as_deref(), found)?;
        let confirmed = (!matches!(kind, Kind::Groups(_))).then_some(0);
        let writer = options.at_follower.into();
        let full_index = match kind {
            // A node purges its log only at a snapshot, after each quarter of the kept entries.
            Kind::Openraft(_, it) | Kind::Openraft09(_, it) => it.kept_entries() * 5 / 4,
            Kind::RaftRs(_) => COMPACT_ENTRIES,
            Kind::ManyGroups(..)
            | Kind::OpenraftGroups(..)
            | Kind::Openraft09Groups(..)
            | Kind::Groups(_) => 0,
        };
        Ok(Self { name, launched, writer, confirmed, index: 0, full_index })
    }

    fn found(
        launched: &mut Launched<Process>,
        contender: &Contender,
        kind: Kind,
        has_logs: bool,
        options: &Options,
    ) -> Result<(), TrialError> {
        let (nodes, count) = match kind {
            Kind::Groups(_) => (2, 2),
            Kind::Openraft(Network::None, _)
            | Kind::Openraft09(Network::None, _)
            | Kind::ManyGroups(Network::None, _)
            | Kind::RaftRs(Network::None) => (3, 1),
            _ => (3, 3),
        };
        let started = (0..count).map(|_| Process::start(contender, None));
        launched.members = started.collect::<Result<_, _>>()?;
        let places = || (1..=nodes).zip((0..count).cycle());
        let mut urls = Vec::new();
        for (id, at) in places() {
            let folder = has_logs.then(|| launched.folder().join(id.to_string()));
            let setup = Setup { folder, has_tls: options.production, has_workers: options.service };
            let start = |advertised| Start { id, kind, advertised, setup };
            urls.push(launched.start_node(at, start, ANSWER_TIME_MAX)?);
        }
        // The leader is last, because it waits for its election.
        for (id, at) in places().collect::<Vec<_>>().into_iter().rev() {
            let connect = Connect { id, urls: urls.clone() };
            launched.ask::<Nothing>(at, "connect", connect, ANSWER_TIME_MAX)?;
        }
        Ok(())
    }

    /// Returns whether the nodes have sockets, and count each write to them. raftwire does not count those of forwarded commands.
    pub(super) const fn counts_all_writes(&self) -> bool {
        self.launched.members.len() > 1 && self.writer == 0
    }

    pub(super) const fn has_full_logs(&self) -> bool {
        self.index >= self.full_index
    }

    fn ask_all<T: DeserializeOwned>(&mut self, op: &str) -> Result<Vec<T>, String> {
        self.launched.ask_all(op, Nothing {}, ANSWER_TIME_MAX)
    }

    fn set_ticks(&mut self, are_on: bool) -> Result<Vec<Nothing>, String> {
        self.launched.ask_all("ticks", Ticks { are_on }, ANSWER_TIME_MAX)
    }

    /// Runs a load, and checks that all nodes have applied its writes. Error messages call the load `name`.
    pub(super) fn run(
        &mut self,
        load: Load,
        name: &str,
    ) -> Result<(Trial, TrialWrites), BenchError> {
        name.clone_into(&mut self.launched.load);
        let ran = self.try_run(load).map_err(|reason| self.launched.failed(reason))?;
        // Without proposers, the operations are ticks.
        let values = if load.window == 0 { 0 } else { ran.0.operations };
        match self.find_skip(values).map_err(|reason| self.launched.failed(reason))? {
            Some(skip) => Err(self.launched.failed(TrialError::Wrong(skip))),
            None => Ok(ran),
        }
    }

    fn try_run(&mut self, load: Load) -> Result<(Trial, TrialWrites), String> {
        self.set_ticks(true)?;
        let earlier: Vec<Writes> = self.ask_all("writes")?;
        let before: Vec<Consumed> = self.ask_all("usage")?;
        let relayed = self.launched.relayed_bytes();
        let within = ANSWER_TIME_MAX + load.time;
        let Done { operations, seconds } = self.launched.ask(self.writer, "run", load, within)?;
        let relayed_bytes = self.launched.relayed_bytes() - relayed;
        let after: Vec<Consumed> = self.ask_all("usage")?;
        let later: Vec<Writes> = self.ask_all("writes")?;
        self.set_ticks(false)?;
        let Latencies { latencies_us } =
            self.launched.ask(self.writer, "latencies", Nothing {}, ANSWER_TIME_MAX)?;
        let mut writes = later.into_iter().zip(earlier).map(|(now, then)| now.since(then));
        let mut used =
            after.into_iter().zip(before).map(|(after, before)| (after - before) / operations);
        let trial = Trial {
            operations,
            seconds,
            latencies_us,
            leader: used.next().unwrap_or_default(),
            followers: used.fold(Consumed::default(), |sum, used| sum + used),
            peak_bytes: self.launched.peak_bytes(),
            fsyncs: None,
            traffic: Traffic { relayed_bytes, value_bytes: operations * u64::from(load.bytes) },
        };
        Ok((trial, [writes.next().unwrap_or_default(), writes.sum()]))
    }

    /// Checks that all nodes have applied the `operations` of the last trial.
    ///
    /// Returns a description of the first node that fails the check.
    fn find_skip(&mut self, operations: u64) -> Result<Option<String>, String> {
        let Some(confirmed) = &mut self.confirmed else { return Ok(None) };
        *confirmed += operations;
        // A follower may apply its writes before the leader does, so the leader must wait for the writer's index.
        let request = Await { id: LEADER + self.writer as u64, index: 0 };
        let writer: Applied =
            self.launched.ask(self.writer, "applied", request, ANSWER_TIME_MAX)?;
        let mut leader: Option<Applied> = None;
        for (id, at) in (LEADER..=3).zip((0..self.launched.members.len()).cycle()) {
            let request = Await { id, index: leader.unwrap_or(writer).index };
            let applied: Applied = self.launched.ask(at, "applied", request, ANSWER_TIME_MAX)?;
            if applied.count != *confirmed {
                let count = applied.count;
                return Ok(Some(format!("node {id} has applied {count} of {confirmed} values")));
            }
            self.index = applied.index;
            if applied != *leader.get_or_insert(applied) {
                let what = "has applied other values than the leader, or in another order";
                return Ok(Some(format!("node {id} {what}")));
            }
        }
        Ok(None)
    }
}
