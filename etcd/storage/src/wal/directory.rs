//! The segments in the directory of a log.

use super::error::WalError;
use super::reader::WalReader;
use super::segment::{Segment, SegmentName};
use crate::disk::{Disk, DiskError, File};
use std::io::ErrorKind;
use std::path::Path;

/// Returns the segments in `dir`, oldest first. Returns none if there is no such directory.
pub(super) fn segments(disk: &dyn Disk, dir: &Path) -> Result<Vec<SegmentName>, DiskError> {
    let names = match disk.list(dir) {
        Ok(names) => names,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut names: Vec<_> = names.iter().filter_map(|name| SegmentName::parse(name)).collect();
    names.sort_unstable();
    Ok(names)
}

/// Returns the segments to read after a snapshot at `index`.
///
/// They begin with the last segment whose first entry is at `index` or before it.
pub(super) fn from_index<'a>(
    dir: &Path,
    names: &'a [SegmentName],
    index: u64,
) -> Result<&'a [SegmentName], WalError> {
    let first = names.iter().rposition(|name| name.index <= index);
    let first = first.ok_or_else(|| WalError::NoSegment { dir: dir.to_owned(), index })?;
    let names = &names[first..];
    check_gaps(dir, names)?;
    Ok(names)
}

fn check_gaps(dir: &Path, names: &[SegmentName]) -> Result<(), WalError> {
    for pair in names.windows(2) {
        if pair[0].sequence.checked_add(1) != Some(pair[1].sequence) {
            let (before, after) = (pair[0], pair[1]);
            return Err(WalError::Missing { dir: dir.to_owned(), before, after });
        }
    }
    Ok(())
}

/// Opens and locks segments for appending.
pub(super) fn open(
    disk: &dyn Disk,
    dir: &Path,
    names: &[SegmentName],
) -> Result<Vec<Segment>, WalError> {
    let open = |name: &SegmentName| {
        let path = dir.join(name.to_string());
        let mut file = disk.open(&path)?;
        lock(&mut *file, &path)?;
        Ok(Segment { name: *name, path, file })
    };
    names.iter().map(open).collect()
}

pub(super) fn lock(file: &mut dyn File, path: &Path) -> Result<(), WalError> {
    file.lock().map_err(|error| match error.kind() {
        ErrorKind::WouldBlock => WalError::Locked { path: path.to_owned() },
        _ => error.into(),
    })
}

/// Makes the name of `dir` durable, unless its parent is closed to this user or cannot be written at all.
///
/// Somebody else has created `dir` then.
///
/// # Errors
///
/// Another I/O error.
pub fn sync_name(disk: &dyn Disk, dir: &Path) -> Result<(), DiskError> {
    use ErrorKind::{InvalidInput, PermissionDenied, ReadOnlyFilesystem};
    let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
    disk.sync_dir(parent.unwrap_or_else(|| Path::new("."))).or_else(|error| match error.kind() {
        // A file system that is always read-only, such as SquashFS, answers with `EINVAL`.
        PermissionDenied | ReadOnlyFilesystem | InvalidInput => Ok(()),
        _ => Err(error),
    })
}

/// Opens segments for reading, even if another process has locked them.
pub(super) fn open_to_read(
    disk: &dyn Disk,
    dir: &Path,
    names: &[SegmentName],
) -> Result<Vec<Segment>, WalError> {
    let open = |name: &SegmentName| {
        let path = dir.join(name.to_string());
        let file = disk.open_to_read(&path)?;
        Ok(Segment { name: *name, path, file })
    };
    names.iter().map(open).collect()
}

impl WalReader {
    /// Opens the log in `dir` for reading. Locks, repairs and changes nothing.
    ///
    /// # Errors
    ///
    /// [`WalError::NoSegment`] if there is no log, [`WalError::Missing`] or [`WalError::Disk`].
    pub fn open(disk: &dyn Disk, dir: &Path) -> Result<Self, WalError> {
        let names = segments(disk, dir)?;
        if names.is_empty() {
            return Err(WalError::NoSegment { dir: dir.to_owned(), index: 0 });
        }
        check_gaps(dir, &names)?;
        Ok(Self::new(open_to_read(disk, dir, &names)?)?)
    }
}
