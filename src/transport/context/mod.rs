//! The state and the limits that all tasks of a running transport share.
//!
//! The state of each peer is in `peer/mod.rs`, and the handles of the tasks are in `tasks`.

#[cfg(feature = "tls-no-provider")]
mod cpu_share;
pub(crate) mod pacer;
pub(crate) mod parted_snapshots;
#[cfg_attr(not(test), deny(clippy::indexing_slicing))]
pub(crate) mod remotes;
pub(crate) mod slots;

use crate::buf::Pool;
use crate::error::Fault;
use crate::transport::calls::{CallHandlers, Room};
use crate::transport::net::proxy::Dialer;
use crate::transport::peer::Peer;
use crate::transport::peer::contact::Reporter;
use crate::transport::peer::peers::Peers;
use crate::transport::protocol::identity::Identity;
use crate::transport::report::drops::DropReason;
use crate::transport::report::event::{LogDetails, Loudness};
use crate::transport::report::stats::StreamCounters;
use crate::transport::send::SendQueue;
use crate::transport::{ConnectionError, Event, MessageHandler, PeerUrl, TcpDial, TransportConfig};
use pacer::Pacer;
use parted_snapshots::PartedSnapshots;
use slots::ConnectionSlots;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::Semaphore;
use tokio::time::Instant;

type Start<T> = Box<dyn Fn(T) + Send + Sync>;

/// Starts tasks of the transport, unless it has stopped.
pub(crate) struct Spawner {
    pub(crate) task: Start<Pin<Box<dyn Future<Output = ()> + Send>>>,
    /// Starts the writers of a remote.
    pub(crate) writers: Start<Arc<Peer>>,
}

/// The context that all tasks of a running transport share.
pub(crate) struct TaskContext<M> {
    pub(crate) config: Arc<TransportConfig>,
    pub(crate) identity: Identity,
    pub(crate) dialer: Dialer,
    pub(crate) slots: Arc<ConnectionSlots>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) handler: Arc<dyn MessageHandler<M>>,
    pub(crate) call_handlers: Arc<CallHandlers>,
    /// The memory for calls from members that are not peers.
    pub(crate) unknown_callers: Room,
    /// The memory for messages from unknown addresses.
    ///
    /// Anyone can announce a large message and send most of it. This must not stop the streams of peers.
    pub(crate) unknown_pool: Pool,
    /// Limits the bytes of long messages in chunked bodies: from unknown addresses, and from those of peers.
    pub(crate) chunked_room: [Semaphore; 2],
    /// Limits how many snapshots are received at once: from unknown addresses, and from those of peers.
    pub(crate) snapshot_permits: [Arc<Semaphore>; 2],
    pub(crate) parted_snapshots: PartedSnapshots,
    /// Limits the rate of the snapshots that are sent.
    pub(crate) pacer: Arc<Pacer>,
    /// How many snapshots this member has begun to send.
    pub(crate) snapshots_begun: AtomicU64,
    pub(crate) spawner: Spawner,
    /// The time for TLS handshakes with unknown addresses.
    #[cfg(feature = "tls-no-provider")]
    pub(crate) strangers_share: cpu_share::CpuShare,
    #[cfg(feature = "tracing")]
    log: crate::transport::report::log::EventLog,
}

/// Returns the pool for messages from unknown addresses, which has an eighth of the budget.
fn unknown_pool(pool: &Pool) -> Pool {
    let mut config = *pool.config();
    config.budget_bytes = (config.budget_bytes / 8).max(config.block_bytes);
    config.free_bytes_max /= 8;
    Pool::new(config)
}

/// Returns how many bytes the long messages in chunked bodies may have together, before they reach `pool`.
pub(crate) fn chunked_bytes_max(pool: &Pool) -> usize {
    (pool.config().budget_bytes / 2).min(Semaphore::MAX_PERMITS)
}

