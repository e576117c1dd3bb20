//! Measures raftwire as the network of other raft libraries, and with many groups.

mod cluster;
mod freezes;
mod options;
pub(super) mod program;

use std::time::{Duration, Instant};

use raftwire_embedded::{Commands, Kind, Load, Network, Writes};

use super::distance::Distance;
use super::error::BenchError;
use super::process::Contender;
use super::report::row::{
    BARE_RAFT, BARE_SOCKET, CPU, CPU_ABOVE_RAFT, ENCODED, FOLLOWER_WRITES, IDLE_GROUPS, IN_GROUPS,
    JSON_HTTP, LEADER_WRITES, MANY_GROUPS, MAX, NO_GROUPS, ONE_GROUP, OPENRAFT, OPENRAFT_09, OURS,
    PACKED, PIPELINED, PLAIN_SOCKET, POSTCARD, Part, RAFT_RS, Row, SENT, SHARE_OF_TONIC, TONIC,
    UNARY_TONIC,
};
use super::report::{About, PartRun, Report};
use super::scratch::remove_on_signals;
use super::trial::{Plan, Settings, Trial, run_trials, summarize};
use cluster::{Cluster, TrialWrites};
use freezes::without_freeze;

pub(crate) use options::Options;

const QUICK: (u32, Duration) = (3, Duration::from_millis(500));
const FULL: (u32, Duration) = (5, Duration::from_secs(3));

/// How many appends of the groups are on their way at a time.
const GROUPS_WINDOW: usize = 256;

/// A cluster fills its logs for at most the time of this many trials.
const FILL_TRIALS_MAX: u32 = 4;
/// At least this many writers fill the logs.
const FILL_WINDOW: usize = 64;

const NETWORKS: [(&str, Network); 10] = [
    (OURS, Network::Raftwire),
    (PIPELINED, Network::Pipelined),
    (POSTCARD, Network::Postcard),
    (ENCODED, Network::Encoded),
    (TONIC, Network::Tonic),
    (UNARY_TONIC, Network::UnaryTonic),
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
    let distance = options.distance();
    let plan = settings.plan(distance.stretch(QUICK), distance.stretch(FULL));
    let failed = |reason| BenchError::Process { name: program::NAME.to_owned(), reason };
    let found =
        if options.prost { program::with_prost() } else { program::find(&mut report.notes) };
    let (contender, built) = found.map_err(failed)?;
    let service = options.default_service();
    if options.production || options.service || service.is_some() {
        remove_on_signals()?;
    } else if options.disk.is_some() {
        return Err(BenchError::Usage(
            "this load has its logs in memory; --disk needs --service or --production",
        ));
    }
    if !options.has_many_groups() {
        for options in service.iter().chain([options]) {
            measure_commits(&contender, options, plan, report)?;
        }
        measure_sending_in_groups(&contender, options, plan, report)?;
    }
    for &groups in &options.many_groups {
        measure_many_groups(&contender, (groups, "", Kind::ManyGroups), options, plan, report)?;
    }
    for &groups in &options.openraft_groups {
        let [new, old]: [GroupLoad; 2] = [
            (groups, " of openraft", Kind::OpenraftGroups),
            (groups, " of openraft 0.9", Kind::Openraft09Groups),
        ];
        measure_many_groups(&contender, new, options, plan, report)?;
        measure_many_groups(&contender, old, options, plan, report)?;
    }

    let others = built.networks.iter().filter_map(|(network, version, about)| {
        Some(About::new(NETWORKS.iter().find(|it| it.1 == *network)?.0, version, about))
    });
    let conditions = [("openraft, raft-rs", built.libraries), ("allocator", built.allocator)];
    let conditions = conditions.map(|(name, value)| (name.to_owned(), value)).into();
    let contenders = [contender.about].into_iter().chain(others).collect();
    Ok(plan.part_run(Part::Embed, conditions, contenders))
}

