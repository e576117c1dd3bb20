//! Stores the fetched copy in a file, and replaces the damaged database with that file.

use super::MendError;
use crate::bootstrap::data_dir::{DataDir, snap_dir};
use crate::config::Config;
use crate::member::ReleaseChoice;
use crate::state::ClusterVersion;
use crate::world::Incident;
use raftwire::MemberId;
use raftwire_storage::disk::{Disk, DiskError};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tracing::warn;

/// The damaged database, after the member has mended itself.
pub(super) const DAMAGED: &str = "db.damaged";
/// The file name of a copy before its last check. A start removes files that begin with `tmp`.
const FETCHED: &str = "tmp-fetched-db";
/// The file name of a copy that has passed all checks.
const CHECKED: &str = "tmp-checked-db";

/// A copy beside the damaged database. Dropping it removes the file.
#[derive(Debug)]
pub(in crate::bootstrap) struct Staged {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) path: PathBuf,
    pub(super) source: MemberId,
}

impl Staged {
    pub(super) fn new(config: &Config, source: MemberId) -> Self {
        let path = snap_dir(config).join(FETCHED);
        Self { disk: config.world.disk(), path, source }
    }

    /// Returns the directory as it would be with this copy.
    pub(super) fn data_dir(&self, config: &Config) -> DataDir {
        let mut dir = DataDir::new(config, self.disk.clone());
        dir.database.clone_from(&self.path);
        dir
    }

    /// Replaces the database, if the member would start with this copy.
    pub(super) fn install(self, config: &Config) -> Result<(), MendError> {
        let (disk, mut dir) = (&*self.disk, self.data_dir(config));
        // The copy does not show whether etcd has used this directory. A rollback to etcd must stay
        // possible.
        if dir.check()?.is_some_and(|it| it.version < Some(ClusterVersion::NEWEST)) {
            ReleaseChoice::hold(disk, &config.data_dir())?;
        }
        let kept = dir.snap.join(DAMAGED);
        disk.rename(&self.path, &dir.snap.join(CHECKED))?;
        disk.sync_dir(&dir.snap)?;
        disk.rename(&dir.snap.join("db"), &kept)?;
        finish(disk, &dir.snap)?;
        let (peer, kept) = (self.source, kept.display());
        warn!(%peer, "damaged-file" = %kept, "this member has mended itself. Check its disk");
        config.world.observe(Incident::Mended);
        Ok(())
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // If this fails, the next attempt or the next start removes the file.
        let _ = self.disk.remove_if_exists(&self.path);
    }
}

/// Removes the copies of earlier attempts.
pub(super) fn remove(disk: &dyn Disk, snap: &Path) -> Result<(), DiskError> {
    [FETCHED, CHECKED].iter().try_for_each(|name| disk.remove_if_exists(&snap.join(name)))
}

/// Installs a checked copy, if the damaged database has been moved away. A crash may come between these two steps.
pub(in crate::bootstrap) fn finish(disk: &dyn Disk, snap: &Path) -> Result<(), DiskError> {
    // The check of the directory reports an error here, with advice.
    let names = disk.list(snap).unwrap_or_default();
    let has = |name| names.iter().any(|it| it == name);
    if has(DAMAGED) && has(CHECKED) && !has("db") {
        disk.sync_dir(snap)?;
        disk.rename(&snap.join(CHECKED), &snap.join("db"))?;
        disk.sync_dir(snap)?;
    }
    Ok(())
}
