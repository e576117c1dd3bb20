//! The counters of streams, and the statistics that the embedder can read.
//!
//! `metrics/mod.rs` and `json_stats.rs` export them. Snapshots have their counters in `snapshot_counters.rs`.

use crate::MemberId;
use crate::transport::{ProbeStats, SnapshotStats, StreamKind, lock};
use std::ops::Add;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

/// The counters of one stream kind of a peer, in both directions.
#[derive(Debug, Default)]
pub(crate) struct StreamCounters {
    /// A pushed stream and the dialed one that replaces it are both open for a moment.
    incoming_open: AtomicU64,
    incoming_connections: AtomicU64,
    write_calls: AtomicU64,
    written_batches: AtomicU64,
    /// Since when the socket does not accept the rest of a batch.
    blocked_since: Mutex<Option<tokio::time::Instant>>,
    written_bytes: AtomicU64,
    written_messages: AtomicU64,
    lost_messages: AtomicU64,
    read_calls: AtomicU64,
    read_bytes: AtomicU64,
    received_messages: AtomicU64,
    rejected_messages: AtomicU64,
    dropped_messages: AtomicU64,
    deviating_messages: AtomicU64,
}

impl StreamCounters {
    /// Marks the stream from the peer as open until the guard is dropped. Returns the number of the
    /// connection, counted from 1.
    pub(crate) fn open_incoming(&self) -> (u64, impl Drop) {
        struct Open<'a>(&'a AtomicU64);
        impl Drop for Open<'_> {
            fn drop(&mut self) {
                self.0.fetch_sub(1, Ordering::Relaxed);
            }
        }
        self.incoming_open.fetch_add(1, Ordering::Relaxed);
        let connections = self.incoming_connections.fetch_add(1, Ordering::Relaxed) + 1;
        (connections, Open(&self.incoming_open))
    }

    pub(crate) fn wrote(&self, bytes: usize) {
        self.write_calls.fetch_add(1, Ordering::Relaxed);
        self.written_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn wrote_messages(&self, messages: usize) {
        self.written_batches.fetch_add(1, Ordering::Relaxed);
        self.written_messages.fetch_add(messages as u64, Ordering::Relaxed);
    }

    /// Records since when the writer waits for the socket, or that it does not wait any more.
    pub(crate) fn blocked_since(&self, since: Option<tokio::time::Instant>) {
        *lock(&self.blocked_since) = since;
    }

    /// Returns how long the writer has waited for the socket to accept the oldest batch.
    #[cfg(feature = "prometheus")]
    pub(crate) fn blocked_for(&self) -> std::time::Duration {
        let since = *lock(&self.blocked_since);
        since.map(|since| since.elapsed()).unwrap_or_default()
    }

    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes.load(Ordering::Relaxed)
    }

    /// Returns how many messages were written completely.
    pub(crate) fn messages(&self) -> u64 {
        self.written_messages.load(Ordering::Relaxed)
    }

    pub(crate) fn lost_messages(&self, messages: usize) {
        self.lost_messages.fetch_add(messages as u64, Ordering::Relaxed);
    }

    pub(crate) fn read(&self, bytes: usize) {
        self.read_calls.fetch_add(1, Ordering::Relaxed);
        self.read_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn received_messages(&self, messages: u32) {
        self.received_messages.fetch_add(u64::from(messages), Ordering::Relaxed);
    }

    /// Returns how many messages were received.
    pub(crate) fn received_count(&self) -> u64 {
        self.received_messages.load(Ordering::Relaxed)
    }

    pub(crate) fn rejected(&self) {
        self.rejected_messages.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn dropped_messages(&self, messages: usize) {
        self.dropped_messages.fetch_add(messages as u64, Ordering::Relaxed);
    }

    pub(crate) fn deviated(&self) {
        self.deviating_messages.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn pipeline_stats(&self, queue: QueueLevel) -> PipelineStats {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        PipelineStats {
            queue,
            written_bytes: load(&self.written_bytes),
            written_messages: load(&self.written_messages),
            lost_messages: load(&self.lost_messages),
            read_bytes: load(&self.read_bytes),
            received_messages: load(&self.received_messages),
            rejected_messages: load(&self.rejected_messages),
        }
    }

    pub(crate) fn stats(&self, kind: StreamKind, queue: QueueLevel, outgoing: bool) -> StreamStats {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        StreamStats {
            kind,
            is_incoming_open: load(&self.incoming_open) > 0,
            is_outgoing_open: outgoing,
            queue,
            write_calls: load(&self.write_calls),
            written_batches: load(&self.written_batches),
            written_bytes: load(&self.written_bytes),
            written_messages: load(&self.written_messages),
            lost_messages: load(&self.lost_messages),
            read_calls: load(&self.read_calls),
            read_bytes: load(&self.read_bytes),
            received_messages: load(&self.received_messages),
            rejected_messages: load(&self.rejected_messages),
            dropped_messages: load(&self.dropped_messages),
            deviating_messages: load(&self.deviating_messages),
        }
    }
}

/// How much is queued for a stream, including the batch that is being written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueLevel {
    /// The number of messages.
    pub messages: usize,
    /// The bytes of their frames.
    pub bytes: usize,
}

impl Add for QueueLevel {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { messages: self.messages + other.messages, bytes: self.bytes + other.bytes }
    }
}

