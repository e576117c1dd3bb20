//! Whether the cluster may have the v2 API, and the times that this API needs.

use super::handle::Member;
use crate::mutex::lock;
use crate::state::ClusterVersion;
use std::sync::Mutex;
use std::time::SystemTime;

/// The times in `/v2/stats/self`.
#[derive(Debug)]
pub(crate) struct V2StatsTimes {
    pub(crate) started: SystemTime,
    leader_since: Mutex<SystemTime>,
}

impl V2StatsTimes {
    pub(super) fn new() -> Self {
        Self { started: now(), leader_since: Mutex::new(now()) }
    }

    pub(crate) fn note_new_leader(&self) {
        *lock(&self.leader_since) = now();
    }

    pub(crate) fn leader_since(&self) -> SystemTime {
        *lock(&self.leader_since)
    }
}

#[expect(clippy::disallowed_methods, reason = "keys of the v2 API expire at a time of day")]
fn now() -> SystemTime {
    SystemTime::now()
}

/// Returns the time as the v2 store takes it.
pub(crate) fn unix_nanos() -> i64 {
    let since_1970 = now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    since_1970.as_nanos().try_into().unwrap_or(i64::MAX)
}

impl Member {
    /// Returns whether all members understand the entries of the v2 API. etcd 3.6 panics at them.
    pub(crate) fn allows_v2(&self) -> bool {
        self.cluster().version <= Some(ClusterVersion::LAST_WITH_V2)
    }

    /// Returns whether this member keeps the cluster below the version 3.6, for the v2 API or its data.
    pub(crate) fn keeps_v2(&self) -> bool {
        self.allows_v2() && (self.config.enable_v2 || self.state().v2.lock().has_user_data())
    }

    /// Returns the release that this member counts as, or `None` if it leaves the choice to the others.
    pub(crate) fn counts_as(&self) -> Option<ClusterVersion> {
        let (cluster, last) = (self.cluster(), ClusterVersion::LAST_WITH_V2);
        match self.release.counts_as(&cluster) {
            release if !self.keeps_v2() => release,
            Some(release) => Some(release.min(last)),
            // If this member reported 3.5, it could raise the version of a cluster that is at 3.4.
            None => cluster.decided_version().is_none_or(|it| it == last).then_some(last),
        }
    }
}
