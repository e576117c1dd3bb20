//! Recognises a data directory of format 0, which has no database.
//!
//! Its members have other ids and addresses than etcd's. So only `raftwire cluster` can migrate them, all
//! at once.

use raftwire_storage::disk::OsDisk;
use raftwire_storage::{snap, wal};
use std::fs;
use std::path::Path;

/// The highest id in a cluster of format 0. etcd's ids are hashes.
const ID_MAX: u64 = 9;
/// The first byte of a snapshot of format 0: the protobuf tag of a key, or of a member. etcd has JSON there.
const TAGS: [u8; 2] = [1 << 3 | 2, 2 << 3 | 2];

/// Fails if the directory has format 0. Changes nothing in it.
pub(super) fn refuse(dir: &Path) -> Result<(), String> {
    if !is_format_0(dir) {
        return Ok(());
    }
    Err(format!(
        "{} has format 0, which keeps the keys in the log and in .snap files. Migrate the whole \
        cluster with `raftwire cluster --dir DIR`, where DIR holds cluster.json and the members. \
        Do not delete any of these files before",
        dir.display()
    ))
}

/// Returns `false` for files that cannot be read. The start of the member reports them.
fn is_format_0(dir: &Path) -> bool {
    let (disk, snap_dir) = (OsDisk::default(), dir.join("member").join("snap"));
    let files = fs::read_dir(&snap_dir).into_iter().flatten().flatten().map(|file| file.path());
    let newest = files.filter(|path| path.extension().is_some_and(|it| it == "snap")).max();
    match newest.and_then(|path| snap::read(&disk, &path).ok()) {
        Some(snapshot) => {
            let data = snapshot.data.unwrap_or_default();
            data.first().is_some_and(|tag| TAGS.contains(tag))
        }
        None => {
            let owner = || wal::owner(&disk, &dir.join("member").join("wal")).ok().flatten();
            !snap_dir.join("db").exists() && owner().is_some_and(|owner| owner.member <= ID_MAX)
        }
    }
}