impl<M: 'static> TaskContext<M> {
    pub(crate) fn new(
        config: Arc<TransportConfig>,
        peers: Arc<Peers>,
        pacer: Arc<Pacer>,
        handler: Arc<dyn MessageHandler<M>>,
        call_handlers: Arc<CallHandlers>,
        spawner: Spawner,
    ) -> Self {
        let dial = config.dial.clone().unwrap_or_else(|| {
            let dial = TcpDial::new(config.socket, config.timeouts.connect);
            #[cfg(feature = "tls-no-provider")]
            let dial = dial.with_tls(config.tls.clone());
            Arc::new(dial)
        });
        let dialer = Dialer::new(dial, config.timeouts.connect);
        #[cfg(feature = "tls-no-provider")]
        let dialer = dialer.with_tls(config.tls.clone());
        let unknown_pool = unknown_pool(&config.pool);
        Self {
            identity: Identity::of(&config),
            dialer,
            chunked_room: [&unknown_pool, &config.pool]
                .map(|pool| Semaphore::new(chunked_bytes_max(pool))),
            call_handlers,
            unknown_callers: Room::new(config.call_bytes_max),
            unknown_pool,
            slots: Arc::new(ConnectionSlots::new(config.connections_max)),
            snapshot_permits: [(); 2]
                .map(|()| Arc::new(Semaphore::new(config.snapshot_limits.receiving_max))),
            parted_snapshots: PartedSnapshots::default(),
            pacer,
            snapshots_begun: AtomicU64::new(0),
            spawner,
            #[cfg(feature = "tracing")]
            log: crate::transport::report::log::EventLog::new(config.names.clone()),
            config,
            peers,
            handler,
            #[cfg(feature = "tls-no-provider")]
            strangers_share: cpu_share::CpuShare::new(),
        }
    }

    /// Returns the memory for the messages of a connection.
    pub(crate) fn pool_for(&self, is_peer: bool) -> Pool {
        if is_peer { self.config.pool.clone() } else { self.unknown_pool.clone() }
    }

    /// Returns the memory for the answers on a duplex connection.
    ///
    /// A peer behind NAT has an unknown address, and strangers must not stop its answers. So such a connection gets
    /// a few blocks of its own. Each peer has only one of these connections.
    pub(crate) fn pool_for_answers(&self, is_peer: bool) -> Pool {
        const BLOCKS: usize = 4;
        if is_peer {
            return self.config.pool.clone();
        }
        let mut config = *self.config.pool.config();
        config.budget_bytes = config.budget_bytes.min(config.block_bytes.saturating_mul(BLOCKS));
        Pool::new(config)
    }

    /// Logs an event and reports it to the handler. A panic there does not end the calling task.
    pub(crate) fn emit(&self, event: &Event<'_>) {
        self.emit_with(event, LogDetails::default());
    }

    /// Passes an event to the handler, and logs it together with `details`, such as the dialed address.
    #[inline]
    pub(crate) fn emit_with(&self, event: &Event<'_>, details: LogDetails<'_>) {
        self.log(event, Loudness::Warning, details);
        self.tell(event);
    }

    /// Passes an event to the handler, and does not log it.
    pub(crate) fn tell(&self, event: &Event<'_>) {
        let _ = catch_unwind(AssertUnwindSafe(|| self.handler.event(event)));
    }

    /// Emits the event of a failure, unless the same task has already done so in this outage.
    pub(crate) fn report(
        &self,
        peer: &Peer,
        reporter: Reporter,
        url: Option<&PeerUrl>,
        error: &ConnectionError,
        event: &Event<'_>,
    ) {
        let difference = peer.difference(error, &self.config);
        let mut contact = peer.contact();
        let report = contact.report(reporter, url, error, Instant::now());
        if let Reporter::Stream(_) = reporter {
            contact.failed(url, error, difference.as_deref());
        }
        drop(contact);
        // A failure is expected while the peer starts. If it lasts longer, it still gets a warning.
        if report.is_new || report.loudness == Loudness::Warning {
            let (address, difference) = (url.map(|it| it as _), difference.as_deref());
            self.log(event, report.loudness, LogDetails { address, difference, sender: None });
        }
        if report.is_new {
            self.tell(event);
        }
    }

    /// With an adapter, warns once if calls to a member fail because of a setting, such as a wrong secret.
    ///
    /// Usually a failed stream logs that cause. But a member that is still joining has no streams.
    pub(crate) fn report_refused_calls(&self, peer: &Peer, url: &PeerUrl, error: &ConnectionError) {
        let is_wanted = self.config.names.are_own() && error.fault() == Some(Fault::Settings);
        let report = || peer.contact().report(Reporter::Calls, Some(url), error, Instant::now());
        if is_wanted && report().loudness == Loudness::Warning {
            #[cfg(feature = "tracing")]
            tracing::warn!(
                peer = %self.config.names.of(peer.id),
                address = %url,
                %error,
                difference = peer.difference(error, &self.config),
                "cannot make calls"
            );
        }
    }

    #[inline]
    #[cfg_attr(not(feature = "tracing"), expect(unused_variables, reason = "there is no log"))]
    fn log(&self, event: &Event<'_>, loudness: Loudness, details: LogDetails<'_>) {
        #[cfg(feature = "tracing")]
        if !event.is_traffic() {
            self.log.log(event, loudness, details);
        }
    }

    /// Reports the messages that were queued and not sent. Returns how many there are.
    pub(crate) fn report_lost(
        &self,
        peer: &Peer,
        queue: &SendQueue,
        counters: &StreamCounters,
    ) -> usize {
        let lost = queue.take_lost();
        counters.lost_messages(lost.counts.total());
        let Peer { id: peer, drops, .. } = peer;
        let peer = *peer;
        for (class, messages) in lost.counts.iter() {
            drops.add(class, DropReason::Lost, messages as u64);
            self.emit(&Event::Lost { peer, class, messages, groups: &lost.groups(class) });
        }
        lost.counts.total()
    }
}
