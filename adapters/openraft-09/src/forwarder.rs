//! Writes and reads on any node.

use crate::types::RaftTypes;
use crate::wire::Nine;
use openraft::impls::OneshotResponder;
use openraft::raft::ClientWriteResponse;
use openraft::{LogId, LogIdOptionExt, Raft, ServerState};
use raftwire_openraft_core::BoxError;
use raftwire_openraft_core::internal::{BoxFuture, Local, NotWritten};

raftwire_openraft_core::define_forwarder!(Nine);

/// The raft of this node.
pub(crate) struct Own<C: RaftTypes>(pub(crate) Raft<C>);

impl<C: RaftTypes<Responder = OneshotResponder<C>>> Local<Nine<C>, C::R> for Own<C> {
    fn leader<'a>(&'a self, old: Option<&'a C::NodeId>) -> BoxFuture<'a, Option<C::NodeId>> {
        let mut metrics = self.0.server_metrics();
        Box::pin(async move {
            let is_new = |leader: &C::NodeId| Some(leader) != old;
            let metrics = metrics.wait_for(|it| it.current_leader.as_ref().is_some_and(is_new));
            metrics.await.ok()?.current_leader.clone()
        })
    }

    fn write(&self, command: C::D) -> BoxFuture<'_, Result<(LogId<C::NodeId>, C::R), NotWritten>> {
        Box::pin(async move {
            if self.0.metrics().borrow().state != ServerState::Leader {
                return Err(NotWritten::Refused("it is not the leader".to_owned()));
            }
            // This release also returns `ForwardToLeader` for an entry that it has sent and then removed from its own log.
            match self.0.client_write(command).await {
                Ok(ClientWriteResponse { log_id, data, .. }) => Ok((log_id, data)),
                Err(error) => Err(NotWritten::Unknown(error.to_string())),
            }
        })
    }

    fn read(&self) -> BoxFuture<'_, Result<u64, BoxError>> {
        Box::pin(async move { Ok(self.0.get_read_log_id().await?.0.next_index()) })
    }

    fn applied(&self, count: u64) -> BoxFuture<'_, Option<()>> {
        let mut metrics = self.0.metrics();
        Box::pin(async move {
            metrics.wait_for(|it| it.last_applied.next_index() >= count).await.ok().map(drop)
        })
    }
}
