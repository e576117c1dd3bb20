//! Stops a member so that its clients and the cluster hardly notice.

use super::Api;
use raftwire::MemberId;
use raftwire_consensus::Role;
use std::time::Duration;
use tokio::time::error::Elapsed;
use tokio::time::timeout;

/// How long open calls may take to end. A call for a lock may wait forever.
const DRAIN_TIME_MAX: Duration = Duration::from_millis(200);

impl Api {
    /// Sends the clients to other members, answers the open calls, hands the leadership over, and stops.
    ///
    /// # Errors
    ///
    /// The member has not stopped within [`timeout`](Self::timeout), for example because its disk hangs.
    /// Dropping the member then blocks.
    pub async fn stop(&self) -> Result<(), Elapsed> {
        self.stopping.cancel();
        self.calls.close();
        let _ = timeout(DRAIN_TIME_MAX, self.calls.wait()).await;
        self.hand_over().await;
        timeout(self.timeout, self.server.node.stop()).await
    }

    async fn hand_over(&self) {
        let (node, status) = (&self.server.node, self.status());
        // The member that has been connected for the longest time is the most reliable one.
        let others = status.voters.iter().map(|id| MemberId(*id));
        let successor = others.filter_map(|id| Some((node.connected_for(id)?, id))).max();
        if let (Role::Leader, Some((_, successor))) = (status.role, successor) {
            node.transfer_leader(successor);
            let replaced = node.wait_for(|status| status.leader.is_some_and(|id| id != self.id));
            // After this time, raft gives up too.
            let _ = timeout(node.config().election_timeout(), replaced).await;
        }
    }
}
