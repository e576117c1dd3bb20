//! Limits the rate of all snapshots that a transport sends.
//!
//! `peer/snapshot_places.rs` limits their number.

use crate::transport::lock;
use crate::transport::protocol::snapshot_part::PART_BYTES_MAX;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How much lost time a sender may make up for. Timers wake it up to a millisecond late.
const SLACK: Duration = Duration::from_millis(4);

/// A limited rate is spread over at least this many pieces in a second.
const PIECES_PER_SECOND: u64 = 32;

/// Gives each piece of a snapshot its time, in the order in which they ask.
#[derive(Debug)]
pub(crate) struct Pacer {
    /// 0 means no limit.
    bytes_per_second: AtomicU64,
    /// When the next piece may leave.
    next: Mutex<Option<Instant>>,
}

impl Pacer {
    pub(crate) fn new(bytes_per_second: Option<u64>) -> Self {
        Self { bytes_per_second: bytes_per_second.unwrap_or(0).into(), next: Mutex::new(None) }
    }

    pub(crate) fn rate(&self) -> Option<u64> {
        Some(self.bytes_per_second.load(Ordering::Relaxed)).filter(|rate| *rate > 0)
    }

    pub(crate) fn set_rate(&self, bytes_per_second: Option<u64>) {
        self.bytes_per_second.store(bytes_per_second.unwrap_or(0), Ordering::Relaxed);
    }

    /// Returns how much of a body to read and write at once.
    pub(crate) fn piece_bytes(&self) -> usize {
        let limited = self.rate().map(|rate| rate / PIECES_PER_SECOND);
        let limited = limited.and_then(|bytes| usize::try_from(bytes).ok());
        limited.map_or(PART_BYTES_MAX, |bytes| bytes.min(PART_BYTES_MAX))
    }

    /// Waits until `bytes` may be written.
    pub(crate) async fn admit(&self, bytes: usize) {
        let Some(rate) = self.rate() else { return };
        let start = {
            let mut next = lock(&self.next);
            let now = Instant::now();
            let start = next.map_or(now, |next| next.max(now.checked_sub(SLACK).unwrap_or(now)));
            *next = Some(start + Duration::from_secs_f64(bytes as f64 / rate as f64));
            start
        };
        sleep_until(start).await;
    }
}
