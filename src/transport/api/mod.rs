//! The [`Transport`]: how the embedder starts and stops it, manages its peers, and sends messages.
//!
//! The work happens elsewhere: `peer` chooses the way of a message, `send` writes it, and `connections` has the tasks.

pub(crate) mod burst;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod by_address;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod caller;
mod cuts;
pub(crate) mod driver;
pub(crate) mod explain;
mod membership;
#[cfg(feature = "prometheus")]
pub(crate) mod metrics;
mod own;
pub(crate) mod plain_sockets;
mod resting;
mod runtime_end;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod shared;
#[cfg(feature = "tracing")]
mod start_log;
pub(crate) mod switching;
pub(crate) mod tasks;

use crate::raftpb::RaftMessage;
use crate::transport::StreamKind;
use crate::transport::api::runtime_end::AbortOnDrop;
use crate::transport::api::tasks::{Phase, Tasks};
use crate::transport::calls::Handlers;
use crate::transport::connections::accept::{Listener, Port, accept_connections};
use crate::transport::connections::context::{Starter, TaskContext};
use crate::transport::connections::snapshot::{Pacer, SnapshotRequest};
use crate::transport::peer::peers::Peers;
use crate::transport::peer::rest::Waker;
use crate::transport::report::stats::PeerStats;
use crate::transport::send::{Close, PipelineLane, Sending};
use crate::transport::settings::config::SNAPSHOT_RATE_MIN;
use crate::transport::{
    BoxSocket, Burst, MessageHandler, PeerStatus, QueueLevel, SendError, SentSnapshot,
    SnapshotBody, TransportConfig, TransportError, TransportMessage,
};
use crate::{GroupId, MemberId};
use std::fmt;
use std::future::Future;
use std::net::{SocketAddr, TcpListener};
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

/// Exchanges raft messages between one member and all its peers.
///
/// | order | call | purpose |
/// |---|---|---|
/// | 1 | [`new`](Self::new) | Needs no runtime. Pass a clone to the raft that will receive the messages. |
/// | 2 | [`start`](Self::start) | Sets the [`MessageHandler`] and the runtime. |
/// | 3 | [`serve`](Self::serve), [`share`](Self::share), [`listen`](Self::listen) or [`accept`](Self::accept) | Takes the connections that peers dial. |
/// | 3 | [`add_peer`](Self::add_peer) | Dials a peer. [`set_peer`](Self::set_peer), [`forget_peer`](Self::forget_peer) and [`remove_peer`](Self::remove_peer) follow the membership. |
/// | 4 | [`send`](Self::send), [`send_snapshot`](Self::send_snapshot), [`call`](Self::call) | From any thread. The handler gets messages and events meanwhile. |
/// | 5 | [`stop`](Self::stop) | Writes what is queued, and closes the connections. |
///
/// All clones are the same transport. Dropping the last one closes all connections at once.
/// [`stop`](Self::stop) writes queued messages first. A [`MessageHandler`] that holds a clone prevents the
/// drop. The transport then runs until `stop`, or until its runtime ends.
pub struct Transport<M = crate::raftpb::Message> {
    pub(crate) config: Arc<TransportConfig>,
    pub(crate) peers: Arc<Peers>,
    pacer: Arc<Pacer>,
    pub(crate) handlers: Arc<Handlers>,
    pub(crate) tasks: Arc<Tasks<M>>,
}

impl<M> Clone for Transport<M> {
    fn clone(&self) -> Self {
        let Self { config, peers, pacer, handlers, tasks } = self;
        Self {
            config: config.clone(),
            peers: peers.clone(),
            pacer: pacer.clone(),
            handlers: handlers.clone(),
            tasks: tasks.clone(),
        }
    }
}

impl<M> fmt::Debug for Transport<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Transport").field("config", &self.config).finish_non_exhaustive()
    }
}

