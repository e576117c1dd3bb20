//! Another member of the cluster, and the choice of a way for each message to it.
//!
//! `contact` has all that this member believes about it, and `watch.rs` lets tasks wait for a change of that.
//! `peers.rs` has the set of all peers. The queues and their writers are in `send`.

mod backlog;
mod changes;
pub(crate) mod contact;
pub(crate) mod detection;
pub(crate) mod peers;
mod repeats;
pub(crate) mod rest;
pub(crate) mod snapshot_places;
mod status;
pub(crate) mod watch;

use crate::raftpb::{Dialect, RaftMessage};
use crate::transport::calls::PeerCalls;
use crate::transport::net::receipts::Receipts;
use crate::transport::peer::changes::Changes;
use crate::transport::peer::contact::Contact;
use crate::transport::peer::detection::Detection;
use crate::transport::peer::repeats::Repeats;
use crate::transport::peer::rest::Rest;
use crate::transport::peer::snapshot_places::SnapshotPlaces;
use crate::transport::protocol::signature::Signature;
use crate::transport::report::drops::Drops;
use crate::transport::report::measurements::Measurements;
use crate::transport::report::message_class::{is_peer_message, payload_bytes};
use crate::transport::report::snapshot_counters::SnapshotCounters;
use crate::transport::report::stats::{PeerStats, StreamCounters};
use crate::transport::send::deferral::PAUSE_AFTER_REQUEST;
use crate::transport::send::{Close, PipelineLane, SendQueue, Sending};
use crate::transport::settings::own_identity;
use crate::transport::{MessageClass, PeerUrl, QueueLevel, SendError, StreamKind, TransportConfig};
use crate::{GroupId, MemberId};
use std::ops::Add;
#[cfg(feature = "etcd-2")]
use std::sync::atomic::AtomicU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
#[cfg(feature = "etcd-2")]
use tokio::sync::Notify;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// Another member of the cluster: its addresses and the streams to and from it.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) id: MemberId,
    contact: Mutex<Contact>,
    /// Announces when the contact changes, and when the peer is cut or closed.
    changes: Changes,
    detection: Arc<Detection>,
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
    answers_route: Route,
    /// In the order of [`PipelineLane::ALL`], as are the routes.
    pipeline: [SendQueue; 3],
    routes: [Route; 3],
    pub(crate) pipeline_counters: StreamCounters,
    pub(crate) repeats: Repeats,
    pub(crate) receipts: Arc<Receipts>,
    /// The highest term in which this member has answered the appends of the peer. 0 if there is none.
    #[cfg(feature = "etcd-2")]
    term: AtomicU64,
    #[cfg(feature = "etcd-2")]
    term_raised: Notify,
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
    pub(crate) signature: Arc<Mutex<Signature>>,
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

/// A way to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Way {
    Stream(StreamKind),
    Answers,
    Pipeline,
}

/// The way that the messages of some classes take.
#[derive(Debug)]
struct Route {
    /// The way of the last message.
    last: Mutex<Way>,
    /// Whether the last message took another way than usual.
    is_changed: AtomicBool,
}

impl Route {
    fn new(lane: PipelineLane) -> Self {
        let kind = match lane {
            PipelineLane::Append => StreamKind::MsgApp,
            PipelineLane::Proposal | PipelineLane::Control => StreamKind::Message,
        };
        Self { last: Mutex::new(Way::Stream(kind)), is_changed: AtomicBool::new(false) }
    }

