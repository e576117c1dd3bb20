//! `raftwire inspect --wal`: finds the logs of members and prints their records.
//!
//! A log is only read. Nothing is locked, repaired or changed, so the member may be running.

use super::Error;
use super::printer::Printer;
use super::record_row::{EndRow, LogRow, RecordRow, UsableSnapshotRow};
use raftwire_storage::disk::OsDisk;
use raftwire_storage::wal::{self, WalError, WalReader, usable_snapshots};
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

/// Where a log may be, relative to the given directory.
const LOG_DIRS: [&str; 3] = ["", "wal", "member/wal"];

/// How many bytes of each payload are printed by default.
pub(super) const PREVIEW_BYTES: usize = 64;

/// Finds the log of the member in `dir`, or the logs of all members whose data directories are in `dir`.
pub(super) fn find_logs(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    if dir.is_file() {
        return Err(Error::NoLog(dir.to_owned()));
    }
    if let Some(log) = log_of(dir)? {
        return Ok(vec![log]);
    }
    let failed = |error| Error::Read { path: dir.to_owned(), error };
    let mut logs = Vec::new();
    for entry in fs::read_dir(dir).map_err(failed)? {
        let path = entry.map_err(failed)?.path();
        if path.is_dir() {
            logs.extend(log_of(&path)?);
        }
    }
    if logs.is_empty() {
        return Err(Error::NoLog(dir.to_owned()));
    }
    logs.sort();
    Ok(logs)
}

fn log_of(dir: &Path) -> Result<Option<PathBuf>, Error> {
    for log_dir in LOG_DIRS {
        // `join("")` would add a slash to the printed path.
        let log = if log_dir.is_empty() { dir.to_owned() } else { dir.join(log_dir) };
        if wal::exists(&OsDisk::buffered(), &log)? {
            return Ok(Some(log));
        }
    }
    Ok(None)
}

/// Prints the log in `dir`. With `has_title`, its path is printed first.
pub(super) fn print_log(
    dir: &Path,
    has_title: bool,
    mut printer: Printer<impl Write>,
) -> Result<(), Error> {
    let disk = OsDisk::buffered();
    if has_title {
        printer.print(&LogRow { log: dir.display().to_string() }).map_err(Error::Write)?;
    }
    match usable_snapshots(&disk, dir) {
        Ok(usable) => {
            printer.print(&UsableSnapshotRow { snapshot: usable.last() }).map_err(Error::Write)?;
        }
        // The reader reports the same error after the valid records.
        Err(WalError::Corrupt(_)) => {}
        Err(error) => return Err(error.into()),
    }
    let mut reader = WalReader::open(&disk, dir)?;
    let mut segment = None;
    while let Some(record) = reader.next_record()? {
        let is_first_of_segment = segment.replace(record.segment) != Some(record.segment);
        printer.print(&RecordRow::new(&record, is_first_of_segment)).map_err(Error::Write)?;
    }
    let Some(tail) = reader.tail() else { return Ok(()) };
    printer.print(&EndRow::new(tail)).map_err(Error::Write)?;
    if tail.torn.is_some() { Err(Error::Torn(tail.clone())) } else { Ok(()) }
}
