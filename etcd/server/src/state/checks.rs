//! Checks an operation against the alarms and against the rights of its user.

use super::apply::State;
use super::auth::Access;
use super::cluster::Cluster;
use super::cluster_version::ClusterVersion;
use super::request::{Operation, User};
use crate::error::Error;
use std::sync::atomic::Ordering;
use tracing::warn;

impl State {
    /// Returns whether users or alarms may refuse an operation. It takes no lock.
    pub(crate) fn may_refuse(&self) -> bool {
        self.auth_revision().is_some() || self.has_alarm.load(Ordering::Acquire)
    }

    /// Refuses an operation that the newest etcd refuses, if another member might apply it.
    pub(crate) fn check_proposal(
        &self,
        operation: &Operation,
        user: Option<&User>,
    ) -> Result<(), Error> {
        if !self.may_refuse() || !self.exact_rules().may_overlook_refusals() {
            return Ok(());
        }
        let user = user.map_or((&[][..], 0), |it| (it.name.as_bytes(), it.auth_revision));
        self.check(operation, user, ClusterVersion::NEWEST)
    }

    /// Checks an operation against the alarms, and then against the rights of its user.
    pub(super) fn check(
        &self,
        operation: &Operation,
        user: (&[u8], u64),
        version: ClusterVersion,
    ) -> Result<(), Error> {
        let cluster = self.cluster();
        cluster.alarms.check(operation, version)?;
        check_rights(&cluster, user, version, |access| {
            access.check_operation(&self.store, operation)
        })
    }
}

/// Runs a check of a user's rights as this release does. Warns if only a gap in that release lets the entry pass.
pub(super) fn check_rights(
    cluster: &Cluster,
    (name, revision): (&[u8], u64),
    version: ClusterVersion,
    check: impl Fn(Access<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    let Some(access) = cluster.auth.access(name, revision) else { return Ok(()) };
    let is_suspended = cluster.alarms.suspend_rights(version);
    if !is_suspended {
        check(access.in_version(version))?;
    }
    if (is_suspended || !version.checks_whole_puts()) && check(access).is_err() {
        let user = String::from_utf8_lossy(name);
        warn!(
            "user-name" = &*user,
            "applied a request without the rights for it, as this release of etcd does. Upgrade etcd"
        );
    }
    Ok(())
}
