//! Measures sending a snapshot with its database, from the page cache to a tmpfs.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::path::PathBuf;
use std::time::Duration;

use super::pair::Ends;
use super::protocol::SendSnapshot;
use super::rust;
use crate::bench::error::BenchError;
use crate::bench::etcd::contenders;
use crate::bench::medium::{TMPFS, expect_medium};
use crate::bench::report::row::{LAST_RELEASE, OURS, Part, RATE, Row, SNAPSHOT, THROUGHPUT};
use crate::bench::report::{PartRun, Report};
use crate::bench::room::expect_room_for_data;
use crate::bench::scratch::{Scratch, remove_on_signals};
use crate::bench::trial::{Plan, Settings, run_trials, summarize};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Options of snapshot")]
pub(crate) struct Options {
    /// The length of the database in MiB
    #[arg(long, value_name = "N", default_value_t = 1024)]
    mib: u32,

    /// A folder on a tmpfs, with room for the database twice
    #[arg(long, value_name = "DIR", default_value = "/dev/shm")]
    tmpfs: PathBuf,
}

/// The database has no two equal blocks of this size.
const BLOCK_BYTES: usize = 1 << 20;

pub(crate) fn measure(
    settings: &Settings,
    options: &Options,
    report: &mut Report,
) -> Result<PartRun, BenchError> {
    expect_medium(&options.tmpfs, TMPFS)?;
    expect_room_for_data(&options.tmpfs, 0, (2 * u64::from(options.mib) + 64) << 20)?;
    remove_on_signals()?;
    let plan = settings.plan((3, Duration::ZERO), (7, Duration::ZERO));
    let mut all = rust()?;
    all.truncate(1);
    let mut in_parts = all[0].clone();
    in_parts.about.contender += ", in parts";
    all[0].about.settings =
        "one request without a checksum, as raftwire sends it to etcd".to_owned();
    all.push(in_parts);
    let about = "its own rafthttp and Snapshotter in their default configuration; the database is \
                 an open file, without bbolt";
    all.extend(contenders(settings, "transport", &[], about, &mut report.notes));
    // The last release must send as the row `raftwire` does.
    for ours in all.iter_mut().filter(|it| [OURS, LAST_RELEASE].contains(&&*it.about.contender)) {
        ours.arguments = vec!["bench-end", "--transport", "raftwire-without-parts"];
    }

    let scratch = Scratch::inside(&options.tmpfs)?;
    let folder = scratch.path();
    let database = folder.join("database");
    write_database(&database, options.mib, plan.seed)
        .map_err(|source| BenchError::io(&database, source))?;
    let text = |path: &std::path::Path| path.to_string_lossy().into_owned();
    let (folder_text, path) = (text(folder), text(&database));

    let started = all
        .iter()
        .map(|contender| Ends { snapshots: folder_text.clone(), ..Ends::of(contender) }.start());
    let mut pairs = started.collect::<Result<Vec<_>, _>>()?;
    let saved = folder.join("0000000000000001.snap.db");
    let trials = run_trials(pairs.len(), plan.repetitions, |at| {
        let trial = pairs[at].send_snapshot(SendSnapshot { path: &path, index: 1 })?;
        let lengths =
            [&saved, &database].map(|path| fs::metadata(path).map(|file| file.len()).ok());
        if lengths[0] != lengths[1] {
            let reason = format!("saved and sent bytes differ: {lengths:?}");
            return Err(BenchError::Process { name: pairs[at].name.clone(), reason });
        }
        fs::remove_file(&saved).map_err(|source| BenchError::io(&saved, source))?;
        Ok(trial)
    })?;
    let megabytes = f64::from(options.mib) * BLOCK_BYTES as f64 / 1e6;
    for (pair, trials) in pairs.iter().zip(trials) {
        let input = format!("{} MiB", options.mib);
        let mut row = Row::new(Part::Snapshot, SNAPSHOT, input, TMPFS, &pair.name);
        summarize(&mut row, &trials);
        row.set(&THROUGHPUT, row.value(&RATE).map(|rate| rate * megabytes));
        report.rows.push(row);
    }
    let conditions = [(TMPFS.to_owned(), text(&options.tmpfs))].into();
    let contenders = all.into_iter().map(|it| it.about).collect();
    Ok(Plan { budget: Duration::ZERO, ..plan }.part_run(Part::Snapshot, conditions, contenders))
}

fn write_database(path: &std::path::Path, mib: u32, seed: u64) -> std::io::Result<()> {
    let mut rng = fastrand::Rng::with_seed(seed);
    let mut block = vec![0; BLOCK_BYTES];
    rng.fill(&mut block);
    let mut file = BufWriter::new(File::create(path)?);
    for number in 0..mib {
        block[..4].copy_from_slice(&number.to_be_bytes());
        file.write_all(&block)?;
    }
    file.flush()
}