impl<M: RaftMessage> Transport<M> {
    /// Queues `message` for the member in its `to` field.
    ///
    /// This never blocks and never calls the [`MessageHandler`]. It allocates nothing once the queues have
    /// reached their usual size. The message is encoded at once and may be dropped afterwards. Payloads of
    /// 1 KiB and more may be kept by reference until they are written.
    ///
    /// # Errors
    ///
    /// The message was not queued. The handler receives no event for it. If a queued message is lost later,
    /// the handler receives [`Event::Lost`](crate::transport::Event::Lost) instead. With raft-rs, call `report_unreachable` in
    /// both cases.
    ///
    /// # When the message is written
    ///
    /// The message is written when the writer task of its stream runs next. Before blocking the thread, for
    /// example for an fsync, yield once so that the writers run.
    ///
    /// On a runtime with one thread, such as that of [`Driver`](crate::transport::Driver), yielding once is enough: a
    /// task that wakes itself and returns `Pending` runs again after all writers that it woke. By then each
    /// writer has passed up to four batches to its socket. A full batch has 1 MiB, or 256 KiB for large
    /// messages on the `message` stream. If the socket has no room, it accepts the rest later.
    ///
    /// Yielding once is not enough on a runtime with several threads, in the future passed to `block_on`,
    /// and for a writer that was woken by `send` on another thread.
    #[inline]
    pub fn send(&self, message: &M) -> Result<(), SendError> {
        self.send_in(GroupId(0), message.head().to, message)
    }

    /// Queues a message of `group` for `peer`. Any group but 0 needs [`TransportConfig::has_groups`].
    ///
    /// A group needs no registration, and costs the transport nothing while it has no queued message. Each group keeps
    /// its order and gets [a share of the queue](crate::transport::QueueLimits). With groups, `from` and `to` in the message may be
    /// any ids but 0, such as those of replicas. All else is as for [`send`](Self::send).
    ///
    /// # Errors
    ///
    /// The message was not queued.
    #[inline]
    pub fn send_in(&self, group: GroupId, peer: MemberId, message: &M) -> Result<(), SendError> {
        self.peers.send(peer, message, Sending::of(group))
    }

    /// Begins to send many messages that should leave in one write, such as the heartbeats of all groups.
    ///
    /// The writers are woken when the burst is dropped. It holds no lock, and delays no other message. If another
    /// message wakes a writer earlier, the messages so far leave with it.
    ///
    /// A task on a runtime with one thread needs no burst, because the writers run only once it yields.
    #[must_use]
    pub const fn burst(&self) -> Burst<'_, M> {
        Burst { transport: self }
    }

    /// Returns the settings, for the adapters.
    #[doc(hidden)]
    #[must_use]
    pub fn config(&self) -> &TransportConfig {
        &self.config
    }

    /// Returns whether a peer is still reading appends that this member has sent.
    ///
    /// This covers appends in HTTP requests, and the first `written_bytes` of the stream.
    #[doc(hidden)]
    #[must_use]
    pub fn is_reading_appends(&self, peer: MemberId, written_bytes: u64) -> bool {
        let within = self.config.timeouts.write;
        self.peers.find(peer).is_some_and(|it| {
            let has_posted = it.pipeline(PipelineLane::Append).level().bytes > 0;
            it.receipts.is_reading_appends(written_bytes, within)
                || (has_posted && it.receipts.is_reading_posts(within))
        })
    }

    /// Returns whether a heartbeat would be sent at once. Without a stream, it waits one round trip for each earlier heartbeat.
    #[doc(hidden)]
    #[must_use]
    pub fn is_ready_for_heartbeat(&self, peer: MemberId) -> bool {
        self.peers.find(peer).is_some_and(|it| {
            let lane = it.pipeline(PipelineLane::Control);
            it.queue(StreamKind::Message).is_open() || lane.is_open() && lane.level().messages == 0
        })
    }

    /// Returns whether the appends to a peer may be deferred while it is a straggler.
    #[doc(hidden)]
    #[must_use]
    pub fn may_defer(&self, peer: MemberId) -> bool {
        self.peers.find(peer).is_some_and(|peer| peer.may_defer())
    }
}