/// Starts the clusters that `options` include.
fn start(
    contender: &Contender,
    kinds: impl IntoIterator<Item = (&'static str, Kind)>,
    options: &Options,
) -> Result<Vec<Cluster>, BenchError> {
    let included = kinds.into_iter().filter(|it| options.includes(it.1));
    included.map(|(name, kind)| Cluster::start(contender, name, kind, options)).collect()
}

/// Measures each raft library on each network.
fn measure_commits(
    contender: &Contender,
    options: &Options,
    plan: Plan,
    report: &mut Report,
) -> Result<(), BenchError> {
    let libraries: [(_, fn(_, _) -> _); 3] = [
        (OPENRAFT, Kind::Openraft),
        (OPENRAFT_09, Kind::Openraft09),
        (RAFT_RS, |network, _| Kind::RaftRs(network)),
    ];
    for (operation, kind) in libraries {
        let commands = options.commands();
        let mut kinds = NETWORKS.map(|(name, network)| (name, kind(network, commands))).to_vec();
        if options.adds_packing() && operation != RAFT_RS {
            let packed = Commands { are_packed: true, ..commands };
            kinds.insert(1, (PACKED, kind(Network::Raftwire, packed)));
        }
        let mut clusters = start(contender, kinds, options)?;
        for &proposers in options.proposers() {
            let (window, pause) = (proposers.into(), options.pause());
            let load = Load { window, bytes: options.bytes, time: plan.budget, pause };
            let (input, distance) = (options.input(proposers), options.distance());
            add_rows(&mut clusters, operation, &input, load, plan, distance, report)?;
        }
    }
    Ok(())
}

/// Measures the transport with groups, but without a raft.
fn measure_sending_in_groups(
    contender: &Contender,
    options: &Options,
    plan: Plan,
    report: &mut Report,
) -> Result<(), BenchError> {
    let counts = [(OURS, options.groups), (ONE_GROUP, 1), (NO_GROUPS, 0)];
    let mut pairs =
        start(contender, counts.map(|(name, count)| (name, Kind::Groups(count))), options)?;
    let load = Load { window: GROUPS_WINDOW, bytes: 256, time: plan.budget, pause: None };
    let input = format!("{} groups", options.groups);
    add_rows(&mut pairs, IN_GROUPS, &input, load, plan, options.distance(), report)
}

/// The number of groups, the words after it in the report, and the kind of their nodes.
type GroupLoad = (u32, &'static str, fn(Network, u32) -> Kind);

/// Measures many groups of one library, idle and then with proposers.
fn measure_many_groups(
    contender: &Contender,
    (groups, library, kind): GroupLoad,
    options: &Options,
    plan: Plan,
    report: &mut Report,
) -> Result<(), BenchError> {
    let kinds = NETWORKS.map(|(name, network)| (name, kind(network, groups)));
    let (mut clusters, distance) = (start(contender, kinds, options)?, options.distance());
    let groups = format!("{groups} group{}{library}", if groups == 1 { "" } else { "s" });
    let idle = Load { window: 0, bytes: options.bytes, time: plan.budget, pause: None };
    add_rows(&mut clusters, IDLE_GROUPS, &groups, idle, plan, distance, report)?;
    for &proposers in options.proposers() {
        let load = Load { window: proposers.into(), ..idle };
        let input = format!("{groups}, {}", options.input(proposers));
        add_rows(&mut clusters, MANY_GROUPS, &input, load, plan, distance, report)?;
    }
    Ok(())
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
    let name = format!("{operation}, {input}");
    let run = |cluster: &mut Cluster, load| cluster.run(load, &name);
    // A growing log or buffer causes page faults, which would be the slowest operations of the first trials.
    for cluster in &mut *clusters {
        let (half, end) =
            (Load { time: load.time / 2, ..load }, Instant::now() + FILL_TRIALS_MAX * load.time);
        while !cluster.has_full_logs() && Instant::now() < end {
            run(cluster, Load { window: load.window.max(FILL_WINDOW), ..half })?;
        }
        run(cluster, half)?;
        if !cluster.has_full_logs() {
            report.notes.push(format!(
                "{operation}, {input}: the logs of {} were still growing",
                cluster.name
            ));
        }
    }
    let mut repeated = 0;
    let trial = |at: usize| without_freeze(&mut repeated, || run(&mut clusters[at], load));
    let trials = run_trials(count, plan.repetitions, trial)?;
    if repeated > 0 {
        report.notes.push(format!(
            "{operation}, {input}: the machine froze, so {repeated} trials were repeated"
        ));
    }
    let mut rows = Vec::new();
    for (cluster, trials) in clusters.iter().zip(trials) {
        let (trials, writes): (Vec<_>, Vec<_>) = trials.into_iter().unzip();
        let mut row = Row::new(Part::Embed, operation, input, "loopback", cluster.name);
        summarize(&mut row, &trials);
        row.set(&MAX, trials.iter().filter_map(|trial| trial.latencies_us.get(3).copied()));
        if cluster.counts_all_writes() {
            set_writes(&mut row, &writes);
        }
        // Each writer either pauses or waits, so the mean latency follows from the rate.
        let pause_us = load.pause.unwrap_or_default().as_secs_f64() * 1e6;
        let mean_us =
            |it: &Trial| load.window as f64 * it.seconds * 1e6 / it.operations as f64 - pause_us;
        distance.set_figures(&mut row, &trials, mean_us);
        rows.push(distance.mark(row));
    }
    set_shares(&mut rows);
    report.rows.extend(rows);
    Ok(())
}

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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bench::report::row::tests::row;

    #[test]
    fn a_share_compares_what_two_networks_add_to_bare_raft() {
        let shares = |ours, tonic| {
            let cpus = [(OURS, ours), (TONIC, tonic), (BARE_SOCKET, 12.0), (BARE_RAFT, 10.0)];
            let mut rows = cpus.map(|(name, cpu)| row(RAFT_RS, name, &CPU, cpu));
            set_shares(&mut rows);
            rows.map(|row| row.value(&SHARE_OF_TONIC))
        };
        assert_eq!(shares(14.0, 18.0), [Some(0.5), Some(1.0), Some(0.25), None]);
        assert_eq!(shares(14.0, 9.0), [None; 4]);
    }
}
