//! Snapshot files, in etcd's format.
//!
//! ```text
//! DIR/
//!   TERM-INDEX.snap          the members of the cluster. 16 hex digits each
//!   TERM-INDEX.snap.broken   a file that could not be read
//!   INDEX.snap.db            the state that a leader sent, until it replaces that of the member
//!   tmp...                   files that are being written
//! ```
//!
//! A snapshot is usable once the log has a record of it. The state itself is in a file of the state
//! machine.

mod error;
mod file;
mod received;

pub use error::SnapError;
pub use file::read;
pub use received::ReceivedState;

use crate::disk::Disk;
use crate::wal::{SnapshotRecord, parse_hex_digits};
use raftwire::raftpb::{Snapshot, SnapshotMetadata};
use std::path::{Path, PathBuf};

/// How many snapshots a member keeps, as in etcd.
pub const SNAPSHOTS_KEPT: usize = 5;

/// The name of a snapshot's file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Name {
    term: u64,
    index: u64,
}

impl Name {
    const fn of(metadata: &SnapshotMetadata) -> Self {
        Self { term: metadata.term, index: metadata.index }
    }

    fn parse(name: &str) -> Option<Self> {
        let (term, index) = name.strip_suffix(".snap")?.split_once('-')?;
        Some(Self { term: parse_hex_digits(term)?, index: parse_hex_digits(index)? })
    }

    fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{:016x}-{:016x}.snap", self.term, self.index))
    }

    fn unfinished_path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{UNFINISHED}{:016x}-{:016x}.snap", self.term, self.index))
    }
}

/// The prefix of files that are being written. etcd removes them when it starts.
const UNFINISHED: &str = "tmp";

/// The prefix of the copy that etcd makes to defragment its database.
const DEFRAGMENTED: &str = "db.tmp";

/// The end of the name of a received state.
const STATE: &str = ".snap.db";

/// Returns the path of the snapshot with this term and index.
#[must_use]
pub fn path(dir: &Path, term: u64, index: u64) -> PathBuf {
    Name { term, index }.path(dir)
}

/// Returns the path of the state that a leader sent with the snapshot at `index`.
#[must_use]
pub fn state_path(dir: &Path, index: u64) -> PathBuf {
    dir.join(format!("{index:016x}{STATE}"))
}

/// The result of [`load_newest`].
#[derive(Debug)]
pub struct LoadedSnapshot {
    /// The newest intact snapshot that the log has a record of.
    pub snapshot: Option<Snapshot>,
    /// Newer files that cannot be read, with their new names and the errors.
    pub broken: Vec<(PathBuf, SnapError)>,
}

/// Writes a snapshot durably and returns the path of its file. A file of the same term and index is
/// replaced.
///
/// # Errors
///
/// [`SnapError::Empty`] if the index is 0, and [`SnapError::Disk`]. The unfinished file is removed
/// if the disk allows it.
pub fn save(disk: &dyn Disk, dir: &Path, snapshot: &Snapshot) -> Result<PathBuf, SnapError> {
    if snapshot.metadata.index == 0 {
        return Err(SnapError::Empty);
    }
    let name = Name::of(&snapshot.metadata);
    let (unfinished, path) = (name.unfinished_path(dir), name.path(dir));
    disk.remove_if_exists(&unfinished)?;
    let write = || -> Result<(), SnapError> {
        let (mut new, mut offset) = (disk.create(&unfinished)?, 0);
        for part in file::encode(snapshot) {
            new.write_at(&part, offset)?;
            offset += part.len() as u64;
        }
        new.sync()?;
        disk.rename(&unfinished, &path)?;
        disk.sync_dir(dir)?;
        Ok(())
    };
    write().inspect_err(|_| {
        // The caller gets the first error.
        let _ = disk.remove(&unfinished);
    })?;
    Ok(path)
}

/// Loads the newest intact snapshot that is one of `usable`.
///
/// `usable` comes from [`usable_snapshots`](crate::wal::usable_snapshots). As in etcd, newer files
/// that cannot be read are renamed, and unfinished files are removed. So are the received states of
/// older snapshots, and those without a snapshot file.
///
/// # Errors
///
/// [`SnapError::Disk`].
pub fn load_newest(
    disk: &dyn Disk,
    dir: &Path,
    usable: &[SnapshotRecord],
) -> Result<LoadedSnapshot, SnapError> {
    let (mut names, mut states) = (Vec::new(), Vec::new());
    for name in disk.list(dir)? {
        if name.starts_with(UNFINISHED) || name.starts_with(DEFRAGMENTED) {
            disk.remove(&dir.join(name))?;
        } else if name.ends_with(STATE) {
            states.push(dir.join(name));
        } else {
            names.extend(Name::parse(&name));
        }
    }
    names.sort_unstable();
    let mut loaded = LoadedSnapshot { snapshot: None, broken: Vec::new() };
    for name in names.iter().rev() {
        let path = name.path(dir);
        match read(disk, &path) {
            Ok(snapshot) => {
                let name = Name::of(&snapshot.metadata);
                if usable
                    .iter()
                    .any(|usable| (usable.term, usable.index) == (name.term, name.index))
                {
                    loaded.snapshot = Some(snapshot);
                    break;
                }
            }
            Err(SnapError::Disk(error)) => return Err(SnapError::Disk(error)),
            Err(error) => {
                let mut broken = path.clone().into_os_string();
                broken.push(".broken");
                let broken = PathBuf::from(broken);
                disk.rename(&path, &broken)?;
                loaded.broken.push((broken, error));
            }
        }
    }
    // etcd writes the record of a leader's snapshot before it commits its index. So a newer snapshot
    // may become usable later, and then a start may need its state.
    let index = loaded.snapshot.as_ref().map_or(0, |snapshot| snapshot.metadata.index);
    names.retain(|name| name.index >= index);
    states.retain(|path| names.iter().all(|name| *path != state_path(dir, name.index)));
    states.iter().try_for_each(|path| disk.remove(path))?;
    Ok(loaded)
}

/// Removes old snapshots, except `newest` and those before it, `kept` in all. Also removes the
/// received states of older snapshots.
///
/// Newer files stay. The log may have no record of them, so they must not displace `newest`.
///
/// # Errors
///
/// [`SnapError::Disk`].
pub fn purge(
    disk: &dyn Disk,
    dir: &Path,
    newest: &SnapshotMetadata,
    kept: usize,
) -> Result<(), SnapError> {
    let files = disk.list(dir)?;
    let mut names: Vec<_> = files.iter().filter_map(|name| Name::parse(name)).collect();
    names.retain(|name| *name <= Name::of(newest));
    names.sort_unstable();
    for name in names.iter().filter(|name| name.index < newest.index) {
        let state = state_path(dir, name.index);
        if files.iter().any(|file| dir.join(file) == state) {
            disk.remove_if_exists(&state)?;
        }
    }
    let surplus = names.len().saturating_sub(kept);
    for name in &names[..surplus] {
        disk.remove(&name.path(dir))?;
    }
    Ok(())
}
