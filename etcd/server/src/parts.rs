//! The parts of a member, for the tests and benchmarks of this workspace.
//!
//! A test uses them only if it needs the node, the store or the runtime of a member in its own process.
//! All others start the program, or use [`Settings::run_in`](crate::program::Settings::run_in).

pub use crate::bootstrap::Assembly;
pub use crate::member::{Applier, start_node};
pub use crate::peer::PeerHandler;
pub use crate::state::{
    ClusterMemberAttrSetRequest, ClusterVersionSetRequest, InternalRaftRequest, MemberAttributes,
    Operation, RequestHeader,
};

use crate::client::{Port, Serves};
use crate::config::{Resources, Values};
use crate::member::{Member, submit};
use crate::peer::LogAtStart;
use raftwire_consensus::{Node, ProposeError};
use std::time::Duration;
use tokio::net::TcpListener;

/// Proposes a request once. Returns the index of its entry when the node has applied it.
///
/// # Errors
///
/// See [`ProposeError`], which also says whether the request may still take effect.
pub async fn propose(node: &Node<Applier>, operation: Operation) -> Result<u64, ProposeError> {
    Ok(submit(node, None, operation.into(), None).await?.0)
}

impl Assembly {
    /// Connects the parts with etcd's default settings. A request may take as long as `timeout`.
    #[must_use]
    pub fn with_defaults(node: Node<Applier>, timeout: Duration) -> Self {
        let Values { service, clients, .. } = Values::default();
        let member = Member::new(node, service, &Resources::detect());
        Self::new(Member { timeout, ..member }, &clients, false)
    }

    /// Answers the requests of peers that reach `handler`.
    pub fn serve_peers(&self, handler: &PeerHandler) {
        handler.attach(&self.member, LogAtStart::default());
    }

    /// Answers the clients that connect to `listener`, until the member stops.
    pub async fn serve_clients(self, listener: TcpListener) {
        self.clients.serve(Port::tcp(listener, None), Serves::All).await;
    }
}
