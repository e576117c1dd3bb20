//! A node with its thread, its transport and its timer.
//!
//! ```text
//!   any thread: Node ──requests──▶ Mailbox ◀──messages── stream readers
//!                                     │ one wake-up
//!                      the member's thread: NodeLoop, which owns the NodeCore
//!                                     │
//!                           stream writers, answers to clients
//! ```
//!
//! One thread runs the streams, raft, the fsyncs of the log, and the state machine. Everything that
//! arrives during an fsync is handled in the next turn, with one fsync. So writes are grouped, and
//! a commit wakes no other thread. A leader hands its messages to the sockets before the fsync.
//! Snapshots, slow requests and large batches of requests run on other threads.

mod apply_thread;
mod late_timer;
mod mailbox;
mod mailbox_feeder;
mod panic;
mod run;
mod snapshot_rate;
#[cfg(test)]
mod tests;
mod ticks;
mod waiters;

use crate::config::{NodeConfig, StartOptions};
use crate::membership::MemberChange;
use crate::metrics::Metrics;
use crate::node_core::{Confirmation, NodeCore, NodeError, ProposeError, ReadError, Status};
use crate::state_machine::StateMachine;
use crate::trace::Trace;
use bytes::BytesMut;
pub use mailbox::ProposeOptions;
use mailbox::{ClientRequest, Mailbox};
use mailbox_feeder::MailboxFeeder;
use prometheus::Registry;
use raftwire::MemberId;
use raftwire::raftpb::Message;
use raftwire::transport::{Driver, Listener, Transport, TransportConfig, TransportError};
use raftwire_raft::Progress;
use raftwire_storage::disk::Disk;
use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::{Instrument, debug_span};

/// The longest wait before the member dials a peer again.
///
/// A peer that has lost its data hears of its cluster only by these calls, and listens only for a moment.
const REDIAL_WAIT_MAX: Duration = Duration::from_millis(200);

/// A running member. All clones refer to the same member.
///
/// The member ends with [`stop`](Self::stop), or when the last clone is dropped.
#[derive(Debug)]
pub struct Node<S: StateMachine> {
    running: Arc<RunningNode<S>>,
}

impl<S: StateMachine> Clone for Node<S> {
    fn clone(&self) -> Self {
        Self { running: self.running.clone() }
    }
}

#[derive(Debug)]
struct RunningNode<S: StateMachine> {
    mailbox: Arc<Mailbox<S>>,
    transport: Transport<Message>,
    driver: Driver,
    config: NodeConfig,
    metrics: Metrics,
}

impl<S: StateMachine> Drop for RunningNode<S> {
    fn drop(&mut self) {
        self.mailbox.request(ClientRequest::Stop);
    }
}

impl<S: StateMachine> Node<S> {
    /// Starts a member that accepts its peers at `listener`.
    ///
    /// `open_machine` opens the state machine with the files in a directory.
    /// The member continues with the data in its directory, if there is any.
    ///
    /// # Errors
    ///
    /// See [`NodeError`].
    pub fn start(
        config: NodeConfig,
        open_machine: impl FnOnce(&Path) -> io::Result<S>,
        listener: TcpListener,
        disk: Arc<dyn Disk>,
    ) -> Result<Self, NodeError> {
        if config.urls().iter().any(|url| url.is_tls() != config.tls.is_some()) {
            let text =
                "this member's URLs must begin with https if it uses TLS, and otherwise with http";
            return Err(NodeError::Config(text));
        }
        let node = Self::start_with(config, &StartOptions::default(), open_machine, disk, |_| {})?;
        node.running.transport.serve(listener).map_err(NodeError::Transport)?;
        Ok(node)
    }

