//! Regular checks of a leader: the versions of the other members, and hashes of their data.

use crate::api::Api;
use crate::messages::ClusterMember;
use crate::publish::update_cluster_version;
use futures_util::future::join_all;
use raftwire_consensus::Role;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;
use tracing::error;

const PERIOD: Duration = Duration::from_secs(3);

/// Checks the other members regularly while this member leads.
pub(crate) async fn check_members(api: &Api) {
    let store = api.server.node.machine().store();
    let mut reported = BTreeSet::new();
    loop {
        api.server.node.wait_for(|status| status.role == Role::Leader).await;
        update_cluster_version(api).await;
        let others = api.other_members();
        let revision = store.revision();
        if let Some(hash) = store.running_hash(revision) {
            let answers =
                join_all(others.iter().map(|it| api.has_running_hash(it, revision, hash))).await;
            for (ClusterMember { id, .. }, is_equal) in others.iter().zip(answers) {
                let Some(is_equal) = is_equal else { continue };
                if is_equal {
                    reported.remove(id);
                } else if reported.insert(*id) {
                    error!(
                        "the data of member {id:x} differs from the leader's at revision {revision}"
                    );
                }
            }
        }
        sleep(PERIOD).await;
    }
}
