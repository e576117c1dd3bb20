//! Rewrites the database without its free pages, before the member opens it.

use crate::state::database_options;
use raftwire_bolt::{Batch, Database, Defragmentation, Error, Progress, Snapshot};
use std::fs::{self, File};
use std::path::Path;
use tracing::{info, warn};

/// How many bytes a commit copies.
const BATCH_BYTES: usize = 16 << 20;

/// Defragments `dir/db` if that frees `threshold_mib`. After a failure, the old file stays.
pub(super) fn at_start(dir: &Path, threshold_mib: u64) {
    // etcd and the member remove files that begin with `tmp`, which a crash may leave.
    let copy = dir.join("tmp-db");
    if threshold_mib > 0
        && let Err(error) = defragment(dir, &copy, threshold_mib.saturating_mul(1 << 20))
    {
        let _ = fs::remove_file(&copy);
        warn!("failed to defragment the database: {error}");
    }
}

fn defragment(dir: &Path, copy: &Path, threshold: u64) -> Result<(), Error> {
    let (path, options) = (dir.join("db"), database_options());
    let old = path.exists().then(|| Database::open(&path, &options)).transpose()?;
    let (size, used) = old.as_ref().map_or((0, 0), |old| (old.size(), old.size_in_use()));
    let Some(old) = old.filter(|_| size.saturating_sub(used) >= threshold) else {
        info!(
            "current-db-size-bytes" = size,
            "current-db-size-in-use-bytes" = used,
            "bootstrap-defrag-threshold-bytes" = threshold,
            "Skipping defragmentation"
        );
        return Ok(());
    };
    // The copy gets new checksums, which would hide damage.
    old.verify()?;
    if copy.exists() {
        fs::remove_file(copy)?;
    }
    let new = Database::open(copy, &options)?;
    copy_all(&old.snapshot(), &new)?;
    // Ordinary commits leave more room beside values of some sizes than etcd does.
    let mut state = Defragmentation::default();
    while new.defragment(&mut state)? == Progress::Advanced {}
    fs::rename(copy, &path)?;
    File::open(dir)?.sync_all()?;
    info!(
        "old-db-size-bytes" = size,
        "current-db-size-bytes" = new.size(),
        "finished defragmenting"
    );
    Ok(())
}

fn copy_all(old: &Snapshot, new: &Database) -> Result<(), Error> {
    let (mut batch, mut bytes) = (Batch::new(), 0);
    for name in old.buckets()? {
        batch.create_bucket(name.clone());
        for pair in old.bucket(&name)?.iter().flat_map(|bucket| bucket.range(..)) {
            let (key, value) = pair?;
            bytes += key.len() + value.len();
            batch.put(name.clone(), key, value);
            if bytes >= BATCH_BYTES {
                new.commit(std::mem::replace(&mut batch, Batch::new()))?;
                bytes = 0;
            }
        }
    }
    new.commit(batch)
}