    /// Starts a member that accepts no peers until [`listen`](Self::listen) is called.
    ///
    /// `adjust` may change the settings of the transport, such as its timeouts.
    ///
    /// # Errors
    ///
    /// See [`NodeError`].
    #[expect(clippy::disallowed_methods, reason = "request ids begin with the current time")]
    pub fn start_with(
        config: NodeConfig,
        options: &StartOptions,
        open_machine: impl FnOnce(&Path) -> io::Result<S>,
        disk: Arc<dyn Disk>,
        adjust: impl FnOnce(&mut TransportConfig),
    ) -> Result<Self, NodeError> {
        // The span shows the member's id in log lines. It is off at the default log level.
        let span = debug_span!("member", id = %config.id);
        let entered = span.enter();
        let unix = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let unix_ms = u64::try_from(unix.as_millis()).unwrap_or_default();
        let core = NodeCore::open(config.clone(), options, open_machine, &disk, unix_ms)?;
        let mailbox = Arc::new(Mailbox::new(&core));
        let driver = Driver::start_named("member", "database").map_err(NodeError::Thread)?;
        let (removed, metrics) = (core.members().removed(), core.metrics.clone());
        let transport = start_transport(&config, &mailbox, removed, driver.handle(), adjust)
            .map_err(NodeError::Transport)?;
        drop(entered);
        let run = run::run(core, mailbox.clone(), transport.clone(), config.clone());
        driver.handle().spawn(run.instrument(span));
        Ok(Self { running: Arc::new(RunningNode { mailbox, transport, driver, config, metrics }) })
    }

    fn mailbox(&self) -> &Mailbox<S> {
        &self.running.mailbox
    }

    /// Proposes a request and waits until this member has applied it.
    ///
    /// `encode` writes the request with the given id, by which [`StateMachine::apply`] answers it.
    /// `bytes` is the size of the request without the id, and is compared with
    /// [`request_bytes_max`](NodeConfig::request_bytes_max).
    ///
    /// If the caller drops the future, a request that still waits in this member is never sent.
    ///
    /// # Errors
    ///
    /// See [`ProposeError`], which also says whether the request may still take effect.
    pub async fn propose(
        &self,
        bytes: usize,
        encode: impl FnOnce(u64, &mut BytesMut),
    ) -> Result<S::Outcome, ProposeError> {
        self.propose_with(ProposeOptions::default(), bytes, encode).await
    }

    /// Proposes a request as [`propose`](Self::propose) does, with options.
    ///
    /// # Errors
    ///
    /// See [`ProposeError`].
    pub async fn propose_with(
        &self,
        options: ProposeOptions,
        bytes: usize,
        encode: impl FnOnce(u64, &mut BytesMut),
    ) -> Result<S::Outcome, ProposeError> {
        let limit = self.config().request_bytes_max;
        if bytes > limit {
            return Err(ProposeError::TooLarge { bytes, limit });
        }
        self.mailbox().propose(options, encode).await.unwrap_or(Err(ProposeError::Stopped))
    }

    /// Proposes short requests, in one turn if the log has room.
    ///
    /// Returns the result of the last request. Earlier requests may have failed even if the last one succeeds.
    /// The group counts as one open proposal, so the caller must limit the number of open requests.
    pub fn propose_group(
        &self,
        options: ProposeOptions,
        group: impl ExactSizeIterator<Item = impl FnOnce(u64, &mut BytesMut)>,
    ) -> oneshot::Receiver<Result<S::Outcome, ProposeError>> {
        self.mailbox().propose_group(options, group)
    }

    /// Waits for the next failure of the connection to the leader. Forwarded requests may be lost with it.
    pub fn broken_link(&self) -> impl Future<Output = ()> {
        self.mailbox().broken_link.notified()
    }

    /// Waits until the state machine has all writes that any member acknowledged before the call.
    ///
    /// # Errors
    ///
    /// See [`ReadError`].
    pub async fn read(&self) -> Result<(), ReadError> {
        let answer = self.mailbox().ask(|answer| ClientRequest::Read { answer });
        answer.await.unwrap_or(Err(ReadError::Stopped))
    }

    /// Waits until the state machine has all entries that this member knows to be committed.
    /// That includes early commits. The call asks no other member.
    ///
    /// # Errors
    ///
    /// See [`ReadError`].
    pub async fn read_locally(&self) -> Result<(), ReadError> {
        // The member's thread may be in a long sync.
        if !self.mailbox().has_backlog.load(Ordering::Acquire) {
            return Ok(());
        }
        let answer = self.mailbox().ask(|answer| ClientRequest::ReadLocally { answer });
        answer.await.unwrap_or(Err(ReadError::Stopped))
    }