impl<M: TransportMessage> Transport<M> {
    /// Creates a transport. It opens no connections before [`start`](Self::start).
    ///
    /// # Errors
    ///
    /// Returns [`TransportError::Config`] if a setting is invalid, and [`TransportError::Cleartext`] if an own URL
    /// is refused.
    pub fn new(config: TransportConfig) -> Result<Self, TransportError> {
        config.check()?;
        config.check_urls(config.id, &config.urls)?;
        let pacer = Arc::new(Pacer::new(config.snapshot_limits.bytes_per_second));
        let (peers, handlers, tasks) = Default::default();
        Ok(Self { config: Arc::new(config), peers, pacer, handlers, tasks })
    }

    /// Starts to dial peers and to deliver their messages to `handler`.
    ///
    /// All tasks run on `runtime`, which needs time and I/O enabled. [`Driver`](crate::transport::Driver) provides one.
    ///
    /// # Errors
    ///
    /// Fails if the transport was started or stopped before.
    pub fn start(
        &self,
        handler: Arc<dyn MessageHandler<M>>,
        runtime: &Handle,
    ) -> Result<(), TransportError> {
        let mut state = self.tasks.state();
        match state.phase {
            Phase::New => {}
            Phase::Started { .. } => return Err(TransportError::Started),
            Phase::Stopped => return Err(TransportError::Stopped),
        }
        // No task must keep the transport alive.
        let tasks = Arc::downgrade(&self.tasks);
        let [same_tasks, waking] = [tasks.clone(), tasks.clone()];
        let wake = Waker(AssertUnwindSafe(Box::new(move |peer| {
            _ = waking.upgrade().map(|it| it.state().wake(peer))
        })));
        self.peers.waker.get_or_init(|| wake);
        let starter = Starter {
            task: Box::new(move |task| _ = tasks.upgrade().map(|it| it.state().spawn(|_| task))),
            writers: Box::new(move |remote| {
                _ = same_tasks.upgrade().map(|it| it.state().spawn_pipeline(&remote))
            }),
        };
        let (peers, pacer) = (self.peers.clone(), self.pacer.clone());
        let (config, calls) = (self.config.clone(), self.handlers.clone());
        let context = TaskContext::new(config, peers, pacer, handler, calls, starter);
        state.phase = Phase::Started { context: Arc::new(context), runtime: runtime.clone() };
        state.start_peers()?;
        for remote in self.peers.receivers().iter().filter(|it| !it.is_resting()) {
            state.spawn_pipeline(remote)?;
        }
        let (peers, tasks) = (self.peers.clone(), Arc::downgrade(&self.tasks));
        // If the runtime has ended, the guard stops the transport at once. So it is handed over when the lock is free.
        let (hand_over, handed_over) = oneshot::channel();
        let task = state.spawn(|_| async {
            let _guard = handed_over.await;
            membership::check_members(peers, tasks).await;
        })?;
        state.services.push(task);
        // `call_address` starts a temporary transport with a random id. Logging its start would mislead the operator.
        #[cfg(feature = "tracing")]
        if self.config.names.are_own() && !self.config.is_for_one_call {
            let task = state.spawn(|_| start_log::log_start(&self.config, self.peers.clone()))?;
            state.services.push(task);
        }
        drop(state);
        drop(hand_over.send(AbortOnDrop::new(self)));
        Ok(())
    }

    /// Accepts connections from `listener` until the transport stops. They need TLS if the settings have it.
    ///
    /// # Errors
    ///
    /// Fails if the transport is not running, or if the listener cannot be made non-blocking. A listener beyond loopback needs
    /// [a secret, a CA or a trusted network](TransportConfig::trusts_network).
    pub fn serve(&self, listener: TcpListener) -> Result<(), TransportError> {
        listener.set_nonblocking(true)?;
        let (_, runtime) = self.tasks.running()?;
        let _runtime = runtime.enter();
        let listener = tokio::net::TcpListener::from_std(listener)?;
        self.listen(Listener::Tcp(listener), self.config.has_tls())
    }

