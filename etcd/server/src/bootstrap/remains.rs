//! Finds out what is left of a damaged directory. Changes no byte.
//!
//! A starting member stops at the first damaged file. Before it advises a recovery from another file, it must check that file.

use super::data_dir::{DataDir, check_file};
use super::stored_log::Log;
use crate::state::{database_options, io_error, is_about};
use raftwire_bolt::{Database, File};
use raftwire_consensus::NodeError;
use raftwire_storage::wal;
use std::io::{self, ErrorKind};

/// The state of the remaining files, after one file was found damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FilesLeft {
    /// The check has found no file from which the data can be recovered.
    Unknown,
    /// A start can rebuild the database from the log.
    WholeLog,
    /// The log starts at the cluster's first entry, but no witness covers all of it. So entries may be missing at its end.
    UnprovenLog,
    IntactDatabase,
    /// etcd has written the database last, so it has no checksums.
    UncheckedDatabase,
    DamagedDatabase,
}

impl FilesLeft {
    /// Reads the log after damage to the database, and the database after any other damage.
    pub(super) fn after(damage: &NodeError, dir: &DataDir) -> Self {
        if let NodeError::OpenState(error) | NodeError::State(error) = damage
            && is_about(&dir.database, error)
        {
            // A member of a larger cluster mends itself, or is replaced.
            if dir.is_alone != Some(true) {
                return Self::Unknown;
            }
            return match log_since_founding(dir) {
                Some(log) if log.is_witnessed => Self::WholeLog,
                Some(_) => Self::UnprovenLog,
                None => Self::Unknown,
            };
        }
        match verify_database(dir) {
            Ok(remains) => remains,
            Err(error) if error.kind() == ErrorKind::InvalidData => Self::DamagedDatabase,
            Err(_) => Self::Unknown,
        }
    }
}

/// Returns the log if a start without a database would apply all entries since the founding.
fn log_since_founding(dir: &DataDir) -> Option<Log> {
    let log = Log::read(&*dir.disk, &dir.wal, 0).ok()?;
    // Unlike `Log`, this fails at a malformed snapshot or hard state.
    let snapshots = wal::usable_snapshots(&*dir.disk, &dir.wal).ok()?;
    let is_usable = log.first == 1
        && log.last >= log.commit
        && log.loss.is_none()
        && log.refused.is_empty()
        && snapshots.iter().all(|snapshot| snapshot.index == 0);
    is_usable.then_some(log)
}

fn verify_database(dir: &DataDir) -> io::Result<FilesLeft> {
    // A failed start may have created an empty database.
    if check_file(dir, &dir.database)?.is_none_or(|database| database.index == 0) {
        return Ok(FilesLeft::Unknown);
    }
    let file = Unchanged(dir.disk.open_database(&dir.database)?);
    let database = Database::with_file(Box::new(file), &database_options());
    match database.and_then(|database| database.verify()) {
        Ok(true) => Ok(FilesLeft::IntactDatabase),
        Ok(false) => Ok(FilesLeft::UncheckedDatabase),
        Err(error) => Err(io_error(&dir.database, &error.into())),
    }
}

/// A file that ignores writes. Opening a database writes its meta page again.
#[derive(Debug)]
struct Unchanged(Box<dyn File>);

impl File for Unchanged {
    fn length(&self) -> io::Result<u64> {
        self.0.length()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, _bytes: &[u8], _offset: u64) -> io::Result<()> {
        Ok(())
    }

    fn truncate(&self, _length: u64) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
