//! Regular checks of a leader: the versions of the other members, and hashes of their data.

use super::publish::update_cluster_version;
use crate::member::Member;
use crate::peer::Others;
use raftwire_consensus::Role;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::sleep;
use tracing::error;

const PERIOD: Duration = Duration::from_secs(3);

/// Checks the other members regularly while this member leads.
pub(super) async fn run(member: &Member, others: &Others) {
    let mut reported = BTreeSet::new();
    loop {
        member.server.node.wait_for(|status| status.role == Role::Leader).await;
        update_cluster_version(member, others).await;
        let revision = member.store().revision();
        if let Some(hash) = member.store().running_hash(revision) {
            for (id, is_equal) in others.have_running_hash(revision, hash).await {
                if is_equal {
                    reported.remove(&id);
                } else if reported.insert(id) {
                    error!(
                        "the data of member {id} differs from the leader's at revision {revision}"
                    );
                }
            }
        }
        sleep(PERIOD).await;
    }
}
