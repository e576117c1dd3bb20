//! Keeps the member at the patch release that the members of etcd run.

use crate::member::{Member, patch, run_blocking};
use crate::peer::CurrentPeers;
use crate::state::ClusterVersion;
use std::time::Duration;
use tracing::warn;

/// How often the other members are asked.
const PERIOD: Duration = Duration::from_secs(1);
/// The same in a cluster of the newest version, whose patch releases check rights alike.
const NEWEST_PERIOD: Duration = Duration::from_secs(10);

pub(super) async fn follow(member: &Member, others: &CurrentPeers) {
    let mut warned = None;
    loop {
        let patches = others.patches().await;
        let (version, own) = (member.cluster().decided_version(), member.state().patch());
        if let Some(chosen) = patches.choose(version, own) {
            if own != Some(chosen) {
                let node = member.node.clone();
                let follow =
                    move || patch::follow(&node.config().dir, &node.machine().state, chosen);
                // This fails only while the program ends.
                let _ = run_blocking(follow).await;
            }
            if let Some((id, other)) = patches.unlike(chosen)
                && warned.replace((other, chosen)) != Some((other, chosen))
            {
                warn!(
                    member = %id,
                    "the members run etcd {other} and etcd {chosen}, which check users and alarms differently. A \
                    request without rights can leave them with different data. Upgrade all to one release"
                );
            }
        }
        let is_newest = version == Some(ClusterVersion::NEWEST);
        member.pause(if is_newest { NEWEST_PERIOD } else { PERIOD }).await;
    }
}