    /// Returns whether this leader of `term` has heard a quorum within the shortest election timeout of any voter.
    #[must_use]
    pub fn is_trusted(&self, term: u64) -> bool {
        let last = *self.mailbox().confirmation.borrow();
        last.is_some_and(|it| it.term == term && Instant::now() < it.trusted_until)
    }

    /// Waits until the leader [is trusted](Self::is_trusted), or a quorum has answered heartbeats from after this call.
    ///
    /// Waits forever if the term ends first.
    pub async fn until_trusted(&self, term: u64) {
        let begin = Instant::now();
        let holds = |it: Confirmation<Instant>| {
            it.term == term && (begin < it.sent || Instant::now() < it.trusted_until)
        };
        // The sender lives as long as this node, so there is no error.
        let _ = self.mailbox().confirmation.subscribe().wait_for(|it| it.is_some_and(holds)).await;
    }

    /// Changes the members of the cluster, and waits until this member has applied the change.
    ///
    /// # Errors
    ///
    /// See [`ProposeError`].
    pub async fn change(&self, change: MemberChange) -> Result<(), ProposeError> {
        let answer = self.mailbox().ask(|answer| ClientRequest::Change { change, answer });
        answer.await.unwrap_or(Err(ProposeError::Stopped))
    }

    /// Starts an election, without waiting for its result.
    pub fn campaign(&self) {
        self.mailbox().request(ClientRequest::Campaign);
    }

    /// Writes a snapshot to disk soon, without waiting for it. It covers at least the entries that
    /// the state machine has applied now.
    pub fn snapshot_now(&self) {
        self.mailbox().request(ClientRequest::Snapshot);
    }

    /// Asks the leader to hand over to `to`, without waiting for the result.
    pub fn transfer_leader(&self, to: MemberId) {
        self.mailbox().request(ClientRequest::TransferLeader { to });
    }

    /// If this member leads, begins a handover to the member that `choose` returns. `choose` must not block.
    pub async fn hand_over(
        &self,
        choose: impl FnOnce(&[Progress]) -> Option<MemberId> + Send + 'static,
    ) -> Option<MemberId> {
        let choose = Box::new(choose);
        self.mailbox().ask(|answer| ClientRequest::HandOver { choose, answer }).await.ok()?
    }

    /// Returns whether the member knows a leader, or is in the first election timeout of a new term.
    ///
    /// A new term counts only with pre-vote, because then a leader or a quorum has begun it.
    #[must_use]
    pub fn expects_leader(&self) -> bool {
        let is_electing = || self.ticks() < self.mailbox().election_end.load(Ordering::Relaxed);
        self.with_status(|status| status.leader.is_some() || is_electing())
    }

    /// Returns the settings that the member started with.
    #[must_use]
    pub fn config(&self) -> &NodeConfig {
        &self.running.config
    }

    /// Returns the state machine.
    ///
    /// The state may be old. Wait for [`read`](Self::read) first to see all writes that other
    /// members acknowledged.
    #[must_use]
    pub fn machine(&self) -> &S {
        &self.mailbox().machine
    }

    /// Returns the status of the member, which is updated after each turn.
    ///
    /// Directly after [`read`](Self::read) it may not include the newest entries yet.
    #[must_use]
    pub fn status(&self) -> Status {
        self.mailbox().status.borrow().clone()
    }

    /// Reads the [`status`](Self::status) without copying it. The closure holds a lock, and must not block.
    pub fn with_status<T>(&self, read: impl FnOnce(&Status) -> T) -> T {
        read(&self.mailbox().status.borrow())
    }

    /// Waits until the [`status`](Self::status) satisfies a condition on the term, the leader, the role, the
    /// voters or the index of the snapshot. Other changes are not noticed.
    ///
    /// This does not return if the member ends first. See [`ended`](Self::ended).
    pub async fn wait_for(&self, condition: impl FnMut(&Status) -> bool) {
        let mut status = self.mailbox().status.subscribe();
        // The sender lives as long as this node, so there is no error.
        let _ = status.wait_for(condition).await;
    }

