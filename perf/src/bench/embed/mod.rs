//! Measures raftwire as the network of other raft libraries, and with many groups.

pub(super) mod program;

use std::io;
use std::time::Duration;

use raftwire_embedded::{
    ANSWER_TIME_MAX, Applied, Await, Commands, Connect, Done, Kind, LEADER, Load, Network, Start,
    Url, VALUE_BYTES_MAX, Writes,
};
use serde::de::DeserializeOwned;

use super::distance::{Distance, Traffic};
use super::error::BenchError;
use super::process::{Consumed, Contender, Nothing, Process};
use super::relay::{self, Relays, address_in};
use super::report::row::{
    BARE_RAFT, BARE_SOCKET, CPU, CPU_ABOVE_RAFT, FOLLOWER_WRITES, IN_GROUPS, JSON_HTTP,
    LEADER_WRITES, NO_GROUPS, ONE_GROUP, OPENRAFT, OPENRAFT_09, OURS, PIPELINED, PLAIN_SOCKET,
    Part, RAFT_RS, Row, SENT, SHARE_OF_TONIC, TONIC,
};
use super::report::{About, PartRun, Report};
use super::trial::{Plan, Settings, Trial, run_trials, summarize};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Options of embed")]
pub(crate) struct Options {
    /// How many values are on their way at a time
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "1,16,256", value_parser = clap::value_parser!(u16).range(1..=4096))]
    proposers: Vec<u16>,

    /// The length of a value, in bytes
    #[arg(long, value_name = "N", default_value_t = 256, value_parser = clap::value_parser!(u32).range(1..=i64::from(VALUE_BYTES_MAX)))]
    bytes: u32,

    /// Make the value a vector of bytes instead of a string. Only openraft 0.9 runs then
    #[arg(long)]
    vector: bool,

    /// Let commands that wait together share an entry, on each network. Only openraft runs then
    #[arg(long)]
    pack: bool,

    /// How many groups share the connections
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    groups: u32,

    #[command(flatten)]
    distance: Distance,
}

const QUICK: (u32, Duration) = (3, Duration::from_millis(500));
const FULL: (u32, Duration) = (5, Duration::from_secs(3));

/// How many appends of the groups are on their way at a time.
const GROUPS_WINDOW: usize = 256;

const NETWORKS: [(&str, Network); 7] = [
    (OURS, Network::Raftwire),
    (PIPELINED, Network::Pipelined),
    (TONIC, Network::Tonic),
    (JSON_HTTP, Network::Json),
    (PLAIN_SOCKET, Network::PlainSocket),
    (BARE_SOCKET, Network::BareSocket),
    (BARE_RAFT, Network::None),
];

pub(crate) fn measure(
    settings: &Settings,
    options: &Options,
    report: &mut Report,
) -> Result<PartRun, BenchError> {
    let distance = options.distance;
    let plan = settings.plan(distance.stretch(QUICK), distance.stretch(FULL));
    let failed = |reason| BenchError::Process { name: program::NAME.to_owned(), reason };
    let (contender, built) = program::find(&mut report.notes).map_err(failed)?;
    let start = |name, kind| Cluster::start(&contender, name, kind, distance);
    let shape = Commands {
        value_bytes: options.bytes,
        has_vector: options.vector,
        are_packed: options.pack,
    };
    let openraft: &dyn Fn(Network) -> Kind = &|network| Kind::Openraft(network, shape);
    let openraft_09: &dyn Fn(Network) -> Kind = &|it| Kind::Openraft09(it, shape);
    let pointless = if distance.is_loopback() { Network::Pipelined } else { Network::None };
    for (operation, kind, left_out) in [
        (OPENRAFT, openraft, &[PIPELINED][..]),
        (OPENRAFT_09, openraft_09, &[TONIC, JSON_HTTP, BARE_SOCKET]),
        (RAFT_RS, &Kind::RaftRs, &[PIPELINED, JSON_HTTP]),
    ] {
        if (options.vector && operation != OPENRAFT_09) || (options.pack && operation == RAFT_RS) {
            continue;
        }
        let networks = NETWORKS.iter().filter(|it| !left_out.contains(&it.0));
        // One of these carries only text, and the other drops the payloads. So neither can carry a pack.
        let networks =
            networks.filter(|it| !(options.pack && [JSON_HTTP, BARE_SOCKET].contains(&it.0)));
        let networks = networks.filter(|it| it.1 != pointless);
        let clusters = networks.map(|&(name, it)| start(name, kind(it)));
        let mut clusters = clusters.collect::<Result<Vec<_>, _>>()?;
        for &proposers in &options.proposers {
            let input = format!("{proposers} proposer{}", if proposers == 1 { "" } else { "s" });
            let input =
                if options.bytes == 256 { input } else { format!("{input} of {}", options.bytes) };
            let input = if options.vector { format!("{input}, vector") } else { input };
            let input = if options.pack { format!("{input}, packed") } else { input };
            let load = Load { window: proposers.into(), bytes: options.bytes, time: plan.budget };
            add_rows(&mut clusters, operation, &input, load, plan, distance, report)?;
        }
    }
    let counts = [(OURS, options.groups), (ONE_GROUP, 1), (NO_GROUPS, 0)];
    let pairs = counts.map(|(name, count)| start(name, Kind::Groups(count)));
    let mut pairs = pairs.into_iter().collect::<Result<Vec<_>, _>>()?;
    let load = Load { window: GROUPS_WINDOW, bytes: 256, time: plan.budget };
    let input = format!("{} groups", options.groups);
    add_rows(&mut pairs, IN_GROUPS, &input, load, plan, distance, report)?;

    let others = built.networks.iter().filter_map(|(network, version, about)| {
        Some(About::new(NETWORKS.iter().find(|it| it.1 == *network)?.0, version, about))
    });
    let conditions = [("openraft, raft-rs", built.libraries), ("allocator", built.allocator)];
    let conditions = conditions.map(|(name, value)| (name.to_owned(), value)).into();
    let contenders = [contender.about].into_iter().chain(others).collect();
    Ok(plan.part_run(Part::Embed, conditions, contenders))
}

