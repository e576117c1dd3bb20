//! What the nodes of all libraries have in common.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use raftwire::transport::PeerStats;
use raftwire_embedded::{Load, Ticks};
use tokio::sync::mpsc::{self, UnboundedSender};

pub(super) type Outcome<T> = Result<T, raftwire_services::BoxError>;

/// Each byte of a value. It is a letter, so that JSON need not escape it.
pub(super) const VALUE_BYTE: u8 = b'v';

pub(super) const HEARTBEAT_MS: u64 = 2000;

pub(super) trait Node: Send + Sync {
    /// Connects to the other nodes. The leader returns once it leads.
    fn connect(&self, urls: Vec<String>) -> BoxFuture<'_, Outcome<()>>;

    /// Runs a load, and returns the number of values. The leader returns once all nodes have them.
    fn run(&self, load: Load) -> BoxFuture<'_, Outcome<u64>>;

    /// Sends the leader's commit index now, so that the followers need not wait for a heartbeat to apply the last entries.
    fn announce_commit(&self) -> BoxFuture<'_, Outcome<()>> {
        Box::pin(async { Ok(()) })
    }

    /// Starts or stops the ticks, if the node has any.
    fn set_ticks(&self, _: Ticks) {}

    /// Returns the statistics of raftwire. They are empty on any other network.
    fn peers(&self) -> Vec<PeerStats>;
}

/// Waits until all streams of raftwire are open. Before that, each message would be a request of its own.
pub(super) async fn streams_open(node: &dyn Node) {
    let streams = || node.peers().into_iter().flat_map(|peer| peer.streams);
    while !streams().all(|it| it.is_incoming_open && it.is_outgoing_open) {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

pub(super) fn value(load: Load) -> Bytes {
    vec![VALUE_BYTE; load.bytes as usize].into()
}

/// Returns a queue of messages that wait for a connection.
pub(super) fn outgoing<T: Send + 'static>() -> (UnboundedSender<T>, BoxStream<'static, T>) {
    let (sender, mut queued) = mpsc::unbounded_channel();
    (sender, stream::poll_fn(move |cx| queued.poll_recv(cx)).boxed())
}

/// A histogram of the latencies of this process's commits.
///
/// A latency is converted to seconds as an `f32`, whose upper 16 bits select the bucket. So a bucket is less than 1 % wide.
/// A shared `hdrhistogram` would need a lock, and the benchmark would then measure the proposers' wait for it.
static LATENCIES: [AtomicU64; 1 << 15] = [const { AtomicU64::new(0) }; 1 << 15];

pub(super) fn record_latency(latency: Duration, commits: u64) {
    LATENCIES[(latency.as_secs_f32().to_bits() >> 16) as usize].fetch_add(commits, Relaxed);
}

/// Returns the p50, p99, p99.9 and maximum latency, and resets the histogram. The list is empty if no commit was recorded.
pub(super) fn take_latencies_us() -> Vec<f64> {
    let (mut total, mut ranks) = (0_u64, Vec::new());
    // The loop skips empty buckets, because writing to their pages would raise the measured memory.
    for (next, bucket) in (1_u32..).zip(&LATENCIES).filter(|it| it.1.load(Relaxed) > 0) {
        total += bucket.swap(0, Relaxed);
        ranks.push((total, f64::from(f32::from_bits(next << 16)) * 1e6));
    }
    let find = |per_mille: u64| ranks.iter().find(|it| it.0 * 1000 >= total * per_mille);
    [500, 990, 999, 1000].into_iter().filter_map(find).map(|it| it.1).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_trial_has_its_own_percentiles() {
        for (us, commits) in [(10, 500), (20, 490), (30, 9), (40, 1)] {
            record_latency(Duration::from_micros(us), commits);
        }
        let rounded: Vec<f64> = take_latencies_us().into_iter().map(f64::round).collect();
        assert_eq!(rounded, [10.0, 20.0, 30.0, 40.0]);
        assert!(take_latencies_us().is_empty());
    }
}