    /// Returns the runtime of the member's thread.
    ///
    /// Tasks on this runtime reach the member without waking another thread. They must not block.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        self.running.driver.handle()
    }

    /// Returns the number of fsyncs of the log since the start.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.mailbox().syncs.load(Ordering::Relaxed)
    }

    /// Returns the number of ticks since the start.
    #[must_use]
    pub fn ticks(&self) -> u64 {
        self.mailbox().ticks.load(Ordering::Relaxed)
    }

    /// Returns the time since the last tick.
    ///
    /// There are no ticks while the disk hangs, and the [`status`](Self::status) is not updated either.
    #[must_use]
    pub fn since_tick(&self) -> Duration {
        self.mailbox().last_tick().elapsed()
    }

    /// Returns the number of open streams. With all streams open there are four for each peer.
    #[must_use]
    pub fn open_streams(&self) -> usize {
        self.mailbox().open_streams.load(Ordering::Relaxed)
    }

    /// Accepts peers at a listener, which should belong to the runtime of [`handle`](Self::handle).
    ///
    /// # Errors
    ///
    /// TLS is needed and the settings have none, or the transport has stopped.
    pub fn listen(&self, listener: Listener, needs_tls: bool) -> Result<(), NodeError> {
        self.running.transport.listen(listener, needs_tls).map_err(NodeError::Transport)
    }

    /// Returns for how long this member has been connected to `peer`, if it is.
    #[must_use]
    pub fn connected_for(&self, peer: MemberId) -> Option<Duration> {
        Some(self.running.transport.peer(peer)?.active_since?.elapsed())
    }

    /// Returns the transport, for its statistics.
    #[must_use]
    pub fn transport(&self) -> &Transport<Message> {
        &self.running.transport
    }

    /// Registers the metrics of the member and of its transport.
    ///
    /// # Errors
    ///
    /// The registry has metrics with the same names.
    pub fn register_metrics(&self, registry: &Registry) -> prometheus::Result<()> {
        registry.register(Box::new(self.running.transport.metrics()))?;
        self.running.metrics.collectors().into_iter().try_for_each(|it| registry.register(it))
    }

    /// Records the times of every entry whose index is a multiple of `every`. 0 turns this off,
    /// which is the default.
    pub fn sample(&self, every: u64) {
        self.mailbox().recorder.sample(every);
    }

    /// Records that the client of the entry at `index` has its answer, if that entry is sampled.
    pub fn answered(&self, index: u64) {
        self.mailbox().recorder.answered(index);
    }

    /// Takes the times that were recorded since the last call.
    #[must_use]
    pub fn take_trace(&self) -> Trace {
        self.mailbox().recorder.take()
    }

    /// Stops the member: closes its streams, finishes a slow request, and writes its log.
    pub async fn stop(&self) {
        self.mailbox().request(ClientRequest::Stop);
        self.ended().await;
    }

    /// Waits until the member has ended. Returns the error if it ended by itself.
    pub async fn ended(&self) -> Option<Arc<NodeError>> {
        self.mailbox().ended().await
    }
}

fn start_transport<S: StateMachine>(
    config: &NodeConfig,
    mailbox: &Arc<Mailbox<S>>,
    removed: impl Iterator<Item = MemberId>,
    runtime: &Handle,
    adjust: impl FnOnce(&mut TransportConfig),
) -> Result<Transport<Message>, TransportError> {
    let mut settings = TransportConfig::new(config.id, config.cluster);
    settings.codec.dialect = config.dialect;
    settings.pool = config.pool.clone();
    settings.http_handler.clone_from(&config.http_handler);
    settings.tls.clone_from(&config.tls);
    settings.trusts_network = config.trusts_network;
    settings.urls = config.urls().to_vec();
    settings.redial.wait_max = REDIAL_WAIT_MAX;
    // All messages take the stream, as in etcd. As requests, only one read would pass in each round trip.
    settings.large_bytes = usize::MAX;
    adjust(&mut settings);
    let transport = Transport::new(settings)?;
    removed.for_each(|member| transport.remove_peer(member));
    transport.start(Arc::new(MailboxFeeder::new(mailbox.clone())), runtime)?;
    Ok(transport)
}
