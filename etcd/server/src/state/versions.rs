//! The three versions in the database: that of the cluster, the target of a downgrade, and that of the file.
//!
//! The version of the file is not replicated. It names the oldest release that can start on this directory.

use super::cluster::{CLUSTER, Cluster, META};
use super::cluster_version::ClusterVersion;
use super::go_json;
use raftwire_mvcc::{Error, Store};
use serde::{Deserialize, Serialize};
use tracing::info;

const CLUSTER_VERSION: &str = "clusterVersion";
const DOWNGRADE: &str = "downgrade";
const STORAGE_VERSION: &str = "storageVersion";

/// A downgrade, as etcd stores it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredDowngrade {
    #[serde(rename = "target-version")]
    target: String,
    enabled: bool,
}

impl Cluster {
    pub(super) fn load_versions(&mut self, store: &Store) -> Result<(), Error> {
        let version = |bucket, key: &'static str| -> Result<_, Error> {
            let text = store.value(bucket, &key.into())?;
            Ok(text.and_then(|text| ClusterVersion::parse(str::from_utf8(&text).ok()?)))
        };
        self.version = version(CLUSTER, CLUSTER_VERSION)?;
        self.stored_version = version(META, STORAGE_VERSION)?;
        if let Some(value) = store.value(CLUSTER, &DOWNGRADE.into())? {
            let reason = "the value is not a downgrade";
            let StoredDowngrade { target, enabled } = serde_json::from_slice(&value)
                .map_err(|_| Error::Invalid { bucket: CLUSTER, key: DOWNGRADE.into(), reason })?;
            self.downgrade = enabled.then_some(target);
        }
        Ok(())
    }

    /// Returns the version of the cluster, once all members have told a leader theirs.
    pub(crate) fn decided_version(&self) -> Option<ClusterVersion> {
        self.version.filter(|version| version.is_decided())
    }

    /// Returns the target of the downgrade that is in progress.
    pub(crate) fn downgrade_target(&self) -> Option<ClusterVersion> {
        ClusterVersion::parse(self.downgrade.as_ref()?)
    }

    /// Returns the storage version, which says which etcd release can start on this directory.
    ///
    /// A database that has no stored version counts as 3.5, or as the cluster's version if that is lower.
    pub(crate) fn storage_version(&self) -> Option<ClusterVersion> {
        let unnamed = |version: ClusterVersion| version.min(ClusterVersion::of_minor(5));
        self.stored_version.or_else(|| self.decided_version().map(unnamed))
    }

    /// Returns whether the file names another version than it should in this cluster.
    pub(crate) fn needs_migration(&self) -> bool {
        self.decided_version().is_some() && self.stored_version != self.wanted_stored_version()
    }

    fn wanted_stored_version(&self) -> Option<ClusterVersion> {
        self.version.filter(|version| version.has_storage_version())
    }

    /// Gives the file the version of the cluster.
    ///
    /// After a change of that version, take a snapshot first. etcd reads the log after the snapshot,
    /// and panics at entries of some other releases.
    pub(super) fn migrate(&mut self, store: &Store) {
        self.stored_version = self.wanted_stored_version();
        let value = self.stored_version.map(|version| version.to_string().into());
        store.set_value(META, STORAGE_VERSION.into(), value);
    }

    pub(super) fn set_version(&mut self, store: &Store, text: String) {
        let (before, version) = (self.decided_version(), ClusterVersion::parse(&text));
        let short = |version: Option<ClusterVersion>| version.map(ClusterVersion::short);
        match self.version {
            None => info!("cluster-version" = short(version), "set initial cluster version"),
            from => info!(from = short(from), to = short(version), "updated cluster version"),
        }
        self.version = version;
        store.set_value(CLUSTER, CLUSTER_VERSION.into(), Some(text.into()));
        self.save_voters(store);
        if before.is_none() && self.needs_migration() {
            self.migrate(store);
        }
    }

    /// Begins a downgrade to the `target`, or ends one.
    pub(super) fn set_downgrade(&mut self, store: &Store, target: Option<String>) {
        let stored = StoredDowngrade {
            enabled: target.is_some(),
            target: target.clone().unwrap_or_default(),
        };
        store.set_value(CLUSTER, DOWNGRADE.into(), Some(go_json(&stored).into()));
        self.downgrade = target;
    }
}
