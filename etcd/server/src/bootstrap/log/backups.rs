//! Names, compresses and removes full log files.
//!
//! A full `etcd.log` becomes `etcd-2026-01-31T23-59-59.000.log`, and perhaps gets `.gz` later.

use crate::config::values::log::Rotation;
use flate2::Compression;
use flate2::write::GzEncoder;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const TIME_FORMAT: &str = "%Y-%m-%dT%H-%M-%S%.3f";

#[derive(Clone)]
pub(super) struct Backups {
    dir: PathBuf,
    /// The parts of a name before and after the time.
    prefix: String,
    suffix: String,
    zone: TimeZone,
    rotation: Rotation,
}

impl Backups {
    pub(super) fn new(log: &Path, rotation: Rotation) -> Self {
        let name = log.file_name().unwrap_or_default().to_string_lossy();
        let (stem, suffix) = name.split_at(name.rfind('.').unwrap_or(name.len()));
        let zone = rotation.has_local_time.then(local_zone).flatten().unwrap_or(TimeZone::UTC);
        let dir = Path::new(".").join(log.parent().unwrap_or(log));
        Self { dir, prefix: format!("{stem}-"), suffix: suffix.to_owned(), zone, rotation }
    }

    /// Returns a name for a file that is full now. No other file has it.
    pub(super) fn next_path(&self) -> PathBuf {
        let mut time = self.zone.to_datetime(Timestamp::now());
        loop {
            let name = format!("{}{}{}", self.prefix, time.strftime(TIME_FORMAT), self.suffix);
            let path = self.dir.join(name);
            if !path.exists() && !with_gz(&path).exists() {
                return path;
            }
            time = time.saturating_add(SignedDuration::from_millis(1));
        }
    }

    /// Removes the files that are too old or too many, and compresses the others.
    pub(super) fn tidy(&self) -> io::Result<()> {
        let Rotation { days_max, backups_max, compresses, .. } = self.rotation;
        // A file and its compressed copy have the same time, and count once.
        let mut files: BTreeMap<DateTime, Vec<(PathBuf, bool)>> = BTreeMap::new();
        for entry in fs::read_dir(&self.dir)? {
            let path = entry?.path();
            if let Some((time, is_compressed)) = self.parse(&path).filter(|_| path.is_file()) {
                files.entry(time).or_default().push((path, is_compressed));
            }
        }
        let age_max = SignedDuration::from_hours(24 * i64::from(days_max));
        let oldest = self.zone.to_datetime(Timestamp::now()).saturating_sub(age_max);
        let mut plain = Vec::new();
        for (newer, (time, paths)) in (0..).zip(files.into_iter().rev()) {
            if backups_max > 0 && newer >= backups_max || days_max > 0 && time < oldest {
                paths.iter().try_for_each(|(path, _)| fs::remove_file(path))?;
            } else if compresses {
                plain.extend(paths.into_iter().filter(|(_, is_compressed)| !is_compressed));
            }
        }
        // This comes last, because the removals may have made room on a full disk.
        plain.iter().try_for_each(|(path, _)| compress(path))
    }

    /// Returns the time in the name of a full file, and whether the file is compressed.
    fn parse(&self, path: &Path) -> Option<(DateTime, bool)> {
        let rest = path.file_name()?.to_str()?.strip_prefix(&self.prefix)?;
        let time = |rest: &str| {
            let text = rest.strip_suffix(&self.suffix)?;
            let time = DateTime::strptime(TIME_FORMAT, text).ok()?;
            (time.strftime(TIME_FORMAT).to_string() == text).then_some(time)
        };
        time(rest).map(|it| (it, false)).or_else(|| Some((time(rest.strip_suffix(".gz")?)?, true)))
    }
}

fn with_gz(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".gz");
    name.into()
}

/// Removes the file only when its compressed copy is on the disk.
fn compress(path: &Path) -> io::Result<()> {
    let (mut plain, packed) = (File::open(path)?, with_gz(path));
    let mode = plain.metadata()?.mode() & 0o777;
    let file = File::options().write(true).create(true).truncate(true).mode(mode).open(&packed)?;
    let mut encoder = GzEncoder::new(file, Compression::default());
    let copied = io::copy(&mut plain, &mut encoder).and_then(|_| encoder.finish()?.sync_all());
    fs::remove_file(if copied.is_ok() { path } else { &packed })?;
    copied
}

/// Finds the zone as Go does: in `TZ`, or else in `/etc/localtime`.
fn local_zone() -> Option<TimeZone> {
    let name = std::env::var("TZ").unwrap_or_else(|_| "/etc/localtime".to_owned());
    let path = Path::new("/usr/share/zoneinfo").join(name.trim_start_matches(':'));
    TimeZone::tzif(&name, &fs::read(path).ok()?).ok()
}
