//! The limit of a commit: a bare write and fsync of the same bytes, without raft and network.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{io, thread};

use hdrhistogram::Histogram;

use super::options::Load;
use crate::bench::error::BenchError;
use crate::bench::process::Consumed;
use crate::bench::report::About;
use crate::bench::report::row::{BARE_FSYNC, COMMIT, CPU, P50, Part, RATE, Row};
use crate::bench::schedule::{latencies, record};
use crate::bench::scratch::Scratch;

const PAGE_BYTES: usize = 4 << 10;
const FILE_BYTES_MIN: usize = 1 << 20;
/// The largest batch that is written. A larger batch would not be faster.
const BATCH_BYTES_MAX: usize = 16 << 20;

pub(super) fn about() -> About {
    let settings = "for each member a thread that writes one value of each proposer over the zeros \
                    of a file, and calls fdatasync";
    About::new(BARE_FSYNC, env!("CARGO_PKG_VERSION"), settings)
}

/// A file for each member. All are on the same medium, like the logs.
#[derive(Debug)]
pub(super) struct Limit {
    load: Load,
    files: Vec<File>,
    file_bytes: usize,
    batch: Vec<u8>,
    /// The number of values in a batch.
    values: usize,
    trials: Vec<Timed>,
    scratch: Scratch,
}

#[derive(Debug)]
struct Timed {
    /// The mean of the files.
    values: u64,
    seconds: f64,
    p50_us: f64,
    cpu_us: f64,
}

impl Limit {
    pub(super) fn new(load: &Load, folder: &Path, seed: u64) -> Result<Self, BenchError> {
        let value_bytes = load.value_bytes.max(1) as usize;
        // At a fixed rate, a value need not wait for others.
        let waiting = if load.rate.is_some() { 1 } else { load.proposers as usize };
        let values = waiting.min(BATCH_BYTES_MAX / value_bytes);
        let mut batch = vec![0; values * value_bytes];
        fastrand::Rng::with_seed(seed).fill(&mut batch);
        let file_bytes = FILE_BYTES_MIN.max(2 * batch.len());
        let scratch = Scratch::inside(folder)?;
        // An fsync is fastest if the file does not grow. Large writes of zeros would make large
        // pages in the cache, which each fsync would then write whole.
        let zeros = vec![0; batch.len().next_multiple_of(PAGE_BYTES)];
        let create = |member| {
            let file = File::create(scratch.path().join(format!("log-{member}")))?;
            (0..file_bytes)
                .step_by(zeros.len())
                .try_for_each(|at| file.write_all_at(&zeros, at as u64))?;
            file.sync_all().map(|()| file)
        };
        let files = (0..load.members).map(create).collect::<io::Result<_>>();
        let files = files.map_err(|source| BenchError::io(scratch.path(), source))?;
        Ok(Self { load: *load, files, file_bytes, batch, values, trials: Vec::new(), scratch })
    }

    pub(super) fn trial(&mut self, length: Duration) -> Result<(), BenchError> {
        let timed =
            self.time(length).map_err(|source| BenchError::io(self.scratch.path(), source))?;
        self.trials.push(timed);
        Ok(())
    }

    fn time(&self, length: Duration) -> io::Result<Timed> {
        let mut all = latencies();
        let mut each = vec![all.clone(); self.files.len()];
        let (began, before) = (Instant::now(), Consumed::now());
        thread::scope(|scope| {
            let threads = self.files.iter().zip(&mut each).map(|(file, latencies)| {
                scope.spawn(move || self.write(file, began + length, latencies))
            });
            let threads: Vec<_> = threads.collect();
            threads
                .into_iter()
                .try_for_each(|it| it.join().map_err(|_| io::Error::other("a writer panicked"))?)
        })?;
        let (seconds, cpu_us) = (began.elapsed().as_secs_f64(), (Consumed::now() - before).cpu_us);
        each.iter().try_for_each(|latencies| all.add(latencies)).map_err(io::Error::other)?;
        let values = all.len() * self.values as u64 / self.files.len() as u64;
        Ok(Timed { values, seconds, p50_us: all.value_at_quantile(0.5) as f64 / 1e3, cpu_us })
    }

    /// Writes batches one after another until `end`, and at least one.
    fn write(&self, file: &File, end: Instant, latencies: &mut Histogram<u64>) -> io::Result<()> {
        for at in (0..=self.file_bytes - self.batch.len()).step_by(self.batch.len()).cycle() {
            let began = Instant::now();
            file.write_all_at(&self.batch, at as u64)?;
            file.sync_data()?;
            let took = began.elapsed();
            record(latencies, took);
            if began + took >= end {
                break;
            }
        }
        Ok(())
    }

    pub(super) fn row(&self, medium: &str) -> Row {
        let mut row = Row::new(Part::Commit, COMMIT, self.load.name(), medium, BARE_FSYNC);
        let trials = || self.trials.iter();
        row.samples = trials().map(|trial| trial.values).sum();
        if self.load.rate.is_none() {
            row.set(&RATE, trials().map(|trial| trial.values as f64 / trial.seconds));
        }
        row.set(&P50, trials().map(|trial| trial.p50_us));
        row.set(&CPU, trials().map(|trial| trial.cpu_us / trial.values as f64));
        row
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_a_value_of_each_proposer_into_each_file() {
        let load = Load { members: 3, value_bytes: 300, proposers: 16, rate: None };
        let mut limit = Limit::new(&load, &std::env::temp_dir(), 1).unwrap();
        limit.trial(Duration::ZERO).unwrap();
        assert_eq!(limit.row("disk").samples, 16);
        for member in 0..3 {
            let file = std::fs::read(limit.scratch.path().join(format!("log-{member}"))).unwrap();
            let (written, rest) = file.split_at(4800);
            assert!(written == limit.batch && rest.iter().all(|byte| *byte == 0));
        }
    }
}
