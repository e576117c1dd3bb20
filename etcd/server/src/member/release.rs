//! The release that this member counts as, when a leader decides the version of the cluster.
//!
//! A leader gives the cluster the version of its oldest member. This member could run any version, so it
//! leaves the choice to the members of etcd. There are three exceptions:
//!
//! | exception | the member counts as |
//! |---|---|
//! | `RAFTWIRE_CLUSTER_VERSION` is set | that release |
//! | a downgrade has lowered the version | the target, so that the downgrade can end |
//! | it may have replaced the last etcd of the cluster's version | that version, so that this etcd can return |

use crate::state::{Cluster, ClusterVersion};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::warn;

/// This empty file in the folder `member` keeps the third exception over restarts. etcd ignores it.
const HOLD_FILE: &str = "raftwire-holds-version";

#[derive(Debug)]
pub(crate) struct Release {
    /// The release that `RAFTWIRE_CLUSTER_VERSION` names.
    pub(crate) chosen: Option<ClusterVersion>,
    is_holding: AtomicBool,
    folder: PathBuf,
}

impl Release {
    /// `replaces_etcd` says that etcd has run last on the data directory `dir`.
    pub(super) fn new(chosen: Option<ClusterVersion>, dir: &Path, replaces_etcd: bool) -> Self {
        let folder = dir.join("member");
        let file = folder.join(HOLD_FILE);
        let create = || File::create(&file).and_then(|_| File::open(&folder)?.sync_all());
        if replaces_etcd && let Err(error) = create() {
            warn!("cannot create {}, so a restart may raise the version: {error}", file.display());
        }
        Self { chosen, is_holding: AtomicBool::new(replaces_etcd || file.exists()), folder }
    }

    /// Returns the release that this member counts as, or `None` if it leaves the choice to the others.
    pub(crate) fn counts_as(&self, cluster: &Cluster) -> Option<ClusterVersion> {
        let version = cluster.decided_version();
        match self.chosen {
            // A leader of etcd 3.5 would take an older member for a downgrade.
            Some(chosen) => version.max(Some(chosen)),
            None => version.filter(|_| self.is_holding() || cluster.downgrade_target() == version),
        }
    }

    pub(crate) fn is_holding(&self) -> bool {
        self.is_holding.load(Ordering::Relaxed)
    }

    /// Lets the version of the cluster follow the members of etcd from now on.
    pub(crate) fn stop_holding(&self) {
        self.is_holding.store(false, Ordering::Relaxed);
        let file = self.folder.join(HOLD_FILE);
        match fs::remove_file(&file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                warn!("cannot remove {}: {error}", file.display());
            }
            _ => {}
        }
    }
}