    /// Accepts connections from `listener` until the transport stops. They need TLS only with `needs_tls`.
    ///
    /// The listener should belong to the runtime of the transport. Whoever may connect to a Unix socket
    /// gets the limits of a peer's address.
    ///
    /// # Errors
    ///
    /// Fails if the transport is not running, or if TLS is needed and the settings have none. See also
    /// [`serve`](Self::serve) and [`Cleartext`](crate::transport::Cleartext).
    pub fn listen(&self, listener: Listener, needs_tls: bool) -> Result<(), TransportError> {
        if needs_tls && !self.config.has_tls() {
            return Err(TransportError::Config(
                "a listener needs TLS, and there is no certificate",
            ));
        }
        if !needs_tls {
            self.tasks.check_plain_listener(&self.config)?;
        }
        if let Some(address) = listener.outside_address()? {
            self.config.check_access(address, || needs_tls)?;
        }
        // The task must not keep the transport alive.
        let tasks = Arc::downgrade(&self.tasks);
        let serve = move |socket, from: Option<SocketAddr>| {
            let tasks = tasks.upgrade().ok_or(TransportError::Stopped)?;
            tasks.serve(socket, from, from.is_none(), needs_tls)
        };
        let (mut state, port) = (self.tasks.state(), Port::new(listener));
        let task = state.spawn(|context| accept_connections(context, port.clone(), serve))?;
        state.ports.push(port);
        self.peers.detection.set_own_port();
        state.services.push(task);
        Ok(())
    }

    /// Serves a connection that the embedder accepted, for example one with TLS.
    ///
    /// Pass the address `from` if it is known: connections from the addresses of peers cannot be displaced
    /// by those from unknown addresses. The embedder sets the socket's options, with
    /// [`SocketOptions::apply`](crate::transport::SocketOptions::apply).
    ///
    /// # Errors
    ///
    /// Fails if the transport is not running, or [refuses](crate::transport::Cleartext) a socket without TLS.
    /// It also needs [a secret, a CA or a trusted network](TransportConfig::trusts_network). A CA counts only for a
    /// `TlsStream` whose client has shown a certificate of that CA.
    pub fn accept(
        &self,
        socket: BoxSocket,
        from: Option<SocketAddr>,
    ) -> Result<(), TransportError> {
        self.tasks.check_accepted(&self.config, &socket)?;
        let way = "the server that calls Transport::accept";
        self.config.check_access(way, || self.config.has_certificate_of_ca(&socket))?;
        self.peers.detection.set_shared_port();
        self.tasks.serve(socket, from, false, false)
    }

    /// Sends a `MsgSnap` and then `body`, the database that belongs to it.
    ///
    /// This never blocks. The body is read while it is sent, and never held in memory as a whole. Each accepted
    /// snapshot has exactly one outcome:
    ///
    /// - [`SnapshotWritten`](crate::transport::Event::SnapshotWritten): the peer has saved it, and its raft has the
    ///   message.
    /// - [`SnapshotLost`](crate::transport::Event::SnapshotLost): anything else. [`NotPosted`](crate::transport::Event::NotPosted)
    ///   tells the reason. [`stop`](Self::stop) and [`remove_peer`](Self::remove_peer) cancel the request.
    ///
    /// # Errors
    ///
    /// The snapshot is not sent, and the handler receives no event for it.
    pub fn send_snapshot(&self, message: &M, body: SnapshotBody) -> Result<(), SendError> {
        self.send_snapshot_in(GroupId(0), message.head().to, message, body).map(drop)
    }