/// Measures a load on each cluster. The clusters alternate.
fn add_rows(
    clusters: &mut [Cluster],
    operation: &str,
    input: &str,
    load: Load,
    plan: Plan,
    distance: Distance,
    report: &mut Report,
) -> Result<(), BenchError> {
    let count = clusters.len();
    let mut run = |at: usize, load| {
        let cluster: &mut Cluster = &mut clusters[at];
        let (contender, input) = (cluster.name, format!("{operation}, {input}"));
        let failed = |reason| BenchError::Process { name: format!("{contender}, {input}"), reason };
        let (trial, writes) = cluster.run(load).map_err(failed)?;
        match cluster.find_skip(trial.operations).map_err(failed)? {
            Some(skip) => Err(BenchError::wrong(contender, &input, skip)),
            None => Ok((trial, writes)),
        }
    };
    // Warm up, so that buffers and logs reach their usual size.
    run_trials(count, 1, |at| run(at, Load { time: load.time / 2, ..load }))?;
    let trials = run_trials(count, plan.repetitions, |at| run(at, load))?;
    let mut rows = Vec::new();
    for (cluster, trials) in clusters.iter().zip(trials) {
        let (trials, writes): (Vec<_>, Vec<_>) = trials.into_iter().unzip();
        let mut row = Row::new(Part::Embed, operation, input, "loopback", cluster.name);
        summarize(&mut row, &trials);
        if cluster.processes.len() > 1 {
            set_writes(&mut row, &writes);
        }
        // The nodes do not measure latency. The window is always full, so the mean latency is window / rate.
        let mean_us = |it: &Trial| load.window as f64 * it.seconds * 1e6 / it.operations as f64;
        distance.set_figures(&mut row, &trials, mean_us);
        rows.push(distance.mark(row));
    }
    set_shares(&mut rows);
    report.rows.extend(rows);
    Ok(())
}

/// The writes of one trial: first the leader's, then the sum of all followers'.
type TrialWrites = [Writes; 2];

/// Sets the write calls and sent bytes per operation, as means over all trials.
///
/// These counts have no timing noise, so a median is not needed.
fn set_writes(row: &mut Row, trials: &[TrialWrites]) {
    let [leader, followers] = [0, 1].map(|at| trials.iter().map(|trial| trial[at]).sum::<Writes>());
    let samples = row.samples as f64;
    row.set(&LEADER_WRITES, [leader.calls as f64 / samples]);
    row.set(&FOLLOWER_WRITES, [followers.calls as f64 / samples]);
    row.set(&SENT, [(leader.bytes + followers.bytes) as f64 / samples]);
}

/// Sets what each network of one load adds to the CPU time of `bare raft`, also as a share of what tonic adds.
fn set_shares(rows: &mut [Row]) {
    let cpu = |name: &str| rows.iter().find(|row| row.contender == name)?.value(&CPU);
    let (Some(raft), tonic) = (cpu(BARE_RAFT), cpu(TONIC)) else { return };
    // In a very short run, noise can put tonic below `bare raft`.
    let tonic_above = tonic.map(|tonic| tonic - raft).filter(|above| *above > 0.0);
    for row in rows.iter_mut().filter(|row| row.contender != BARE_RAFT) {
        let above = row.value(&CPU).map(|cpu| cpu - raft);
        row.set(&CPU_ABOVE_RAFT, above);
        row.set(&SHARE_OF_TONIC, above.zip(tonic_above).map(|(above, tonic)| above / tonic));
    }
}

