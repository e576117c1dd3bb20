//! Starts the nodes of one contender, runs loads on them, and compares what they have applied.

use std::io;

use raftwire_embedded::{
    ANSWER_TIME_MAX, Applied, Await, COMPACT_ENTRIES, Connect, Done, Kind, LEADER, Load, Network,
    Setup, Start, Url, Writes,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::Options;
use crate::bench::distance::Traffic;
use crate::bench::error::BenchError;
use crate::bench::medium::folder_on_disk;
use crate::bench::process::{Consumed, Contender, Nothing, Process};
use crate::bench::relay::{self, Relays, address_in};
use crate::bench::scratch::Scratch;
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
    processes: Vec<Process>,
    /// The position of the process that runs the loads.
    writer: usize,
    relays: Option<Relays>,
    /// How many values the leader has confirmed so far. The groups have no raft, and apply nothing.
    confirmed: Option<u64>,
    /// The leader's last applied entry.
    index: u64,
    /// From this index on, the logs have their usual size.
    full_index: u64,
    /// The folder of the logs. It is removed after the processes have ended.
    _scratch: Option<Scratch>,
}

impl Cluster {
    pub(super) fn start(
        contender: &Contender,
        name: &'static str,
        kind: Kind,
        options: &Options,
    ) -> Result<Self, BenchError> {
        let relays = Relays::start(options.distance())
            .map_err(|source| BenchError::io("the relays", source))?;
        let scratch = || Scratch::inside(&folder_on_disk(options.disk.as_deref())?);
        let scratch = (options.production || options.service).then(scratch).transpose()?;
        let processes = Self::connect(contender, kind, relays.as_ref(), scratch.as_ref(), options);
        let failed = |reason| BenchError::Process { name: name.to_owned(), reason };
        let confirmed = (!matches!(kind, Kind::Groups(_))).then_some(0);
        let (processes, writer) = (processes.map_err(failed)?, options.at_follower.into());
        let full_index = match kind {
            // A node purges its log only at a snapshot, after each quarter of the kept entries.
            Kind::Openraft(_, it) | Kind::Openraft09(_, it) => it.kept_entries() * 5 / 4,
            Kind::RaftRs(_) => COMPACT_ENTRIES,
            Kind::Groups(_) => 0,
        };
        Ok(Self {
            name,
            processes,
            writer,
            relays,
            confirmed,
            index: 0,
            full_index,
            _scratch: scratch,
        })
    }

    fn connect(
        contender: &Contender,
        kind: Kind,
        relays: Option<&Relays>,
        scratch: Option<&Scratch>,
        options: &Options,
    ) -> Result<Vec<Process>, String> {
        let (nodes, count) = match kind {
            Kind::Groups(_) => (2, 2),
            Kind::Openraft(Network::None, _)
            | Kind::Openraft09(Network::None, _)
            | Kind::RaftRs(Network::None) => (3, 1),
            _ => (3, 3),
        };
        let started = (0..count).map(|_| Process::start(contender, None));
        let mut processes = started.collect::<Result<Vec<_>, _>>()?;
        let places = || (1..=nodes).zip((0..count).cycle());
        let mut urls = Vec::new();
        for (id, at) in places() {
            let failed = |error: io::Error| format!("the relay of node {id}: {error}");
            let port = relays.map(|_| relay::listen()).transpose().map_err(failed)?;
            let advertised = port.as_ref().map(|(_, address)| format!("http://{address}"));
            let folder = scratch.map(|it| it.path().join(id.to_string()));
            let setup = Setup { folder, has_tls: options.production, has_workers: options.service };
            let start = Start { id, kind, advertised: advertised.clone(), setup };
            let Url { url } = processes[at].ask("start", start, ANSWER_TIME_MAX)?;
            if let Some((relays, (listener, _))) = relays.zip(port) {
                address_in(&url).and_then(|node| relays.serve(listener, node)).map_err(failed)?;
            }
            urls.push(advertised.unwrap_or(url));
        }
        // The leader is last, because it waits for its election.
        for (id, at) in places().collect::<Vec<_>>().into_iter().rev() {
            let connect = Connect { id, urls: urls.clone() };
            processes[at].ask::<Nothing>("connect", connect, ANSWER_TIME_MAX)?;
        }
        Ok(processes)
    }

    /// Returns whether the nodes have sockets, and count each write to them. raftwire does not count those of forwarded commands.
    pub(super) const fn counts_all_writes(&self) -> bool {
        self.processes.len() > 1 && self.writer == 0
    }

    pub(super) const fn has_full_logs(&self) -> bool {
        self.index >= self.full_index
    }

    fn ask_all<T: DeserializeOwned>(&mut self, op: &str) -> Result<Vec<T>, String> {
        self.processes.iter_mut().map(|it| it.ask(op, Nothing {}, ANSWER_TIME_MAX)).collect()
    }

    fn relayed_bytes(&self) -> u64 {
        self.relays.as_ref().map_or(0, Relays::bytes)
    }

    pub(super) fn run(&mut self, load: Load) -> Result<(Trial, TrialWrites), String> {
        let earlier: Vec<Writes> = self.ask_all("writes")?;
        let before: Vec<Consumed> = self.ask_all("usage")?;
        let relayed = self.relayed_bytes();
        let within = ANSWER_TIME_MAX + load.time;
        let Done { operations, seconds } = self.processes[self.writer].ask("run", load, within)?;
        let relayed_bytes = self.relayed_bytes() - relayed;
        let after: Vec<Consumed> = self.ask_all("usage")?;
        let later: Vec<Writes> = self.ask_all("writes")?;
        let Latencies { latencies_us } =
            self.processes[self.writer].ask("latencies", Nothing {}, ANSWER_TIME_MAX)?;
        let mut writes = later.into_iter().zip(earlier).map(|(now, then)| now.since(then));
        let mut used =
            after.into_iter().zip(before).map(|(after, before)| (after - before) / operations);
        let trial = Trial {
            operations,
            seconds,
            latencies_us,
            leader: used.next().unwrap_or_default(),
            followers: used.fold(Consumed::default(), |sum, used| sum + used),
            peak_bytes: self.processes.iter().map(Process::peak_memory_bytes).collect(),
            fsyncs: None,
            traffic: Traffic { relayed_bytes, value_bytes: operations * u64::from(load.bytes) },
        };
        Ok((trial, [writes.next().unwrap_or_default(), writes.sum()]))
    }

    /// Checks that all nodes have applied the `operations` of the last trial.
    ///
    /// Returns a description of the first node that fails the check.
    pub(super) fn find_skip(&mut self, operations: u64) -> Result<Option<String>, String> {
        let Some(confirmed) = &mut self.confirmed else { return Ok(None) };
        *confirmed += operations;
        // A follower may apply its writes before the leader does, so the leader must wait for the writer's index.
        let request = Await { id: LEADER + self.writer as u64, index: 0 };
        let writer: Applied =
            self.processes[self.writer].ask("applied", request, ANSWER_TIME_MAX)?;
        let mut leader: Option<Applied> = None;
        for (id, at) in (LEADER..=3).zip((0..self.processes.len()).cycle()) {
            let request = Await { id, index: leader.unwrap_or(writer).index };
            let applied: Applied = self.processes[at].ask("applied", request, ANSWER_TIME_MAX)?;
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
