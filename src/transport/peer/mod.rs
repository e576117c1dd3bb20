//! Another member of the cluster, and the choice of a way for each message to it.
//!
//! `peers.rs` has the set of all peers. The queues and their writers are in `send`.

pub(crate) mod failures;
pub(crate) mod old_peers;
pub(crate) mod peer_status;
pub(crate) mod peers;
mod repeats;
pub(crate) mod snapshot_places;

use crate::raftpb::RaftMessage;
use crate::transport::calls::PeerCalls;
use crate::transport::net::receipts::Receipts;
use crate::transport::peer::old_peers::Verdict;
use crate::transport::peer::peer_status::PeerStatus;
use crate::transport::peer::repeats::Repeats;
use crate::transport::peer::snapshot_places::SnapshotPlaces;
use crate::transport::protocol::url::UrlPicker;
use crate::transport::report::drops::Drops;
use crate::transport::report::measurements::Measurements;
use crate::transport::report::message_class::payload_bytes;
use crate::transport::report::snapshot_counters::SnapshotCounters;
use crate::transport::report::stats::{PeerStats, StreamCounters};
use crate::transport::send::deferral::PAUSE_AFTER_REQUEST;
use crate::transport::send::{Close, PipelineLane, SendQueue, Sending};
use crate::transport::{
    ConnectionError, MessageClass, PeerUrl, QueueLevel, SendError, StreamKind, TransportConfig,
};
use crate::{GroupId, MemberId};
use std::future::{Future, poll_fn};
use std::net::IpAddr;
use std::ops::Add;
use std::pin::pin;
#[cfg(feature = "etcd-2")]
use std::sync::atomic::AtomicU64;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// For how long a new peer may be starting. Members seldom start at the same moment.
#[cfg(feature = "tracing")]
const START_TIME_MAX: Duration = Duration::from_secs(10);

/// How many former addresses of a peer are remembered.
const FORMER_URLS_MAX: usize = 16;

