//! The release that this member counts as, when a leader decides the version of the cluster.
//!
//! A leader gives the cluster the version of its oldest member. This member could run any version, so it
//! leaves the choice to the members of etcd. There are four exceptions:
//!
//! | exception | the member counts as |
//! |---|---|
//! | `RAFTWIRE_CLUSTER_VERSION` is set | that release |
//! | a downgrade has lowered the version | the target, so that the downgrade can end |
//! | it may have replaced the last etcd of the cluster's version | that version, so that this etcd can return |
//! | it [keeps the v2 API](super::Member::keeps_v2) | at most 3.5, whatever the rows above say |

use crate::state::{Cluster, ClusterVersion};
use raftwire_consensus::NodeConfig;
use raftwire_storage::disk::Disk;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, io};
use tracing::warn;

/// This empty file in the data directory says that the member may have replaced the last etcd of the
/// cluster's version. So a restart does not forget that. etcd ignores the file.
const HOLD_FILE: &str = "member/raftwire-holds-version";

#[derive(Debug)]
pub(crate) struct ReleaseChoice {
    /// The release that `RAFTWIRE_CLUSTER_VERSION` names.
    pub(crate) chosen: Option<ClusterVersion>,
    is_holding: AtomicBool,
    /// Whether `chosen`, or the limit of the v2 API, may be below a version of the cluster that this member has not received yet.
    is_unconfirmed: AtomicBool,
    file: PathBuf,
}

impl ReleaseChoice {
    /// Notes that the member replaces etcd on the data directory `dir`.
    pub(crate) fn hold(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        match disk.create(&dir.join(HOLD_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error.into()),
            _ => Ok(disk.sync_dir(&dir.join("member"))?),
        }
    }

    pub(super) fn new(chosen: Option<ClusterVersion>, serves_v2: bool, node: &NodeConfig) -> Self {
        let file = node.dir.join(HOLD_FILE);
        let is_unconfirmed = ((chosen.is_some() || serves_v2) && node.join).into();
        Self { chosen, is_holding: file.exists().into(), is_unconfirmed, file }
    }

    /// Returns whether the member must not report its release yet.
    ///
    /// A leader of etcd 3.5 lowers the version of the cluster if a member reports 3.4.
    pub(crate) fn is_unconfirmed(&self) -> bool {
        self.is_unconfirmed.load(Ordering::Relaxed)
    }

    /// Notes that the member knows the current version of the cluster.
    pub(crate) fn confirm(&self) {
        self.is_unconfirmed.store(false, Ordering::Relaxed);
    }

    /// Returns the release that this member counts as, or `None` if it leaves the choice to the others.
    pub(super) fn counts_as(&self, cluster: &Cluster) -> Option<ClusterVersion> {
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
        match fs::remove_file(&self.file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                warn!("cannot remove {}: {error}", self.file.display());
            }
            _ => {}
        }
    }
}
