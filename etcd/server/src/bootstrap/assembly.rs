//! Connects the parts of a member, and stops them.

use crate::client::Clients;
use crate::config::ClientConfig;
use crate::member::Member;
use crate::peer::{CurrentPeers, LeaderClient, PeerClient, Reason};
use crate::service::Dispatcher;
use crate::tasks;
use std::sync::Arc;
use tokio::time::error::Elapsed;
use tokio::time::{Instant, timeout, timeout_at};
use tracing::info;

/// All that belongs to one member. Clones refer to the same member.
#[derive(Clone, Debug)]
pub struct Assembly {
    pub(crate) member: Arc<Member>,
    pub(crate) clients: Arc<Clients>,
    pub(super) others: Arc<CurrentPeers>,
}

impl Assembly {
    pub(crate) fn new(
        member: Member,
        config: &ClientConfig,
        certificates_name_users: bool,
    ) -> Self {
        let peers = Arc::new(PeerClient::of(&member));
        let member = Arc::new(member);
        let leader = Arc::new(LeaderClient::new(member.clone(), peers.clone()));
        let dispatcher = Dispatcher::new(member.clone(), leader);
        Self {
            clients: Arc::new(Clients::new(dispatcher, config, certificates_name_users)),
            others: Arc::new(CurrentPeers::new(member.clone(), peers)),
            member,
        }
    }

    /// Runs what the member does by itself. It never returns.
    pub async fn run_tasks(self) {
        tasks::run(&self.member, &self.others).await;
    }

    /// Stops the member so that its clients and the cluster hardly notice.
    ///
    /// # Errors
    ///
    /// The thread of the member hangs.
    pub async fn stop(&self) -> Result<(), Elapsed> {
        let deadline = Instant::now() + self.member.timeout;
        let had_streams = self.clients.has_streams();
        self.clients.drain().await;
        self.others.hand_over(Reason::Stop).await;
        // After SIGTERM, etcd waits one request timeout for open streams, and votes meanwhile. That gives a missing voter
        // time to restart. This member waits as long, but only if the quorum needs it.
        if had_streams && timeout_at(deadline, self.others.need_this_voter()).await == Ok(true) {
            info!("this member delays its stop, because the cluster needs it for a quorum");
            if timeout_at(deadline, self.member.node.ended()).await.is_err() {
                // This member may have won an election during the wait.
                self.others.hand_over(Reason::Stop).await;
            }
        }
        timeout(self.member.timeout, self.member.node.stop()).await
    }
}
