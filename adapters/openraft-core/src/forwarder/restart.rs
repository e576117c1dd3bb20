//! Keeps a leader that has restarted from serving a stale read.
//!
//! openraft lets such a leader go on in its old term. It takes the commit index from the store, which need not save it. So
//! the index may be older than an acknowledged write, until the leader has committed its log again.

use super::local_raft::LocalRaft;
use crate::format::BoxError;
use crate::wire::release::Release;
use tokio::sync::OnceCell;

/// The last log id that a node had when it started.
pub(crate) struct RestartGuard<R: Release>(OnceCell<Option<R::LogId>>);

impl<R: Release> RestartGuard<R> {
    pub(crate) fn new() -> Self {
        Self(OnceCell::new())
    }

    /// Call this early. A later log id is safe too, but reads would also wait for the writes since the start.
    pub(crate) async fn last_log_id(&self, raft: &dyn LocalRaft<R>) -> Option<&R::LogId> {
        self.0.get_or_init(|| raft.last_log_id()).await.as_ref()
    }

    /// Confirms the leadership. Returns the last entry that a node must apply before it reads.
    pub(crate) async fn read(&self, raft: &dyn LocalRaft<R>) -> Result<Option<R::LogId>, BoxError> {
        let last = self.last_log_id(raft).await;
        let read = raft.read().await?;
        // The log ids of a later term are greater, so only a leader in its old term waits.
        if read.as_ref() < last {
            return Err("it has restarted, and has not committed its log again".into());
        }
        Ok(read)
    }
}
