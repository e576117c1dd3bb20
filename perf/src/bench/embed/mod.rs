//! Measures raftwire as the network of other raft libraries, and with many groups.

mod cluster;
mod options;
pub(super) mod program;

use std::time::Duration;

use raftwire_embedded::{Kind, Load, Network, Writes};

use super::distance::Distance;
use super::error::BenchError;
use super::report::row::{
    BARE_RAFT, BARE_SOCKET, CPU, CPU_ABOVE_RAFT, FOLLOWER_WRITES, IN_GROUPS, JSON_HTTP,
    LEADER_WRITES, NO_GROUPS, ONE_GROUP, OPENRAFT, OPENRAFT_09, OURS, PIPELINED, PLAIN_SOCKET,
    POSTCARD, Part, RAFT_RS, Row, SENT, SHARE_OF_TONIC, TONIC,
};
use super::report::{About, PartRun, Report};
use super::scratch::remove_on_signals;
use super::trial::{Plan, Settings, Trial, run_trials, summarize};
use cluster::{Cluster, TrialWrites};

pub(crate) use options::Options;

const QUICK: (u32, Duration) = (3, Duration::from_millis(500));
const FULL: (u32, Duration) = (5, Duration::from_secs(3));

/// How many appends of the groups are on their way at a time.
const GROUPS_WINDOW: usize = 256;

const NETWORKS: [(&str, Network); 8] = [
    (OURS, Network::Raftwire),
    (PIPELINED, Network::Pipelined),
    (POSTCARD, Network::Postcard),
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
    let distance = options.distance();
    let plan = settings.plan(distance.stretch(QUICK), distance.stretch(FULL));
    let failed = |reason| BenchError::Process { name: program::NAME.to_owned(), reason };
    let found =
        if options.prost { program::with_prost() } else { program::find(&mut report.notes) };
    let (contender, built) = found.map_err(failed)?;
    if options.production {
        remove_on_signals()?;
    }
    let start = |kinds: &[(&'static str, Kind)]| {
        let included = kinds.iter().filter(|it| options.includes(it.1));
        let clusters =
            included.map(|&(name, kind)| Cluster::start(&contender, name, kind, options));
        clusters.collect::<Result<Vec<_>, _>>()
    };
    let openraft: &dyn Fn(Network) -> Kind = &|it| Kind::Openraft(it, options.commands());
    let openraft_09: &dyn Fn(Network) -> Kind = &|it| Kind::Openraft09(it, options.commands());
    for (operation, kind) in
        [(OPENRAFT, openraft), (OPENRAFT_09, openraft_09), (RAFT_RS, &Kind::RaftRs)]
    {
        let mut clusters = start(&NETWORKS.map(|(name, network)| (name, kind(network))))?;
        for &proposers in &options.proposers {
            let load = Load { window: proposers.into(), bytes: options.bytes, time: plan.budget };
            add_rows(
                &mut clusters,
                operation,
                &options.input(proposers),
                load,
                plan,
                distance,
                report,
            )?;
        }
    }
    let counts = [(OURS, options.groups), (ONE_GROUP, 1), (NO_GROUPS, 0)];
    let mut pairs = start(&counts.map(|(name, count)| (name, Kind::Groups(count))))?;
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
        if cluster.counts_all_writes() {
            set_writes(&mut row, &writes);
        }
        // The window is always full, so the mean latency is window / rate.
        let mean_us = |it: &Trial| load.window as f64 * it.seconds * 1e6 / it.operations as f64;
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
