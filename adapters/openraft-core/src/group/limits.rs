//! Limits the requests of a group that wait for its raft.

use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// How many requests of each kind may wait. Further ones get an error.
const WAITING_MAX: usize = 256;

/// The end of that error's text. The sender tells it from other errors by these words, which all versions write.
const FULL: &str = "requests wait for the node, which is the limit";

/// The kinds of requests. Each has its own limit, because reads can cause any number of heartbeats.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RequestKind {
    Append,
    Heartbeat,
    /// A vote, a pre-vote or a transfer.
    Vote,
}

#[derive(Debug)]
pub(crate) struct RequestLimits([Arc<Semaphore>; 3]);

impl RequestLimits {
    pub(crate) fn new() -> Self {
        Self(std::array::from_fn(|_| Arc::new(Semaphore::new(WAITING_MAX))))
    }

    pub(crate) fn take(&self, kind: RequestKind) -> Result<OwnedSemaphorePermit, String> {
        self.0[kind as usize]
            .clone()
            .try_acquire_owned()
            .map_err(|_| format!("{WAITING_MAX} {FULL}"))
    }

    /// Returns whether a node has sent `failure` because too many requests wait.
    pub(crate) fn were_full(failure: &str) -> bool {
        failure.ends_with(FULL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_do_not_count_against_the_limits_of_appends_and_votes() {
        let limits = RequestLimits::new();
        let taken: Vec<_> =
            std::iter::from_fn(|| limits.take(RequestKind::Heartbeat).ok()).collect();
        let failure = limits.take(RequestKind::Heartbeat).unwrap_err();
        // A leader matches the text of this error, so the text must not change.
        assert_eq!(failure, "256 requests wait for the node, which is the limit");
        assert!(RequestLimits::were_full(&failure) && taken.len() == WAITING_MAX);
        assert!(limits.take(RequestKind::Append).is_ok() && limits.take(RequestKind::Vote).is_ok());
    }
}