/// Another member of the cluster: its addresses and the streams to and from it.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) id: MemberId,
    #[cfg(feature = "tracing")]
    added: Instant,
    urls: Mutex<UrlPicker>,
    /// The addresses from which the peer has moved, newest first.
    former_urls: Mutex<Vec<PeerUrl>>,
    /// Whether the last response that opened a stream named the peer's addresses.
    announces_urls: AtomicBool,
    urls_updated: Notify,
    /// Notified when the addresses change, and when the peer is cut or closed.
    changed: Notify,
    /// See [`TransportConfig::large_bytes`].
    large_bytes: usize,
    has_groups: bool,
    is_duplex: bool,
    defers_appends: bool,
    pub(crate) snapshot_places: SnapshotPlaces,
    /// In the order of [`StreamKind::ALL`].
    streams: [(SendQueue, StreamCounters); 2],
    /// The answers to appends, while the connection of the peer's appends is duplex.
    pub(crate) answers: SendQueue,
    answers_route: Route,
    /// The addresses that have opened these streams last.
    readers: Mutex<[Option<IpAddr>; 2]>,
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
    pub(crate) status: PeerStatus,
    pub(crate) verdict: Verdict,
    pub(crate) probes: Measurements,
    pub(crate) snapshots_sent: Arc<SnapshotCounters>,
    pub(crate) snapshots_received: Arc<SnapshotCounters>,
    /// Whether the writers of the pipeline were started.
    pub(crate) has_writers: AtomicBool,
    /// All messages from and to the peer are dropped, to simulate a broken network.
    is_cut: AtomicBool,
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
    pub(crate) fn new(id: MemberId, urls: &[PeerUrl], config: &TransportConfig) -> Self {
        let stream = |kind| {
            let has_bulk_lane = kind == StreamKind::Message;
            (
                SendQueue::new(has_bulk_lane, config.queue).with_groups(config.has_groups),
                StreamCounters::default(),
            )
        };
        Self {
            id,
            #[cfg(feature = "tracing")]
            added: Instant::now(),
            urls: Mutex::new(UrlPicker::new(urls)),
            former_urls: Mutex::default(),
            announces_urls: AtomicBool::new(false),
            urls_updated: Notify::new(),
            changed: Notify::new(),
            // Only the streams give each group its share.
            large_bytes: if config.has_groups { usize::MAX } else { config.large_bytes },
            has_groups: config.has_groups,
            is_duplex: config.is_duplex,
            snapshot_places: SnapshotPlaces::new(&config.snapshot_limits),
            streams: StreamKind::ALL.map(stream),
            answers: stream(StreamKind::Message).0.without_heartbeats(),
            answers_route: Route {
                last: Mutex::new(Way::Answers),
                is_changed: AtomicBool::new(false),
            },
            readers: Mutex::default(),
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
            status: PeerStatus::default(),
            verdict: Verdict::default(),
            probes: Measurements::default(),
            snapshots_sent: Arc::default(),
            snapshots_received: Arc::default(),
            has_writers: AtomicBool::new(false),
            is_cut: AtomicBool::new(false),
        }
    }

    /// Whether the peer was added so recently that it may not run yet.
    #[cfg(feature = "tracing")]
    pub(crate) fn may_be_starting(&self) -> bool {
        self.added.elapsed() < START_TIME_MAX
    }

    /// Queues a message on its stream, or on the pipeline while the stream is closed.
    ///
    /// Source: etcd 3.7.4, `rafthttp/peer.go:337-349` (`pick`).
    /// Two things differ. Appends and large proposals do not take the
    /// `message` stream, where they would delay heartbeats. And if messages change to another way, the first one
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
            MessageClass::Proposal => self.is_large(message),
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
        let (msgapp, stream) = (Way::Stream(StreamKind::MsgApp), Way::Stream(StreamKind::Message));
        // The last way is used only if the peer has no address, so that nothing can be posted to it.
        let ways: &[Way] = match class {
            MessageClass::Append => &[msgapp, Way::Pipeline, stream],
            MessageClass::Proposal if self.is_large(message) => &[Way::Pipeline, stream],
            _ if is_answer => &[Way::Answers, stream, Way::Pipeline],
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
            let earlier = if way == *last { None } else { queue(*last).flush() };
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

    /// Whether a proposal is too large for the `message` stream.
    fn is_large<M: RaftMessage>(&self, message: &M) -> bool {
        payload_bytes(message) >= self.large_bytes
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

    pub(crate) fn set_cut(&self, is_cut: bool) {
        self.is_cut.store(is_cut, Ordering::Relaxed);
        for route in self.routes.iter().chain([&self.answers_route]) {
            // `send` checks only this flag. `send_otherwise` then checks `is_cut`, and clears the flag once the peer is
            // mended.
            let _last = route.last_way();
            route.is_changed.store(true, Ordering::Relaxed);
        }
        self.changed.notify_waiters();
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

    pub(crate) fn urls(&self) -> MutexGuard<'_, UrlPicker> {
        self.urls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn readers(&self) -> MutexGuard<'_, [Option<IpAddr>; 2]> {
        self.readers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the address that opens a stream.
    pub(crate) fn set_reader(&self, kind: StreamKind, address: Option<IpAddr>) {
        self.readers()[kind as usize] = address;
    }

    /// Whether the peer reads a stream from this member at one of its own addresses.
    pub(crate) fn is_connected(&self) -> bool {
        self.has_reader(|reader| self.urls().has_address(reader))
    }

    /// Whether a stream from this member is read at an address that matches.
    pub(crate) fn has_reader(&self, matches: impl Fn(IpAddr) -> bool) -> bool {
        let readers = *self.readers();
        StreamKind::ALL
            .into_iter()
            .zip(readers)
            .any(|(kind, reader)| reader.is_some_and(&matches) && self.queue(kind).is_open())
    }

    pub(crate) fn update_urls(&self, urls: &[PeerUrl]) {
        *self.urls() = UrlPicker::new(urls);
        self.urls_updated.notify_waiters();
        self.changed.notify_waiters();
    }

    /// Changes the addresses, and ends the streams with the old ones.
    pub(crate) fn move_to(&self, urls: &[PeerUrl]) {
        let old = self.urls().all();
        // A peer without an address has not moved. It can still dial.
        if urls.is_empty() || old.is_empty() {
            return self.update_urls(urls);
        }
        let has_left_all = !old.iter().any(|url| urls.contains(url));
        self.add_former_urls(old);
        self.update_urls(urls);
        if has_left_all {
            self.streams.iter().for_each(|(queue, _)| queue.end_moved());
        }
    }

    fn former_urls(&self) -> MutexGuard<'_, Vec<PeerUrl>> {
        self.former_urls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn add_former_urls(&self, urls: Vec<PeerUrl>) {
        let mut former = self.former_urls();
        former.splice(..0, urls);
        former.truncate(FORMER_URLS_MAX);
    }

    /// Whether a process with these addresses is one from which the peer has moved.
    pub(crate) fn has_left(&self, urls: &[PeerUrl]) -> bool {
        let is_former = urls.iter().any(|url| self.former_urls().contains(url));
        is_former && !urls.iter().any(|url| self.urls().contains(url))
    }

    /// Whether another process has taken the place of the one that announces these addresses.
    ///
    /// That is certain only while the other one answers. The peer may have moved back, unknown to this member.
    pub(crate) fn has_replaced(&self, urls: &[PeerUrl]) -> bool {
        let answers = self.streams.iter().any(|(_, counters)| counters.is_incoming_open());
        answers && self.announces_urls.load(Ordering::Relaxed) && self.has_left(urls)
    }

    /// Records what the process at a current address announces. Behind a proxy, that may be a former address.
    pub(crate) fn announced(&self, urls: &[PeerUrl]) {
        self.former_urls().retain(|former| !urls.contains(former));
        self.announces_urls.store(!urls.is_empty(), Ordering::Relaxed);
    }

    /// Runs `work` on a connection to `url`. Stops early if that is no longer an address of the peer.
    pub(crate) fn while_at<T>(
        &self,
        url: &PeerUrl,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, ConnectionError>> {
        self.unless(|peer| (!peer.urls().contains(url)).then_some(ConnectionError::Moved), work)
    }

    /// Runs `work` on a connection to `url`. Stops early only if the peer [moves](Self::move_to) away from there.
    pub(crate) fn until_moved<T>(
        &self,
        url: &PeerUrl,
        work: impl Future<Output = T>,
    ) -> impl Future<Output = Result<T, ConnectionError>> {
        let urls = std::slice::from_ref(url);
        self.unless(|peer| peer.has_left(urls).then_some(ConnectionError::Moved), work)
    }

    /// Runs `work` until `check` returns an error. It checks first, and then whenever the peer has changed.
    pub(crate) async fn unless<T>(
        &self,
        check: impl Fn(&Self) -> Option<ConnectionError>,
        work: impl Future<Output = T>,
    ) -> Result<T, ConnectionError> {
        let mut failed = pin!(async {
            loop {
                let changed = self.changed.notified();
                match check(self) {
                    Some(error) => return error,
                    None => changed.await,
                }
            }
        });
        let mut work = pin!(work);
        poll_fn(|cx| match failed.as_mut().poll(cx) {
            Poll::Ready(error) => Poll::Ready(Err(error)),
            Poll::Pending => work.as_mut().poll(cx).map(Ok),
        })
        .await
    }

    /// Returns a future that resolves at the next [`update_urls`](Self::update_urls) or
    /// [`close`](Self::close).
    pub(crate) fn urls_updated(&self) -> Notified<'_> {
        self.urls_updated.notified()
    }

    /// Records that this member could not reach the peer.
    pub(crate) fn failed(&self, error: &ConnectionError) {
        self.end_streams_after(self.status.failed(error));
    }

    /// Ends the streams to the peer if it has fallen silent.
    ///
    /// The socket of an idle stream accepts heartbeats for long after the peer is gone.
    pub(crate) fn end_streams_after(&self, silence: Option<Duration>) {
        if let Some(silence) = silence {
            self.streams.iter().for_each(|(queue, _)| queue.end_silent(silence));
        }
    }

    /// Closes the streams to the peer for good.
    pub(crate) fn close(&self, close: Close) {
        for queue in self.queues() {
            queue.close(close);
        }
        self.urls_updated.notify_waiters();
        self.changed.notify_waiters();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.queue(StreamKind::Message).is_closed()
    }

    /// Returns how many posted messages and calls the peer has accepted.
    pub(crate) fn accepted(&self) -> u64 {
        self.pipeline_counters.messages() + self.calls.answered.load(Ordering::Relaxed)
    }

    /// Resolves once the peer is closed.
    pub(crate) async fn closed(&self) {
        loop {
            let updated = self.urls_updated();
            if self.is_closed() {
                return;
            }
            updated.await;
        }
    }

    /// Returns receivers that resolve once all messages queued now are written or lost.
    pub(crate) fn flush(&self) -> impl Iterator<Item = oneshot::Receiver<()>> {
        self.queues().filter_map(SendQueue::flush)
    }

    fn queues(&self) -> impl Iterator<Item = &SendQueue> {
        let streams = self.streams.iter().map(|(queue, _)| queue);
        streams.chain([&self.answers]).chain(&self.pipeline)
    }

    fn pipeline_level(&self) -> QueueLevel {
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
        PeerStats {
            id: self.id,
            streams: StreamKind::ALL.map(stats),
            active_since: self.status.active_since().map(Instant::into_std),
            disconnections: self.status.disconnections(),
            probes: self.probes.stats(),
            pipeline: self.pipeline_counters.pipeline_stats(self.pipeline_level()),
            snapshots_sent: self.snapshots_sent.stats(),
            snapshots_received: self.snapshots_received.stats(),
        }
    }
}