    /// Sends a snapshot of `group` to `peer`, as [`send_snapshot`](Self::send_snapshot) does. Without groups, pass
    /// group 0.
    ///
    /// The result can cancel this snapshot, and wait for its outcome. Dropping the result cancels nothing.
    ///
    /// # Errors
    ///
    /// The snapshot is not sent, and the handler receives no event for it.
    pub fn send_snapshot_in(
        &self,
        group: GroupId,
        peer: MemberId,
        message: &M,
        body: SnapshotBody,
    ) -> Result<SentSnapshot, SendError> {
        let peer = self.peers.receiver(peer).ok_or(SendError::UnknownPeer)?;
        let (request, sent) = SnapshotRequest::new(peer, group, message, body, &self.config)?;
        // If the runtime has ended, the request is dropped at once, which calls the handler. So the lock must be free.
        let (hand_over, handed_over) = oneshot::channel();
        let mut context = None;
        let spawned = self.tasks.state().spawn(|shared| {
            context = Some(shared);
            async {
                if let Ok(sending) = handed_over.await {
                    Pin::from(sending).await;
                }
            }
        });
        match (spawned, context) {
            (Ok(_), Some(context)) => {
                let sending: Box<dyn Future<Output = ()> + Send> = Box::new(request.run(context));
                drop(hand_over.send(sending));
                Ok(sent)
            }
            (Err(TransportError::NotStarted), _) => Err(SendError::NoStream),
            _ => Err(SendError::Stopped),
        }
    }

    /// Returns how many bytes all snapshots together may send in a second, or `None` if there is no limit.
    #[must_use]
    pub fn snapshot_rate(&self) -> Option<u64> {
        self.pacer.rate()
    }

    /// Replaces the limit of [`SnapshotLimits::bytes_per_second`](crate::transport::SnapshotLimits::bytes_per_second). A limit
    /// below 64 KiB counts as 64 KiB.
    ///
    /// It also holds for the snapshots on their way, except for files that the kernel already copies to a socket.
    pub fn set_snapshot_rate(&self, bytes_per_second: Option<u64>) {
        self.pacer.set_rate(bytes_per_second.map(|rate| rate.max(SNAPSHOT_RATE_MIN)));
    }

    /// Waits until all messages that were queued before the call are written or lost.
    ///
    /// A message is written once the socket has accepted it. The peer may not have received it yet. A peer
    /// that accepts nothing delays this call by up to the [write timeout](crate::transport::Timeouts::write).
    /// With groups or another dialect of raftwire, it also waits while the peer's handler holds messages back. So give it a timeout.
    pub async fn flush(&self) {
        let mut peers = self.peers.receivers();
        let flushes: Vec<_> = peers.iter().flat_map(|peer| peer.flush()).collect();
        // Meanwhile, the messages of a pipeline may move to a stream. `moved` is lazy, so it sees them there.
        peers.retain(|peer| peer.pipeline_level().messages > 0);
        let moved = peers.iter().filter_map(|peer| peer.queue(StreamKind::Message).flush());
        for flush in flushes.into_iter().chain(moved) {
            // The queue drops the sender without using it. So the result is always an error.
            let _ = flush.await;
        }
    }

    /// Writes all queued messages, and ends all streams and tasks.
    ///
    /// From now on [`send`](Self::send) refuses messages, and calls to and from peers fail. Messages that cannot be written within the
    /// [stop timeout](crate::transport::Timeouts::stop) are lost. The handler receives an event for them before this
    /// returns. If several callers stop the transport, all of them wait until it has stopped.
    ///
    /// # Panics
    ///
    /// Panics outside of a tokio runtime with time enabled. With a [`Driver`](crate::transport::Driver), use
    /// `driver.handle().block_on(transport.stop())`.
    pub async fn stop(&self) {
        let _stopping = self.tasks.stopping.lock().await;
        let (mut tasks, answering) = self.close(Close::WhenWritten);
        // On a duplex connection, the reading task also writes the answers. It ends after it has written them.
        for (peer, reader) in answering {
            if !self.peers.find(peer).is_some_and(|peer| peer.answers.is_open()) {
                reader.abort();
            }
        }
        let ending = async { while tasks.join_next().await.is_some() {} };
        let _ = timeout(self.config.timeouts.stop, ending).await;
        tasks.shutdown().await;
    }

    /// Stops the transport without waiting, as a crash would. Use it in a `Drop`.
    ///
    /// The ports of [`serve`](Self::serve) and [`listen`](Self::listen) are free when this returns. Queued messages are lost.
    /// The connections close when the runtime runs next, and the handler may still get events until then.
    /// A later [`stop`](Self::stop) does not wait for that.
    pub fn abort(&self) {
        drop(self.close(Close::AtOnce));
    }