/// The processes of one contender. The first one has the leader.
struct Cluster {
    name: &'static str,
    processes: Vec<Process>,
    relays: Option<Relays>,
    /// How many values the leader has confirmed so far. The groups have no raft, and apply nothing.
    confirmed: Option<u64>,
}

impl Cluster {
    fn start(
        contender: &Contender,
        name: &'static str,
        kind: Kind,
        distance: Distance,
    ) -> Result<Self, BenchError> {
        let relays =
            Relays::start(distance).map_err(|source| BenchError::io("the relays", source))?;
        let processes = Self::connect(contender, kind, relays.as_ref());
        let failed = |reason| BenchError::Process { name: name.to_owned(), reason };
        let confirmed = (!matches!(kind, Kind::Groups(_))).then_some(0);
        Ok(Self { name, processes: processes.map_err(failed)?, relays, confirmed })
    }

    fn connect(
        contender: &Contender,
        kind: Kind,
        relays: Option<&Relays>,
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
            let start = Start { id, kind, advertised: advertised.clone() };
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

    fn ask_all<T: DeserializeOwned>(&mut self, op: &str) -> Result<Vec<T>, String> {
        self.processes.iter_mut().map(|it| it.ask(op, Nothing {}, ANSWER_TIME_MAX)).collect()
    }

    fn relayed_bytes(&self) -> u64 {
        self.relays.as_ref().map_or(0, Relays::bytes)
    }

    fn run(&mut self, load: Load) -> Result<(Trial, TrialWrites), String> {
        let earlier: Vec<Writes> = self.ask_all("writes")?;
        let before: Vec<Consumed> = self.ask_all("usage")?;
        let relayed = self.relayed_bytes();
        let within = ANSWER_TIME_MAX + load.time;
        let Done { operations, seconds } = self.processes[0].ask("run", load, within)?;
        let relayed_bytes = self.relayed_bytes() - relayed;
        let after: Vec<Consumed> = self.ask_all("usage")?;
        let later: Vec<Writes> = self.ask_all("writes")?;
        let mut writes = later.into_iter().zip(earlier).map(|(now, then)| now.since(then));
        let mut used =
            after.into_iter().zip(before).map(|(after, before)| (after - before) / operations);
        let trial = Trial {
            operations,
            seconds,
            latencies_us: Vec::new(),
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
    fn find_skip(&mut self, operations: u64) -> Result<Option<String>, String> {
        let Some(confirmed) = &mut self.confirmed else { return Ok(None) };
        *confirmed += operations;
        let mut leader: Option<Applied> = None;
        for (id, at) in (LEADER..=3).zip((0..self.processes.len()).cycle()) {
            let request = Await { id, index: leader.map_or(0, |it| it.index) };
            let applied: Applied = self.processes[at].ask("applied", request, ANSWER_TIME_MAX)?;
            if applied.count != *confirmed {
                let count = applied.count;
                return Ok(Some(format!("node {id} has applied {count} of {confirmed} values")));
            }
            if applied != *leader.get_or_insert(applied) {
                let what = "has applied other values than the leader, or in another order";
                return Ok(Some(format!("node {id} {what}")));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::report::row::tests::row;

    #[test]
    fn the_goal_is_half_of_what_tonic_adds_to_bare_raft() {
        let judge = |ours, tonic| {
            let cpus = [(OURS, ours), (TONIC, tonic), (BARE_SOCKET, 12.0), (BARE_RAFT, 10.0)];
            let mut rows =
                cpus.map(|(name, cpu)| Row { part: Part::Embed, ..row(RAFT_RS, name, &CPU, cpu) });
            set_shares(&mut rows);
            let mut report = Report { rows: rows.to_vec(), ..Report::default() };
            report.conclude();
            let mut lines = report.verdicts.iter().map(|verdict| verdict.line(true));
            let line =
                lines.find(|line| line.starts_with(RAFT_RS) && line.contains(TONIC)).unwrap();
            (
                rows.map(|row| row.value(&SHARE_OF_TONIC)),
                line.rsplit(": ").next().unwrap().to_owned(),
            )
        };
        assert_eq!(judge(14.0, 18.0), ([Some(0.5), Some(1.0), Some(0.25), None], "met".to_owned()));
        assert_eq!(judge(14.1, 18.0).1, "NOT MET");
        assert_eq!(judge(14.0, 9.0), ([None; 4], "not decided".to_owned()));
    }
}