/// Statistics of one of a peer's two streams. The counters start when the peer is added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamStats {
    /// Which of the two streams.
    pub kind: StreamKind,
    /// Whether the stream from the peer is open.
    pub is_incoming_open: bool,
    /// Whether the stream to the peer is open.
    pub is_outgoing_open: bool,
    /// The level of the send queue.
    pub queue: QueueLevel,
    /// Successful write calls.
    pub write_calls: u64,
    /// Batches of messages written completely.
    pub written_batches: u64,
    /// Bytes written, including HTTP framing.
    pub written_bytes: u64,
    /// Messages written completely, without link heartbeats.
    pub written_messages: u64,
    /// Queued messages that were lost when the stream ended.
    pub lost_messages: u64,
    /// Successful read calls.
    pub read_calls: u64,
    /// Bytes read, including HTTP framing.
    pub read_bytes: u64,
    /// Messages delivered to the handler.
    pub received_messages: u64,
    /// Received messages that were dropped because they were invalid, for another member, or of a local type.
    pub rejected_messages: u64,
    /// Received proposals and appends that were dropped because the handler was not ready for them.
    pub dropped_messages: u64,
    /// Messages that strict mode would have refused. Always 0 in strict mode.
    pub deviating_messages: u64,
}

/// Statistics of a peer's pipeline, in both directions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PipelineStats {
    /// The level of the send queues.
    pub queue: QueueLevel,
    /// Bytes written, including HTTP heads.
    pub written_bytes: u64,
    /// Messages that the peer has accepted.
    pub written_messages: u64,
    /// Messages that were lost. The peer may have received some of them.
    pub lost_messages: u64,
    /// Bytes of the received messages, without HTTP heads.
    pub read_bytes: u64,
    /// Messages delivered to the handler.
    pub received_messages: u64,
    /// Received messages that were refused.
    pub rejected_messages: u64,
}

/// Statistics of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerStats {
    /// The id of the peer.
    pub id: MemberId,
    /// The `msgapp` and the `message` stream.
    pub streams: [StreamStats; 2],
    /// The messages that were sent as requests of their own.
    pub pipeline: PipelineStats,
    /// Since when this member can reach the peer, or `None` if it cannot.
    ///
    /// The peer stays active while any stream is open or any message can be posted. Probes do not
    /// count, because a peer also answers them to a member that it refuses. etcd uses this time to
    /// check for a quorum, and to choose the member to which it transfers leadership.
    pub active_since: Option<Instant>,
    /// How often the peer became inactive.
    pub disconnections: u64,
    /// What the probes have measured.
    pub probes: ProbeStats,
    /// The snapshots that were sent to the peer.
    pub snapshots_sent: SnapshotStats,
    /// The snapshots that were received from the peer.
    pub snapshots_received: SnapshotStats,
}

impl PeerStats {
    /// Returns the statistics of one stream.
    #[must_use]
    pub fn stream(&self, kind: StreamKind) -> &StreamStats {
        &self.streams[kind as usize]
    }

    /// Returns how many queued messages to the peer were lost.
    #[must_use]
    pub fn lost_messages(&self) -> u64 {
        let streams = self.streams.iter().map(|stream| stream.lost_messages);
        streams.sum::<u64>() + self.pipeline.lost_messages
    }

    /// Whether this member can reach the peer.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.active_since.is_some()
    }
}
