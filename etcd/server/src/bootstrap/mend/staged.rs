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

    /// Fails unless the stopped member would start with this copy.
    pub(super) fn check(self, config: &Config) -> Result<Checked, MendError> {
        let found = self.data_dir(config).check()?;
        let has_old_version = found.is_some_and(|it| it.version < Some(ClusterVersion::NEWEST));
        Ok(Checked { copy: self, has_old_version })
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        // If this fails, the next attempt or the next start removes the file.
        let _ = self.disk.remove_if_exists(&self.path);
    }
}

/// A database copy that has passed all checks of a start.
pub(super) struct Checked {
    copy: Staged,
    has_old_version: bool,
}

impl Checked {
    /// Replaces the database.
    pub(super) fn install(self, config: &Config) -> Result<(), MendError> {
        let (disk, snap) = (&*self.copy.disk, snap_dir(config));
        // The copy does not show whether etcd has used this directory. A rollback to etcd must stay
        // possible.
        if self.has_old_version {
            ReleaseChoice::hold(disk, &config.data_dir())?;
        }
        let kept = snap.join(DAMAGED);
        disk.rename(&self.copy.path, &snap.join(CHECKED))?;
        disk.sync_dir(&snap)?;
        disk.rename(&snap.join("db"), &kept)?;
        finish(disk, &snap)?;
        let (peer, kept) = (self.copy.source, kept.display());
        warn!(%peer, "damaged-file" = %kept, "this member has mended itself. Check its disk");
        config.world.observe(Incident::Mended);
        Ok(())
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