    fn last_way(&self) -> MutexGuard<'_, Way> {
        self.last.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Peer {
    pub(crate) fn new(
        id: MemberId,
        urls: &[PeerUrl],
        config: &TransportConfig,
        detection: Arc<Detection>,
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
            has_dialect: own_identity::dialect(config).is_some(),
            has_groups: config.has_groups,
            is_duplex: config.is_duplex,
            snapshot_places: SnapshotPlaces::new(&config.snapshot_limits),
            streams: StreamKind::ALL.map(stream),
            answers: stream(StreamKind::Message).0.without_heartbeats(),
            answers_route: Route {
                last: Mutex::new(Way::Answers),
                is_changed: AtomicBool::new(false),
            },
            pipeline: PipelineLane::ALL.map(|_| SendQueue::new(false, config.queue)),
            routes: PipelineLane::ALL.map(Route::new),
            pipeline_counters: StreamCounters::default(),
            repeats: Repeats::default(),
            receipts: Arc::default(),
            #[cfg(feature = "etcd-2")]
            term: AtomicU64::new(0),
            #[cfg(feature = "etcd-2")]
            term_raised: Notify::new(),
            calls: PeerCalls::new(config.call_bytes_max),
            defers_appends: config.defers_appends,
            last_request: Mutex::default(),
            drops: Drops::default(),
            probes: Measurements::default(),
            snapshots_sent: Arc::default(),
            snapshots_received: Arc::default(),
            has_writers: AtomicBool::new(false),
            rest: Rest::default(),
            signature: Arc::default(),
            is_cut: AtomicBool::new(false),
            is_ignored: AtomicBool::new(false),
        }
    }

    /// Queues a message on its stream, or on the pipeline while the stream is closed.
    ///
    /// Source: etcd 3.7.4, `rafthttp/peer.go:337-349` (`pick`).
    /// Three things differ. Appends do not take the `message` stream, where they would delay heartbeats.
    /// Heartbeats leave that stream while it has a large proposal. And if messages change to another way, the first one
    /// waits there until earlier ones have left.
    #[inline]
    pub(crate) fn send<M: RaftMessage>(
        &self,
        message: &M,
        class: MessageClass,
        sending: Sending,
    ) -> Result<(), SendError> {
        if sending.group != GroupId(0) && !self.has_groups {
            return Err(SendError::NoGroups);
        }
        #[cfg(feature = "etcd-2")]
        if class == MessageClass::AppendResponse {
            self.answered_in(message.head().term);
        }
        let has_own_way = match class {
            MessageClass::Snapshot => true,
            MessageClass::Proposal if payload_bytes(message) >= self.large_bytes => {
                let sent = self.send_otherwise(message, class, sending);
                // Make the next heartbeat check whether the proposal still fills the stream.
                // Without the lock, a heartbeat that has not seen the proposal could clear the flag afterwards.
                let route = self.route(MessageClass::Heartbeat);
                let _last = route.last_way();
                route.is_changed.store(true, Ordering::Relaxed);
                return sent;
            }
            MessageClass::Other if !is_peer_message(message.head().message_type) => {
                return Err(SendError::MessageType(message.head().message_type));
            }
            MessageClass::AppendResponse if self.is_duplex => {
                return self.send_answer(message, sending);
            }
            _ => false,
        };
        if has_own_way || self.route(class).is_changed.load(Ordering::Relaxed) {
            return self.send_otherwise(message, class, sending);
        }
        match self.queue(StreamKind::of(class)).send(message, class, sending) {
            Err(SendError::NoStream) => self.send_otherwise(message, class, sending),
            result => result,
        }
    }

    /// Queues an answer, whose usual way is the connection of its append.
    #[inline]
    fn send_answer<M: RaftMessage>(&self, message: &M, sending: Sending) -> Result<(), SendError> {
        let class = MessageClass::AppendResponse;
        if !self.answers_route.is_changed.load(Ordering::Relaxed) {
            match self.answers.send(message, class, sending) {
                Err(SendError::NoStream) => {}
                result => return result,
            }
        }
        self.send_otherwise(message, class, sending)
    }