    /// Closes the ports and the queues. Returns the tasks, and the readers that may still have to write answers.
    fn close(&self, close: Close) -> (JoinSet<()>, Vec<(MemberId, AbortHandle)>) {
        let mut answering = Vec::new();
        let (tasks, phase) = {
            let mut state = self.tasks.state();
            for (peer, [msgapp, others @ ..]) in std::mem::take(&mut state.readers) {
                others.iter().for_each(AbortHandle::abort);
                match self.config.is_duplex {
                    true => answering.push((peer, msgapp)),
                    false => msgapp.abort(),
                }
            }
            std::mem::take(&mut state.services).iter().for_each(AbortHandle::abort);
            std::mem::take(&mut state.ports).iter().for_each(Port::close);
            let phase = std::mem::replace(&mut state.phase, Phase::Stopped);
            (std::mem::take(&mut state.tasks), phase)
        };
        if let Phase::Started { context, .. } = &phase {
            context.slots.clear();
            context.parted_snapshots.clear();
        }
        // Drop the context outside of the lock. This may drop the handler, which may hold this transport.
        drop(phase);
        self.handlers.close();
        for peer in self.peers.receivers() {
            peer.close(close);
        }
        (tasks, answering)
    }

    /// Returns whether a peer is reachable, and how much waits for it. It suits a readiness probe and back-pressure.
    ///
    /// This takes a few short locks, and does not use the network. If the member is not a peer, all fields are empty.
    #[must_use]
    pub fn status(&self, peer: MemberId) -> PeerStatus {
        self.peers.find(peer).map(|peer| peer.status()).unwrap_or_default()
    }

    /// Returns the number and the size of the messages that are queued for all peers.
    ///
    /// Use this for back-pressure: pause your writers while the result is above a limit.
    ///
    /// A message leaves the queue when it is written to the socket, whose buffer holds several MiB.
    /// Peers that are unreachable and read no stream do not count, so a dead one cannot hold up the writers.
    #[must_use]
    pub fn waiting(&self) -> QueueLevel {
        let levels = self.peers.all().into_iter().filter_map(|peer| {
            let (status, reads) = (peer.status(), peer.queue(StreamKind::MsgApp).is_open());
            let is_alive = status.is_reachable != Some(false) || (reads && !peer.is_cut());
            is_alive.then_some(status.waiting)
        });
        levels.fold(QueueLevel::default(), |sum, level| sum + level)
    }

    /// Returns the state of a peer's streams and queues, and its counters.
    #[must_use]
    pub fn peer(&self, peer: MemberId) -> Option<PeerStats> {
        self.peers.find(peer).map(|peer| peer.stats())
    }

    /// Returns the metrics of this transport. Register them with a Prometheus registry, once.
    #[cfg(feature = "prometheus")]
    #[must_use]
    pub fn metrics(&self) -> crate::transport::Metrics {
        crate::transport::Metrics::new(&self.config, self.peers.clone())
    }

    /// Returns statistics of the followers, while this member is the leader.
    #[cfg(feature = "serde")]
    #[must_use]
    pub fn leader_stats(&self) -> crate::transport::LeaderStats {
        use crate::transport::MessageClass;
        let peers = self.peers.all();
        let follower = |peer: &Arc<crate::transport::peer::Peer>| {
            let drops = peer.drops.iter().filter(|(class, ..)| *class == MessageClass::Append);
            (peer.stats(), peer.probes.latency(), drops.map(|(.., count)| count).sum())
        };
        crate::transport::LeaderStats::new(self.config.id, peers.iter().map(follower))
    }

    /// Returns statistics of this member.
    #[cfg(feature = "serde")]
    #[must_use]
    pub fn self_stats(
        &self,
        state: &crate::transport::MemberState<'_>,
    ) -> crate::transport::SelfStats {
        crate::transport::SelfStats::new(self.config.id, state, &self.stats())
    }

    /// Returns the same as [`peer`](Self::peer) for all peers.
    #[must_use]
    pub fn stats(&self) -> Vec<PeerStats> {
        self.peers.all().iter().map(|peer| peer.stats()).collect()
    }
}
