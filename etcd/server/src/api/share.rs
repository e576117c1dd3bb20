//! What one connection may take of the budgets of all, so that it cannot keep other clients waiting.

use super::decode::PARTS_MAX;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many long responses a connection may have.
const RESPONSES_MAX: usize = 32;
/// How many operations and conditions its open transactions may have. A larger one counts as so many.
const TXN_PARTS_MAX: u32 = PARTS_MAX / 4;

/// The share of one connection.
#[derive(Clone)]
pub(super) struct Share {
    responses: Arc<Semaphore>,
    txn_parts: Arc<Semaphore>,
}

impl Default for Share {
    fn default() -> Self {
        let permits = |count| Arc::new(Semaphore::new(count));
        Self { responses: permits(RESPONSES_MAX), txn_parts: permits(TXN_PARTS_MAX as usize) }
    }
}

impl Share {
    /// Waits until the connection may have a further long response.
    pub(super) async fn place(self) -> Option<OwnedSemaphorePermit> {
        self.responses.acquire_owned().await.ok()
    }

    /// Waits until the connection may have a further transaction with so many parts.
    pub(super) async fn txn_parts(self, parts: u32) -> Option<OwnedSemaphorePermit> {
        self.txn_parts.acquire_many_owned(parts.min(TXN_PARTS_MAX)).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[test]
    fn a_connection_has_a_quarter_of_the_parts() {
        let share = Share::default();
        let all = share.clone().txn_parts(PARTS_MAX).now_or_never().flatten().unwrap();
        assert_eq!(all.num_permits(), PARTS_MAX as usize / 4);
        assert!(share.clone().txn_parts(1).now_or_never().is_none());
        drop(all);
        assert!(share.txn_parts(1).now_or_never().is_some());
    }
}
