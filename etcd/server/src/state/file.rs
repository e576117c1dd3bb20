//! Opens the file `db`.

use super::unsupported;
use raftwire_bolt::{Database, Snapshot};
use raftwire_mvcc::{Error, Options, Store};
use raftwire_storage::disk::Disk;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

/// Opens the store in a file, unless it has something that the member cannot honour.
pub(super) fn open(disk: &dyn Disk, path: &Path, options: Options) -> io::Result<Store> {
    let database = Database::with_file(disk.open_database(path)?, &database_options());
    let database = database.map_err(|error| io_error(path, &error.into()))?;
    check(&database.snapshot(), path)?;
    Store::open(database, options).map_err(|error| io_error(path, &error))
}

/// Checks a file like [`open`], and changes no byte. Returns `None` if it has no database yet.
///
/// Set `reads_ahead` if the whole file is read next.
pub(crate) fn check_database(
    disk: &dyn Disk,
    path: &Path,
    reads_ahead: bool,
) -> io::Result<Option<Snapshot>> {
    let mut options = database_options();
    options.reads_ahead = reads_ahead;
    let rows = Database::read_only(disk.open_database(path)?, &options);
    let rows = rows.map_err(|error| io_error(path, &error.into()))?;
    rows.iter().try_for_each(|rows| check(rows, path))?;
    Ok(rows)
}

fn check(rows: &Snapshot, path: &Path) -> io::Result<()> {
    let failed = |error: raftwire_bolt::Error| io_error(path, &error.into());
    let Some(unsupported) = unsupported::in_database(rows).map_err(failed)? else { return Ok(()) };
    // Verify the checksums first. A damaged version number must be reported as damage, not as a newer release.
    if rows.is_sealed() {
        rows.check().map_err(failed)?;
    }
    Err(unsupported.refuse(path.display()))
}

pub(crate) fn database_options() -> raftwire_bolt::Options {
    let mut options = raftwire_bolt::Options::default();
    // etcd has no such buckets.
    options.is_nested = false;
    // The store reads all rows to build its index.
    options.reads_ahead = true;
    options
}

/// Converts an error of the store. Only damage gets the kind `InvalidData`.
pub(crate) fn io_error(path: &Path, error: &Error) -> io::Error {
    use raftwire_bolt::Error::{InvalidPage, Io, NotADatabase};
    let kind = match error {
        Error::Database(Io(error)) if error.kind() != ErrorKind::UnexpectedEof => error.kind(),
        Error::Database(Io(_) | InvalidPage { .. } | NotADatabase) | Error::Invalid { .. } => {
            ErrorKind::InvalidData
        }
        _ => ErrorKind::Other,
    };
    io::Error::new(kind, FileError { path: path.to_owned(), cause: error.to_string() })
}

/// Returns whether an error comes from the database at `path`.
pub(crate) fn is_about(path: &Path, error: &io::Error) -> bool {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<FileError>());
    cause.is_some_and(|cause| cause.path == path)
}

#[derive(Debug, thiserror::Error)]
#[error("{}: {cause}", path.display())]
struct FileError {
    path: PathBuf,
    cause: String,
}
