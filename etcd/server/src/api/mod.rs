//! etcd's v3 API for a [`Server`] in your own program: gRPC and HTTP on one port.

mod error;

pub use crate::peer::PeerHandler;
pub use crate::state::ETCD_VERSION;
#[expect(deprecated, reason = "the name stays")]
pub use error::ApiError;

use crate::bootstrap::Assembly;
use crate::client::{Port, Serves};
use crate::config::{Host, ServiceConfig, Values};
use crate::member::{Member, Server};
use raftwire::MemberId;
use raftwire::tls::Tls;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::error::Elapsed;

/// The API of a member. Change its settings before you use it.
#[derive(Debug)]
pub struct Api {
    /// The member.
    pub server: Server,
    /// The id of the member.
    pub id: MemberId,
    /// The id of the cluster.
    pub cluster_id: u64,
    /// How many learners the cluster may have.
    pub learners_max: usize,
    /// Whether to refuse changes of the members that would endanger the quorum.
    pub protects_quorum: bool,
    /// How long a request may take.
    pub timeout: Duration,
    /// How often a watch without events learns the current revision.
    pub progress_period: Duration,
    /// The quota for the database, in bytes.
    pub quota_bytes: u64,
    assembly: OnceLock<Assembly>,
}

impl Api {
    /// Returns the API of a member, with etcd's default settings.
    #[must_use]
    pub fn new(server: Server) -> Self {
        let (node, defaults) = (server.node.config(), Values::default().service);
        Self {
            id: node.id,
            cluster_id: node.cluster.0,
            learners_max: defaults.learners_max,
            protects_quorum: defaults.protects_quorum,
            timeout: node.request_timeout,
            progress_period: defaults.progress_period,
            quota_bytes: defaults.quota_bytes,
            assembly: OnceLock::new(),
            server,
        }
    }

    /// Sends the clients to other members, answers the open calls, hands the leadership over, and stops.
    ///
    /// # Errors
    ///
    /// The member has not stopped within [`timeout`](Self::timeout), for example because its disk hangs.
    /// Dropping the member then blocks.
    pub async fn stop(&self) -> Result<(), Elapsed> {
        self.assembly().stop().await
    }

    fn assembly(&self) -> &Assembly {
        self.assembly.get_or_init(|| {
            let Self { id, cluster_id, timeout, .. } = *self;
            let Self { learners_max, protects_quorum, progress_period, quota_bytes, .. } = *self;
            let Values { service, clients, .. } = Values::default();
            let config = ServiceConfig {
                learners_max,
                protects_quorum,
                progress_period,
                quota_bytes,
                ..service
            };
            let member = Member::new(self.server.clone(), config, &Host::detect());
            Assembly::new(Member { id, cluster_id, timeout, ..member }, &clients, false)
        })
    }
}

impl PeerHandler {
    /// Lets `api` answer from now on.
    pub fn set(&self, api: &Arc<Api>) {
        self.attach(&api.assembly().member);
    }
}

/// Answers clients that connect to `listener`, until [`Api::stop`] is called.
///
/// The clients of each member may take all but 150 of the files that the process may open. So raise that limit
/// if one process has several members.
pub async fn serve(api: Arc<Api>, listener: TcpListener, tls: Option<Tls>) {
    api.assembly().clients.clone().serve(Port::tcp(listener, tls), Serves::All).await;
}

/// Runs the background work of a member.
///
/// A leader revokes expired leases, and compares the members. A member without a leader ends the streams
/// that require one.
pub async fn lead(api: Arc<Api>) {
    api.assembly().clone().run_tasks().await;
}
