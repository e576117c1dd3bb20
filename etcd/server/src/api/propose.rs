//! Passes the requests of clients to the log.

use super::{Api, ApiError};
use crate::Server;
use crate::kv::{Applied, Operation, Reply};
use raftwire_consensus::ProposeError;
use std::pin::pin;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// The size from which a request waits for its turn.
const LARGE_BYTES: usize = 16 << 10;

/// How many bytes of large requests a member has on their way. A single request may be larger.
///
/// A leader with 64 MiB of unapplied entries drops forwarded requests, and their clients would time out.
pub(super) const LARGE_BYTES_MAX: u32 = 16 << 20;

/// How long to wait before a dropped request is proposed again.
const RETRY_PAUSE: Duration = Duration::from_millis(10);

impl Api {
    /// Executes an operation through the log.
    pub(crate) async fn propose(&self, operation: Operation) -> Result<Reply, ApiError> {
        let applied = async {
            match operation.encoded_len() {
                ..LARGE_BYTES => {
                    with_leader(&self.server, || self.server.propose(operation.clone())).await
                }
                bytes => self.propose_large(operation, bytes).await,
            }
        };
        Ok(self.in_time(applied).await??.reply?)
    }

    async fn propose_large(
        &self,
        operation: Operation,
        bytes: usize,
    ) -> Result<Applied, ProposeError> {
        let (server, room) = (self.server.clone(), self.large_requests.clone());
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(LARGE_BYTES_MAX);
        // A new task waits for the permit, for the same reason as in `run_in_turn`.
        let mut task = JoinSet::new();
        task.spawn(async move {
            let permit = room.acquire_many(bytes).await;
            let term = server.node.with_status(|status| status.term);
            let mut applied = pin!(with_leader(&server, || server.propose(operation.clone())));
            tokio::select! {
                applied = &mut applied => return applied,
                // The old leader may have lost the request. Others must not wait for its timeout.
                () = server.node.wait_for(|status| status.term != term) => drop(permit),
            }
            applied.await
        });
        task.join_next().await.and_then(Result::ok).unwrap_or(Err(ProposeError::Stopped))
    }
}

/// Calls `propose` until raft takes the request. Raft drops it during an election or a handover.
pub(super) async fn with_leader<T, F>(
    server: &Server,
    propose: impl Fn() -> F,
) -> Result<T, ProposeError>
where
    F: Future<Output = Result<T, ProposeError>>,
{
    loop {
        match propose().await {
            Err(ProposeError::Dropped) => {}
            answer => return answer,
        }
        sleep(RETRY_PAUSE).await;
        server.node.wait_for(|status| status.leader.is_some()).await;
    }
}
