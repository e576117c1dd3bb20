//! Another member of the cluster, with its queues and counters.
//!
//! `contact` has all that this member believes about it, and `watch.rs` lets tasks wait for a change of that.
//! `peers.rs` has the set of all peers. `routing.rs` chooses the connection for each message.
//! The module `send` has the queues and their writers.

mod backlog;
mod changes;
pub(crate) mod contact;
pub(crate) mod detection;
pub(crate) mod outlet;
pub(crate) mod peers;
pub(crate) mod rest;
mod routing;
pub(crate) mod snapshot_places;
mod status;
pub(crate) mod watch;

use crate::MemberId;
use crate::raftpb::Dialect;
use crate::transport::calls::PeerCalls;
use crate::transport::net::progress_reports::PeerProgress;
use crate::transport::peer::changes::Changes;
use crate::transport::peer::contact::Contact;
use crate::transport::peer::detection::OldPeerDetection;
use crate::transport::peer::rest::Rest;
use crate::transport::peer::routing::LastConnection;
use crate::transport::peer::snapshot_places::SnapshotPlaces;
use crate::transport::protocol::etcd_2::LeaderTerm;
use crate::transport::protocol::reported_identity::ReportedIdentity;
use crate::transport::report::drops::Drops;
use crate::transport::report::measurements::Measurements;
use crate::transport::report::snapshot_counters::SnapshotCounters;
use crate::transport::report::stats::{PeerStats, StreamCounters};
use crate::transport::send::deferral::PAUSE_AFTER_REQUEST;
use crate::transport::send::{Close, PipelineLane, SendQueue};
use crate::transport::{PeerUrl, QueueLevel, StreamKind, TransportConfig, lock};
use std::ops::Add;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Another member of the cluster: its addresses and the streams to and from it.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) id: MemberId,
    contact: Mutex<Contact>,
    /// Announces when the contact changes, and when the peer is cut or closed.
    changes: Changes,
    detection: Arc<OldPeerDetection>,
    /// See [`TransportConfig::large_bytes`].
    large_bytes: usize,
    dialect: Dialect,
    /// Whether the dialect is one that only raftwire speaks.
    has_dialect: bool,
    has_groups: bool,
    is_duplex: bool,
    defers_appends: bool,
    pub(crate) snapshot_places: SnapshotPlaces,
    /// In the order of [`StreamKind::ALL`].
    streams: [(SendQueue, StreamCounters); 2],
    /// The answers to appends, while the connection of the peer's appends is duplex.
    pub(crate) answers: SendQueue,
    /// In the order of [`PipelineLane::ALL`].
    pipeline: [SendQueue; 3],
    last_connections: [LastConnection; 4],
    pub(crate) pipeline_counters: StreamCounters,
    pub(crate) progress: Arc<PeerProgress>,
    pub(crate) etcd_2_term: LeaderTerm,
    pub(crate) calls: PeerCalls,
    /// When the last proposal, read or call has come from the peer.
    last_request: Mutex<Option<Instant>>,
    pub(crate) drops: Drops,
    pub(crate) probes: Measurements,
    pub(crate) snapshots_sent: Arc<SnapshotCounters>,
    pub(crate) snapshots_received: Arc<SnapshotCounters>,
    /// Whether the writers of the pipeline were started.
    pub(crate) has_writers: AtomicBool,
    pub(crate) rest: Rest,
    /// What has last answered at the peer's address, for the text of a refusal.
    pub(crate) reported: Arc<Mutex<ReportedIdentity>>,
    /// Whether the messages to the peer are dropped, to simulate a broken network. Calls fail in both directions.
    is_cut: AtomicBool,
    /// Whether the messages from the peer are dropped too.
    is_ignored: AtomicBool,
}

/// Which messages a test drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cut {
    None,
    Outgoing,
    Both,
}

impl Peer {
    pub(crate) fn new(
        id: MemberId,
        urls: &[PeerUrl],
        config: &TransportConfig,
        detection: Arc<OldPeerDetection>,
    ) -> Self {
        let stream = |kind| {
            let has_bulk_lane = kind == StreamKind::Message;
            (
                SendQueue::new(has_bulk_lane, config.queue).with_groups(config.has_groups),
                StreamCounters::default(),
            )
        };
        Self {
            id,
            contact: Mutex::new(Contact::new([config.id, id], urls, config.redial, Instant::now())),
            detection,
            changes: Changes::default(),
            // The heartbeats of many groups are too many to post.
            large_bytes: if config.has_groups { usize::MAX } else { config.large_bytes },
            dialect: config.codec.dialect,
            has_dialect: config.dialect_name().is_some(),
            has_groups: config.has_groups,
            is_duplex: config.is_duplex,
            snapshot_places: SnapshotPlaces::new(&config.snapshot_limits),
            streams: StreamKind::ALL.map(stream),
            answers: stream(StreamKind::Message).0.without_heartbeats(),
            pipeline: PipelineLane::ALL.map(|_| SendQueue::new(false, config.queue)),
            last_connections: LastConnection::all(),
            pipeline_counters: StreamCounters::default(),
            progress: Arc::default(),
            etcd_2_term: LeaderTerm::default(),
            calls: PeerCalls::new(config.call_bytes_max),
            defers_appends: config.defers_appends,
            last_request: Mutex::default(),
            drops: Drops::default(),
            probes: Measurements::default(),
            snapshots_sent: Arc::default(),
            snapshots_received: Arc::default(),
            has_writers: AtomicBool::new(false),
            rest: Rest::default(),
            reported: Arc::default(),
            is_cut: AtomicBool::new(false),
            is_ignored: AtomicBool::new(false),
        }
    }