    #[inline(never)]
    fn send_otherwise<M: RaftMessage>(
        &self,
        message: &M,
        class: MessageClass,
        sending: Sending,
    ) -> Result<(), SendError> {
        let is_answer = self.is_duplex && class == MessageClass::AppendResponse;
        let route = if is_answer { &self.answers_route } else { self.route(class) };
        let mut last = route.last_way();
        if self.is_cut() {
            return Ok(());
        }
        if class == MessageClass::Snapshot {
            return Err(SendError::WrongMethod);
        }
        if !self.mark_used() && !self.is_closed() {
            return Err(SendError::NoStream);
        }
        let (msgapp, stream) = (Way::Stream(StreamKind::MsgApp), Way::Stream(StreamKind::Message));
        let [_, bulk] = self.queue(StreamKind::Message).lane_levels();
        let overtakes = !class.is_bulk() && !is_answer && bulk.bytes >= self.large_bytes;
        // The last way is used only if the peer has no address, so that nothing can be posted to it.
        let ways: &[Way] = match class {
            MessageClass::Append => &[msgapp, Way::Pipeline, stream],
            _ if is_answer => &[Way::Answers, stream, Way::Pipeline],
            _ if overtakes => &[Way::Pipeline, stream],
            _ => &[stream, Way::Pipeline],
        };
        let queue = |way| match way {
            Way::Stream(kind) => self.queue(kind),
            Way::Answers => &self.answers,
            Way::Pipeline => self.pipeline(PipelineLane::of(class)),
        };
        for &way in ways {
            if !queue(way).is_open() {
                continue;
            }
            if way == stream && *last == Way::Pipeline && !is_answer {
                self.move_lane::<M>(PipelineLane::of(class), &last);
            }
            let earlier =
                if way == *last || overtakes { None } else { self.after(queue(*last), class) };
            // The end of a burst does not wake the pipeline.
            let sending = Sending {
                wakes: sending.wakes || way == Way::Pipeline,
                is_deferred: false,
                ..sending
            };
            match queue(way).send_after(message, class, sending, earlier) {
                Err(SendError::NoStream) => {}
                Err(error) => return Err(error),
                Ok(()) => {
                    *last = way;
                    let usual =
                        if is_answer { Way::Answers } else { Way::Stream(StreamKind::of(class)) };
                    route.is_changed.store(way != usual, Ordering::Relaxed);
                    return Ok(());
                }
            }
        }
        match self.is_closed() {
            true => Err(SendError::Stopped),
            false => Err(SendError::NoStream),
        }
    }

    #[inline]
    fn route(&self, class: MessageClass) -> &Route {
        &self.routes[PipelineLane::of(class) as usize]
    }

    pub(crate) fn pipeline(&self, lane: PipelineLane) -> &SendQueue {
        &self.pipeline[lane as usize]
    }

    pub(crate) fn record_request(&self) {
        *self.last_request.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    /// Whether the peer's appends may be deferred. Returns false if the peer has recently sent a request.
    pub(crate) fn may_defer(&self) -> bool {
        let last = || *self.last_request.lock().unwrap_or_else(PoisonError::into_inner);
        self.defers_appends && last().is_none_or(|last| last.elapsed() >= PAUSE_AFTER_REQUEST)
    }

    pub(crate) fn is_cut(&self) -> bool {
        self.is_cut.load(Ordering::Relaxed)
    }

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

    /// Makes the next messages take `send_otherwise`, which checks whether the peer is cut or rests.
    fn reroute(&self) {
        for route in self.routes.iter().chain([&self.answers_route]) {
            let _last = route.last_way();
            route.is_changed.store(true, Ordering::Relaxed);
        }
    }

    pub(crate) fn queue(&self, kind: StreamKind) -> &SendQueue {
        &self.streams[kind as usize].0
    }

    pub(crate) fn counters(&self, kind: StreamKind) -> &StreamCounters {
        &self.streams[kind as usize].1
    }

    #[cfg(feature = "etcd-2")]
    fn answered_in(&self, term: u64) {
        if term > self.term.load(Ordering::Relaxed) {
            self.term.fetch_max(term, Ordering::Relaxed);
            self.term_raised.notify_waiters();
        }
    }

    /// Returns the last term in which the peer was the leader, as far as this member knows.
    #[cfg(feature = "etcd-2")]
    pub(crate) fn term(&self) -> Option<u64> {
        Some(self.term.load(Ordering::Relaxed)).filter(|term| *term > 0)
    }

    /// Waits until [`term`](Self::term) is above `term`.
    #[cfg(feature = "etcd-2")]
    pub(crate) async fn term_above(&self, term: u64) {
        loop {
            // Created before the check, so that no change is missed.
            let raised = self.term_raised.notified();
            if self.term() > Some(term) {
                return;
            }
            raised.await;
        }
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
        let link = self.calls.link.lock().unwrap_or_else(PoisonError::into_inner);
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
