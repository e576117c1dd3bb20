//! Counts what the writes in progress may add to the store.

use raftwire_v2::{LimitError, Request, Store};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::sleep;

/// The bytes of the writes that this member has admitted, and has not applied yet.
#[derive(Debug)]
pub(super) struct Pending {
    bytes: Arc<AtomicUsize>,
    /// How long a proposal may take.
    timeout: Duration,
}

/// The bytes of one write. If it is dropped without [`end`](Self::end), they count until the timeout.
pub(super) struct Admitted<'a> {
    pending: &'a Pending,
    bytes: usize,
}

impl Pending {
    pub(super) fn new(timeout: Duration) -> Self {
        Self { bytes: Arc::default(), timeout }
    }

    /// Checks the limits, and counts the request. The lock of the store makes that one step.
    pub(super) fn admit(
        &self,
        store: &Store,
        request: &Request,
    ) -> Result<Admitted<'_>, LimitError> {
        let bytes = store.check_limits(request, self.bytes.load(Ordering::Relaxed))?;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        Ok(Admitted { pending: self, bytes })
    }
}

impl Admitted<'_> {
    /// Releases the bytes, because the entry is applied or the proposal has failed.
    pub(super) fn end(mut self) {
        self.pending.bytes.fetch_sub(std::mem::take(&mut self.bytes), Ordering::Relaxed);
    }
}

impl Drop for Admitted<'_> {
    /// The client has left, but its entry may be in the log.
    fn drop(&mut self) {
        if self.bytes > 0
            && let Ok(runtime) = Handle::try_current()
        {
            let (all, bytes, timeout) =
                (self.pending.bytes.clone(), self.bytes, self.pending.timeout);
            runtime.spawn(async move {
                sleep(timeout).await;
                all.fetch_sub(bytes, Ordering::Relaxed);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_write_whose_client_has_left_counts_until_the_timeout() {
        let (pending, store) = (Pending::new(Duration::from_secs(7)), Store::default());
        let request = Request::put("/1/a", "v");
        let bytes = || pending.bytes.load(Ordering::Relaxed);
        pending.admit(&store, &request).unwrap().end();
        assert_eq!(bytes(), 0);
        drop(pending.admit(&store, &request).unwrap());
        sleep(Duration::from_secs(6)).await;
        assert!(bytes() > 0);
        sleep(Duration::from_secs(2)).await;
        assert_eq!(bytes(), 0);
    }
}