    #[inline]
    pub(crate) fn pipeline(&self, lane: PipelineLane) -> &SendQueue {
        &self.pipeline[lane as usize]
    }

    pub(crate) fn record_request(&self) {
        *lock(&self.last_request) = Some(Instant::now());
    }

    /// Whether the peer's appends may be deferred. Returns false if the peer has recently sent a request.
    pub(crate) fn may_defer(&self) -> bool {
        let last = || *lock(&self.last_request);
        self.defers_appends && last().is_none_or(|last| last.elapsed() >= PAUSE_AFTER_REQUEST)
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.is_cut.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn is_ignored(&self) -> bool {
        self.is_ignored.load(Ordering::Relaxed)
    }

    pub(crate) fn set_cut(&self, cut: Cut) {
        self.is_cut.store(cut != Cut::None, Ordering::Relaxed);
        if cut != Cut::Outgoing {
            self.is_ignored.store(cut == Cut::Both, Ordering::Relaxed);
        }
        self.reroute();
        self.changes.announce();
        self.detection.changed.notify_waiters();
    }

    fn reroute(&self) {
        self.last_connections.iter().for_each(LastConnection::reconsider);
    }

    #[inline]
    pub(crate) fn queue(&self, kind: StreamKind) -> &SendQueue {
        &self.streams[kind as usize].0
    }

    pub(crate) fn counters(&self, kind: StreamKind) -> &StreamCounters {
        &self.streams[kind as usize].1
    }

    /// Closes the streams to the peer for good.
    pub(crate) fn close(&self, close: Close) {
        for queue in self.queues() {
            queue.close(close);
        }
        self.changes.announce();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.queue(StreamKind::Message).is_closed()
    }

    /// Returns how many messages and calls the peer has accepted.
    pub(crate) fn accepted(&self) -> u64 {
        let streams: u64 = self.streams.iter().map(|(_, counters)| counters.messages()).sum();
        streams + self.pipeline_counters.messages() + self.calls.answered.load(Ordering::Relaxed)
    }

    /// Returns how many messages and other requests have come from the peer.
    pub(crate) fn received(&self) -> u64 {
        let streams: u64 = self.streams.iter().map(|(_, it)| it.received_count()).sum();
        streams + self.contact().requests()
    }

    /// Whether a call to the peer is open, or a snapshot is on its way to or from it.
    pub(crate) fn is_busy(&self) -> bool {
        let link = lock(&self.calls.link);
        link.as_ref().is_some_and(|link| link.is_busy()) || self.has_snapshot()
    }

    fn has_snapshot(&self) -> bool {
        self.snapshots_sent.stats().in_flight + self.snapshots_received.stats().in_flight > 0
    }

    /// Returns receivers that resolve once all messages queued now are written or lost.
    pub(crate) fn flush(&self) -> impl Iterator<Item = oneshot::Receiver<()>> {
        self.queues().filter_map(SendQueue::flush)
    }

    fn queues(&self) -> impl Iterator<Item = &SendQueue> {
        let streams = self.streams.iter().map(|(queue, _)| queue);
        streams.chain([&self.answers]).chain(&self.pipeline)
    }

    pub(crate) fn pipeline_level(&self) -> QueueLevel {
        self.pipeline.iter().map(SendQueue::level).fold(QueueLevel::default(), Add::add)
    }

    /// Returns the level of all queues together, for each class of messages.
    #[cfg(feature = "prometheus")]
    pub(crate) fn queue_levels(&self) -> [(&'static str, QueueLevel); 3] {
        let [control, large] = self.queue(StreamKind::Message).lane_levels();
        let append = self.queue(StreamKind::MsgApp).level();
        let streams =
            [("append", append), ("large", large), ("control", control + self.answers.level())];
        std::array::from_fn(|lane| {
            let (class, level) = streams[lane];
            (class, level + self.pipeline[lane].level())
        })
    }

    pub(crate) fn stats(&self) -> PeerStats {
        let stats = |kind: StreamKind| {
            let queue = self.queue(kind);
            let level = match kind {
                StreamKind::MsgApp => queue.level(),
                StreamKind::Message => queue.level() + self.answers.level(),
            };
            self.counters(kind).stats(kind, level, queue.is_open())
        };
        let (active_since, disconnections) = self.contact().activity();
        PeerStats {
            id: self.id,
            streams: StreamKind::ALL.map(stats),
            active_since: active_since.map(Instant::into_std),
            disconnections,
            probes: self.probes.stats(),
            pipeline: self.pipeline_counters.pipeline_stats(self.pipeline_level()),
            snapshots_sent: self.snapshots_sent.stats(),
            snapshots_received: self.snapshots_received.stats(),
        }
    }
}
