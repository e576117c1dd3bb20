//! Makes the rows of one contender from its trials.

use std::collections::BTreeSet;

use super::clients::Tally;
use super::options::{Load, Operation};
use crate::bench::distance::Traffic;
use crate::bench::medium::DISK;
use crate::bench::process::Consumed;
use crate::bench::report::row::{
    CEILING, OURS, Part, Row, SAME_WORK_MEMORY, SERIAL_CPU, SWITCHES, THREAD_CPU, THREADS, WRITTEN,
};
use crate::bench::trial::{FEW_SAMPLES_BEYOND_MIN, Trial, set_percentiles, summarize};
use crate::member::usage::Used;

/// The name of the threads whose number grows with the cores of the host.
const MULTIPLIED: &str = "clients";

/// With fewer clients the batches are small, and the threads are far from their limit.
const CEILING_CLIENTS_MIN: u32 = 256;

/// One measured run, with the resources that each member has used. The leader comes first.
pub(super) struct Measured {
    trial: Trial,
    used: Vec<Used>,
}

impl Measured {
    pub(super) fn new(
        run: &Tally,
        used: Vec<Used>,
        peak_bytes: Vec<u64>,
        traffic: Traffic,
    ) -> Self {
        let latencies = &run.latencies;
        let operations = latencies.len();
        let consumed = |used: &[Used]| Consumed {
            cpu_us: used.iter().map(|used| used.cpu_us).sum::<f64>() / operations as f64,
            // etcd does not count its allocations.
            allocations: f64::NAN,
            allocated_bytes: f64::NAN,
        };
        let quantiles = [0.5, 0.99, 0.999, 1.0].map(|part| latencies.value_at_quantile(part));
        let trial = Trial {
            operations,
            seconds: run.seconds,
            latencies_us: quantiles.map(|ns| ns as f64 / 1e3).into(),
            leader: consumed(&used[..1]),
            followers: consumed(&used[1..]),
            peak_bytes,
            fsyncs: None,
            traffic,
        };
        Self { trial, used }
    }
}

/// Returns the row of a load. For raftwire's puts, a row for each thread of the leader follows.
pub(super) fn rows(
    load: &Load,
    medium: &str,
    contender: &str,
    measured: &[Measured],
    same_work_bytes: u64,
) -> Vec<Row> {
    let mut row = Row::new(Part::Client, load.operation.name(), load.name(), medium, contender);
    let trials: Vec<Trial> = measured.iter().map(|it| it.trial.clone()).collect();
    summarize(&mut row, &trials);
    set_percentiles(&mut row, &trials, FEW_SAMPLES_BEYOND_MIN);
    load.distance.set_figures(&mut row, &trials, |trial| trial.latencies_us[0]);
    row.set(&SAME_WORK_MEMORY, load.distance.is_loopback().then_some(same_work_bytes as f64));
    // Use the mean, not the median. A member may write the data of one trial to disk during a later trial.
    let samples = row.samples as f64;
    let mean = |of: fn(&Used) -> u64| {
        measured.iter().flat_map(|it| &it.used).map(of).sum::<u64>() as f64 / samples
    };
    row.set(&SWITCHES, Some(mean(|used| used.switches)).filter(|switches| *switches > 0.0));
    if medium == DISK {
        row.set(&WRITTEN, [mean(|used| used.written_bytes)]);
    }
    let is_saturated = load.clients >= CEILING_CLIENTS_MIN && load.rate.is_none();
    let has_ceiling = contender == OURS && load.operation == Operation::Put && is_saturated;
    let threads = if has_ceiling { threads(&mut row, measured) } else { Vec::new() };
    [vec![row], threads].concat()
}

/// Returns a row for each name of the leader's threads, and adds the computed ceiling to `row`.
fn threads(row: &mut Row, measured: &[Measured]) -> Vec<Row> {
    let names: BTreeSet<&String> =
        measured.iter().flat_map(|it| it.used[0].threads_us.keys()).collect();
    let cpu_us = |it: &Measured, name: &str| {
        it.used[0].threads_us.get(name).unwrap_or(&0.0) / it.trial.operations as f64
    };
    let serial_us = measured.iter().filter_map(|it| {
        let serial = names.iter().filter(|name| !name.starts_with(MULTIPLIED));
        serial.map(|name| cpu_us(it, name)).reduce(f64::max)
    });
    row.set(&SERIAL_CPU, serial_us.clone());
    row.set(&CEILING, serial_us.map(|us| 1e6 / us));
    let rows = names.iter().map(|name| {
        let input = format!("{name}: {}", row.input);
        let mut thread = Row::new(Part::Client, THREADS, input, &row.medium, &row.contender);
        thread.samples = row.samples;
        thread.set(&THREAD_CPU, measured.iter().map(|it| cpu_us(it, name)));
        thread
    });
    rows.filter(|thread| thread.value(&THREAD_CPU) > Some(0.0)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn measured(written_bytes: u64) -> Measured {
        let threads = [("clients", 900.0), ("database", 100.0), ("idle", 0.0), ("member", 250.0)];
        let threads_us = threads.map(|(name, us)| (name.to_owned(), us)).into();
        let trial =
            Trial { operations: 100, seconds: 1.0, peak_bytes: vec![1, 1], ..Trial::default() };
        let used = Used { cpu_us: 0.0, threads_us, switches: 50, written_bytes };
        Measured { trial, used: vec![used] }
    }

    #[test]
    fn the_busiest_thread_that_cannot_be_multiplied_gives_the_ceiling() {
        let (load, trials) = (Load::new(Operation::Put, 256), [0, 0, 900].map(measured));
        let ours = rows(&load, DISK, OURS, &trials, 7);
        let figures = [&SERIAL_CPU, &CEILING, &WRITTEN, &SWITCHES].map(|it| ours[0].value(it));
        assert_eq!(figures, [2.5, 400_000.0, 3.0, 0.5].map(Some));
        let threads = ours[1..].iter().map(|row| (&*row.input, row.value(&THREAD_CPU).unwrap()));
        let expected = [
            ("clients: 256 clients", 9.0),
            ("database: 256 clients", 1.0),
            ("member: 256 clients", 2.5),
        ];
        assert_eq!(threads.collect::<Vec<_>>(), expected);
        assert_eq!(rows(&load, DISK, "etcd 3.6", &trials, 7).len(), 1);
    }
}
