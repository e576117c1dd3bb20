//! The counters of the snapshots that are sent to a peer, or received from it.
//!
//! The counters of streams are in `stats.rs`.

use super::histogram::Histogram;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::time::Instant;

/// The counters of the snapshots in one direction.
#[derive(Debug, Default)]
pub(crate) struct SnapshotCounters {
    in_flight: AtomicU64,
    succeeded: AtomicU64,
    failed: AtomicU64,
    bytes: AtomicU64,
    /// How long the successful ones took.
    pub(crate) durations: Histogram<10, 100_000>,
}

/// Statistics of the snapshot requests in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SnapshotStats {
    /// The snapshots that are being transferred now.
    pub in_flight: u64,
    /// The snapshots that the receiver has accepted.
    pub succeeded: u64,
    /// The snapshots that failed.
    pub failed: u64,
    /// The bytes of the databases. A sent one counts once the peer has accepted it.
    pub bytes: u64,
}

/// A snapshot in flight. It counts as failed if it is dropped before [`succeeded`](Self::succeeded).
#[derive(Debug)]
pub(crate) struct SnapshotTransfer<'a> {
    counters: &'a SnapshotCounters,
    start: Instant,
    has_succeeded: bool,
}

impl SnapshotCounters {
    pub(crate) fn stats(&self) -> SnapshotStats {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        SnapshotStats {
            in_flight: load(&self.in_flight),
            succeeded: load(&self.succeeded),
            failed: load(&self.failed),
            bytes: load(&self.bytes),
        }
    }

    pub(crate) fn add_bytes(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts a snapshot that starts now.
    pub(crate) fn start(&self) -> SnapshotTransfer<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        SnapshotTransfer { counters: self, start: Instant::now(), has_succeeded: false }
    }
}

impl SnapshotTransfer<'_> {
    pub(crate) fn succeeded(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for SnapshotTransfer<'_> {
    fn drop(&mut self) {
        let counters = self.counters;
        counters.in_flight.fetch_sub(1, Ordering::Relaxed);
        if self.has_succeeded {
            counters.succeeded.fetch_add(1, Ordering::Relaxed);
            counters.durations.add(self.start.elapsed());
        } else {
            counters.failed.fetch_add(1, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_each_snapshot_once() {
        let counters = SnapshotCounters::default();
        let (first, second) = (counters.start(), counters.start());
        assert_eq!(counters.stats().in_flight, 2);
        counters.add_bytes(7);
        first.succeeded();
        drop(second);
        let stats = SnapshotStats { in_flight: 0, succeeded: 1, failed: 1, bytes: 7 };
        assert_eq!(counters.stats(), stats);
        assert_eq!(counters.durations.durations().count, 1);
    }
}
