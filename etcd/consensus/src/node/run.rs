//! The loop of a member: it empties the mailbox, makes turns, and answers clients.

use super::apply_thread::{ApplyThread, BATCH_ENTRIES_MIN};
use super::late_timer::LateTimer;
use super::mailbox::{ClientRequest, Input, Mailbox, QueuedRequest, Queues};
use super::panic::catch_panic;
use super::snapshot_rate::SnapshotRate;
use super::ticks::Ticks;
use super::waiters::SharedWaiters;
use crate::config::NodeConfig;
use crate::milestone::Milestone;
use crate::node_core::{
    Confirmation, Job, NodeCore, NodeError, PeerChange, ProposeError, Status, Updates,
};
use crate::state_machine::StateMachine;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{SendError, SnapshotBody, Transport};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};
use tracing::{Span, debug, error, warn};

/// Runs the member until it is stopped or fails.
pub(super) async fn run<S: StateMachine>(
    mut core: NodeCore<S>,
    mailbox: Arc<Mailbox<S>>,
    transport: Transport<Message>,
    config: NodeConfig,
) {
    let waiters = SharedWaiters::new(config.request_ticks(), config.clients.as_ref());
    // Clients without a runtime of their own may be tasks of this thread. If another thread woke them, tokio would run
    // only a few of them in each turn. So this thread applies their batches, as it does if no thread can be started.
    let start = |_| ApplyThread::start(mailbox.clone(), waiters.clone()).ok();
    let apply_thread = config.clients.as_ref().and_then(start);
    if apply_thread.is_some() {
        core.apply_batches_from(BATCH_ENTRIES_MIN);
    }
    let mut node = NodeLoop {
        core,
        waiters,
        apply_thread,
        transport: transport.clone(),
        snapshot_rate: transport.snapshot_rate().map(SnapshotRate::new),
        ticks: Ticks::new(config.tick, config.election_ticks),
        late_timer: LateTimer::new(),
        config,
        mailbox: mailbox.clone(),
        queues: Queues::default(),
        is_stopping: false,
        voters_changed: true,
        published_ends: (0, 0),
        published_confirmation: None,
        last_sync: Duration::ZERO,
        removed_ticks: 0,
        jobs: JoinSet::new(),
    };
    let panicked = Some(NodeError::Panicked("the member panicked".to_owned()));
    let mut end = EndGuard { mailbox: &mailbox, error: panicked };
    let ended = node.run().await;
    match &ended {
        Ok(()) => {}
        Err(removed @ NodeError::Removed(_)) => warn!("the member stops: {removed}"),
        Err(error) => error!("the member stops after an error: {error}"),
    }
    // Answer the clients first, because closing the streams takes a while.
    let NodeLoop { core, waiters, apply_thread, mut jobs, .. } = node;
    waiters.lock().stop();
    jobs.spawn_blocking(|| apply_thread.map_or((), ApplyThread::join));
    transport.stop().await;
    // Jobs may still write to the data directory.
    jobs.join_all().await;
    let ended = match ended {
        // The next start then has fewer entries to apply.
        Ok(()) => {
            let committed = core.machine().commit().map_err(NodeError::State);
            core.close().and(committed)
        }
        // The disk of the log may be lost for good. The operator then has only the state's files, so bring them up to date.
        Err(error @ NodeError::Wal(_)) => {
            let _ = core.machine().commit();
            Err(error)
        }
        // Keep the first error.
        Err(error) => Err(error),
    };
    end.error = ended.err();
}

/// Publishes the end of the member when the guard is dropped. This also works after a panic.
struct EndGuard<'a, S: StateMachine> {
    mailbox: &'a Mailbox<S>,
    error: Option<NodeError>,
}

impl<S: StateMachine> Drop for EndGuard<'_, S> {
    fn drop(&mut self) {
        self.mailbox.end(self.error.take());
    }
}

struct NodeLoop<S: StateMachine> {
    core: NodeCore<S>,
    waiters: SharedWaiters<S::Outcome>,
    apply_thread: Option<ApplyThread<S>>,
    transport: Transport<Message>,
    /// `None` if snapshots have no limit.
    snapshot_rate: Option<SnapshotRate>,
    ticks: Ticks,
    late_timer: LateTimer,
    config: NodeConfig,
    mailbox: Arc<Mailbox<S>>,
    queues: Queues<S>,
    is_stopping: bool,
    voters_changed: bool,
    /// The commit index and the log's last index, as the loop has last published them.
    published_ends: (u64, u64),
    published_confirmation: Option<Confirmation<Duration>>,
    /// The time from the start of the last sync of the log to the end of that turn.
    last_sync: Duration,
    /// The ticks since the cluster removed this member.
    removed_ticks: u32,
    jobs: JoinSet<()>,
}

/// How long a removed member keeps running, so that its peers learn of the removal. etcd
/// waits for a second.
const REMOVED_TIME: Duration = Duration::from_millis(500);

/// After a stall of this length, the peers may have closed their streams. They wait 5 s for a link heartbeat.
const LONG_STALL: Duration = Duration::from_secs(3);
/// How long raft's thread pauses after a [`LONG_STALL`].
///
/// The transport needs this time to notice closed streams. A proposal sent on a closed stream would be lost.
const RECONNECT_TIME: Duration = Duration::from_millis(50);

/// If a sync takes this long, the thread of a slow request also applies the requests after it.
///
/// The member's thread cannot start a job during a sync. Without this rule, only one slow request would be applied per sync.
const SLOW_SYNC: Duration = Duration::from_millis(1);

/// The size limit of a message with forwarded requests. A larger request is sent alone.
///
/// The leader must receive a whole message before it can replicate the requests in it.
/// On a slow link, one large message would therefore delay all later writes.
const FORWARDED_BYTES_MAX: usize = 256 << 10;

impl<S: StateMachine> NodeLoop<S> {
    async fn run(&mut self) -> Result<(), NodeError> {
        self.handle_updates();
        self.core.set_time(self.late_timer.now());
        // The first turns apply the log, and with it the changes of members.
        self.make_turns().await?;
        self.core.campaign_if_alone();
        loop {
            self.make_turns().await?;
            if self.is_stopping {
                return Ok(());
            }
            let mailbox = self.mailbox.clone();
            tokio::select! {
                biased;
                () = self.ticks.wait() => {}
                () = mailbox.woken() => {}
                () = self.late_timer.wait(self.core.next_late_write()) => {}
            }
        }
    }

    /// Makes turns until there is no work left, or the member must stop.
    async fn make_turns(&mut self) -> Result<(), NodeError> {
        loop {
            for _ in 0..self.ticks.take() {
                let since_tick = self.mailbox.last_tick().elapsed();
                let has_stalled = since_tick.saturating_sub(self.config.tick) > LONG_STALL;
                // A single voter commits without connections, so it does not wait for its peers to reconnect.
                if has_stalled && !self.core.is_only_voter() {
                    tokio::time::sleep(RECONNECT_TIME).await;
                }
                self.tick()?;
            }
            self.take_queues()?;
            self.publish_log_ends();
            self.publish_confirmation();
            self.core.set_time(self.late_timer.now());
            self.start_jobs();
            if self.is_stopping {
                return Ok(());
            }
            if self.core.has_work() {
                let begin = Instant::now();
                self.make_turn().await?;
                // Clients that got an answer can make their next request now. Then the next append
                // carries both the new entries and the commit index.
                yield_after_turn(begin.elapsed()).await;
            } else if self.mailbox.is_empty(self.room()) {
                self.send_commit_notices();
                return Ok(());
            }
        }
    }

    /// Gives the member everything that arrived since the last turn.
    fn take_queues(&mut self) -> Result<(), NodeError> {
        let mut queues = std::mem::take(&mut self.queues);
        self.mailbox.swap(&mut queues, self.room());
        for input in queues.inputs.drain(..) {
            self.take_input(input)?;
        }
        let term = self.core.term();
        if queues.proposals.iter().any(|it| it.is_outdated(term)) {
            // The clients of these proposals look for the new term in the status.
            self.publish_status();
            queues.drop_outdated(term);
        }
        while !queues.proposals.is_empty() {
            self.propose(&mut queues.proposals);
        }
        for request in queues.requests.drain(..) {
            self.take_request(request);
        }
        self.queues = queues;
        Ok(())
    }

    /// Returns how many proposals the member can take.
    fn room(&self) -> usize {
        self.waiters.lock().room()
    }

    /// Proposes waiting requests in one message.
    ///
    /// A leader proposes all waiting requests. A follower proposes up to [`FORWARDED_BYTES_MAX`].
    fn propose(&mut self, proposals: &mut Vec<QueuedRequest<S::Outcome>>) {
        let (core, mut bytes) = (&mut self.core, 0);
        let fits = |proposal: &&QueuedRequest<S::Outcome>| {
            bytes += proposal.data.len();
            bytes <= FORWARDED_BYTES_MAX
        };
        let count = match core.led_term() {
            Some(_) => proposals.len(),
            None => proposals.iter().take_while(fits).count().max(1),
        };
        let taken = &mut proposals[..count];
        core.record_proposals(taken.iter().map(|proposal| proposal.proposed_ns));
        let requests = taken.iter_mut().map(|proposal| std::mem::take(&mut proposal.data));
        let proposed = core.propose(requests);
        let mut waiters = self.waiters.lock();
        let now = waiters.now(self.core.ticket());
        for QueuedRequest { request, answer, .. } in proposals.drain(..count) {
            match (proposed, answer) {
                (Ok(()), Some(answer)) => waiters.proposals.add(request, now, answer),
                (Ok(()), None) => {}
                (Err(error), answer) => {
                    self.core.metrics.failed_proposals.inc();
                    let _ = answer.map(|it| it.send(Err(error)));
                }
            }
        }
    }

    /// Makes one turn. See [`NodeCore`].
    async fn make_turn(&mut self) -> Result<(), NodeError> {
        let (transport, mailbox) = (self.transport.clone(), self.mailbox.clone());
        let mut snapshots = Vec::new();
        let send = &mut |message: &Message| match message.message_type == MessageType::SNAP {
            true => snapshots.push(message.clone()),
            false => send(&transport, &mailbox, message),
        };
        catch_panic(|| {
            self.core.begin_turn(send);
            self.core.apply_requests()
        })??;
        self.publish_log_ends();
        self.handle_updates();
        // Let the stream writers run before the fsync blocks this thread.
        yield_once().await;
        if self.last_sync > self.config.tick {
            self.hear_quorum().await?;
        }
        let begin = Instant::now();
        catch_panic(|| {
            self.core.persist(send)?;
            self.publish_log_ends();
            self.core.end_turn()
        })??;
        self.last_sync = begin.elapsed();
        snapshots.into_iter().for_each(|snapshot| self.send_snapshot(snapshot));
        self.handle_updates();
        self.mailbox.syncs.store(self.core.syncs(), Ordering::Relaxed);
        self.publish_status();
        Ok(())
    }

    /// Lets a leader read the answers to its heartbeats before a slow sync, if its right to renew leases would expire during that sync.
    ///
    /// The leader renews leases only while it trusts its quorum, and it cannot read answers during a sync.
    /// It waits for at most one tick. All other inputs stay queued, so that no entry is committed before the leader
    /// has begun to write it.
    async fn hear_quorum(&mut self) -> Result<(), NodeError> {
        let (begin, tick, now) = (Instant::now(), self.config.tick, self.late_timer.now());
        while let Some(Confirmation { term, sent, trusted_until }) = self.published_confirmation
            && sent + tick < now
            && trusted_until < now + self.last_sync
            && begin.elapsed() < tick
        {
            let answers = self.mailbox.take_heartbeat_answers(term);
            if answers.is_empty() {
                let _ = timeout(tick.saturating_sub(begin.elapsed()), self.mailbox.woken()).await;
            }
            answers.into_iter().try_for_each(|answer| self.take_input(answer))?;
            self.publish_confirmation();
        }
        Ok(())
    }

    /// Answers clients, and updates the peers of the transport.
    fn handle_updates(&mut self) {
        let mut updates = self.core.take_updates();
        let Updates { applied, changed, readable, peers } = &mut updates;
        self.voters_changed |= !changed.is_empty() || !peers.is_empty();
        for change in peers.drain(..) {
            self.update_peer(change);
        }
        if self.voters_changed {
            self.publish_status();
        }
        let mut waiters = self.waiters.lock();
        for (request, outcome) in applied.drain(..) {
            waiters.proposals.answer(request, Ok(outcome));
        }
        for request in readable.drain(..) {
            waiters.reads.answer(request, Ok(()));
        }
        for (request, result) in changed.drain(..) {
            waiters.changes.answer(request, result.map_err(ProposeError::Refused));
        }
        self.core.metrics.pending_proposals.set(waiters.proposals.len());
        waiters.send_answers();
        self.core.recycle(updates);
        if let Some(closed) = self.core.closed_terms().filter(|it| !waiters.has_closed(*it)) {
            drop(waiters);
            // The clients of lost proposals look for the new leader in the status.
            self.publish_status();
            let recent_ticks = 2 * u64::from(self.config.election_ticks);
            let failed = self.waiters.lock().close(closed, recent_ticks);
            self.core.metrics.failed_proposals.inc_by(failed);
        }
    }

    fn update_peer(&self, change: PeerChange) {
        match change {
            PeerChange::Set(id, urls) if id != self.config.id => {
                // `add_peer` fails only after the transport has stopped. It stops after this loop.
                if self.transport.update_peer(id, &urls).is_err() {
                    let _ = self.transport.add_peer(id, &urls);
                }
            }
            PeerChange::Set(..) => {}
            PeerChange::Removed(id) => self.transport.remove_peer(id),
        }
    }

    /// Publishes the commit index before its entries are applied. So a client that has seen an entry never gets a
    /// lower index.
    ///
    /// Publishes the last index before its fsync, so that background work can see that a write is in progress.
    fn publish_log_ends(&mut self) {
        self.mailbox.has_backlog.store(self.core.has_backlog(), Ordering::Release);
        let (commit, last_index) = self.core.log_ends();
        if std::mem::replace(&mut self.published_ends, (commit, last_index)) != (commit, last_index)
        {
            self.mailbox.status.send_if_modified(|status| {
                (status.commit, status.last_index) = (commit, last_index);
                false
            });
        }
    }

    fn publish_confirmation(&mut self) {
        let confirmation = self.core.confirmation(self.late_timer.now());
        if std::mem::replace(&mut self.published_confirmation, confirmation) != confirmation {
            let with_instants = |Confirmation { term, sent, trusted_until }| {
                let [sent, trusted_until] =
                    [sent, trusted_until].map(|it| self.late_timer.instant(it));
                Confirmation { term, sent, trusted_until }
            };
            self.mailbox.confirmation.send_replace(confirmation.map(with_instants));
        }
    }

    fn publish_status(&mut self) {
        let voters_changed = std::mem::take(&mut self.voters_changed);
        self.mailbox.status.send_if_modified(|status| {
            let watched = |it: &Status| (it.term, it.leader, it.role, it.snapshot_index);
            let (before, term) = (watched(status), status.term);
            self.core.update_status(status);
            if status.leader.is_some() {
                self.mailbox.election_end.store(0, Ordering::Relaxed);
            } else if self.config.pre_vote && status.term != term {
                let now = self.mailbox.ticks.load(Ordering::Relaxed);
                let end = now + u64::from(self.config.election_ticks);
                self.mailbox.election_end.store(end, Ordering::Relaxed);
            }
            if voters_changed {
                self.core.update_voters(status);
            }
            voters_changed || before != watched(status)
        });
    }

    fn take_input(&mut self, input: Input<S>) -> Result<(), NodeError> {
        if let Input::Unreachable(peer) | Input::StreamEnded(peer) = input
            && self.core.forwards_to(peer)
        {
            self.mailbox.broken_link.notify_waiters();
        }
        match input {
            Input::Message { message, received_ns } => {
                // No further heartbeat follows one of an old term, so no tick may wait for that.
                let is_current = message.term >= self.core.term();
                if message.message_type == MessageType::HEARTBEAT && is_current {
                    self.ticks.heard_heartbeat();
                }
                self.core.record_receipt(&message, received_ns);
                self.core.receive(message)?;
            }
            Input::Snapshot { message, state } => self.core.receive_snapshot(message, state)?,
            Input::Unreachable(peer) => self.core.report_unreachable(peer),
            Input::StreamEnded(peer) => self.core.forget_distance(peer),
            Input::SnapshotSent { peer, is_received } => {
                self.core.report_snapshot(peer, is_received);
            }
            Input::FinishedJob(finished) => {
                self.core.finish_job((*finished)?)?;
                // There may be no other work, and so no turn that would do this. Publish the status
                // first, so that the client of a slow request sees it with its answer.
                self.publish_status();
                self.handle_updates();
            }
            Input::Removed => return Err(NodeError::Removed(self.config.id)),
        }
        Ok(())
    }

    fn take_request(&mut self, request: ClientRequest) {
        let mut waiters = self.waiters.lock();
        let now = waiters.now(self.core.ticket());
        match request {
            ClientRequest::Read { answer } => {
                let id = self.mailbox.next_id();
                waiters.reads.add(id, now, answer);
                self.core.read(id);
            }
            ClientRequest::ReadLocally { answer } => {
                let id = self.mailbox.next_id();
                waiters.reads.add(id, now, answer);
                drop(waiters);
                self.core.read_locally(id);
                // Answer now. Without other work, no turn would run to answer the read.
                self.handle_updates();
            }
            ClientRequest::Change { change, answer } => {
                let id = self.mailbox.next_id();
                match self.core.change(id, &change) {
                    Ok(()) => waiters.changes.add(id, now, answer),
                    Err(error) => {
                        let _ = answer.send(Err(error));
                    }
                }
            }
            ClientRequest::Campaign => self.core.campaign(),
            ClientRequest::Snapshot => self.core.snapshot_now(),
            ClientRequest::TransferLeader { to } => self.core.transfer_leader(to),
            ClientRequest::HandOver { choose, answer } => {
                let _ = answer.send(self.core.hand_over(choose));
            }
            ClientRequest::Stop => self.is_stopping = true,
        }
    }

    fn tick(&mut self) -> Result<(), NodeError> {
        self.core.metrics.failed_proposals.inc_by(self.waiters.lock().tick());
        self.mailbox.ticks.fetch_add(1, Ordering::Relaxed);
        let last_tick = std::mem::replace(&mut *self.mailbox.last_tick(), Instant::now());
        self.core.update_metrics(last_tick.elapsed());
        if self.core.is_removed() {
            self.removed_ticks += 1;
            if self.removed_ticks > self.config.ticks_in(REMOVED_TIME) {
                return Err(NodeError::Removed(self.config.id));
            }
        }
        // Under load the member is never idle, but some followers may get no entries.
        self.send_commit_notices();
        self.core.tick_at(self.late_timer.now());
        if let Some(rate) = &mut self.snapshot_rate {
            let (applied_bytes, receivers) =
                (self.core.applied_bytes(), self.core.snapshot_receivers());
            self.transport.set_snapshot_rate(Some(rate.tick(
                applied_bytes,
                receivers,
                &self.config,
            )));
        }
        Ok(())
    }

    fn send_commit_notices(&mut self) {
        let (transport, mailbox) = (&self.transport, &self.mailbox);
        self.core.send_commit_notices(&mut |message| send(transport, mailbox, message));
    }

    /// Starts the jobs that are due on other threads.
    fn start_jobs(&mut self) {
        while let Some(job) = self.core.take_job() {
            if let Some(thread) = self.apply_thread.as_ref().filter(|_| job.is_batch()) {
                thread.run(job);
                continue;
            }
            let (mailbox, span) = (self.mailbox.clone(), Span::current());
            let (observe, tick) = (self.core.observe, self.config.tick);
            let has_slow_log = self.last_sync >= SLOW_SYNC;
            let behind = if has_slow_log { self.core.jobs_behind(&job) } else { Vec::new() };
            self.jobs.spawn_blocking(move || {
                span.in_scope(|| run_in_a_row(job, behind, tick, observe, &mailbox));
            });
        }
        // Remove finished jobs from the set.
        while self.jobs.try_join_next().is_some() {}
    }

    /// Sends a snapshot, on another thread.
    fn send_snapshot(&mut self, message: Message) {
        let state = self.core.sent_state(&message);
        let (transport, mailbox) = (self.transport.clone(), self.mailbox.clone());
        let state_bytes =
            self.snapshot_rate.as_ref().map(|rate| rate.state_bytes.clone()).unwrap_or_default();
        let span = Span::current();
        self.jobs.spawn_blocking(move || {
            let _entered = span.enter();
            let sent = catch_panic(|| {
                send_snapshot::<S>(&transport, &message, state.as_deref(), &state_bytes)
            });
            if let Err(error) = sent.unwrap_or_else(|panic| Err(io::Error::other(panic))) {
                let peer = message.to;
                warn!(%peer, "cannot send a snapshot: {error}");
                mailbox.add_input(Input::SnapshotSent { peer, is_received: false });
                mailbox.wake();
            }
        });
    }
}

/// Runs `job`, and then those `behind` it for up to `time`. Snapshots and commits of the state wait meanwhile.
fn run_in_a_row<S: StateMachine>(
    job: Job<S>,
    behind: Vec<Job<S>>,
    time: Duration,
    observe: impl Fn(Milestone),
    mailbox: &Mailbox<S>,
) {
    let (end, mut behind, mut next) = (Instant::now() + time, behind.into_iter(), Some(job));
    while let Some(job) = next.take() {
        observe(Milestone::BeginsJob);
        let mut finished = catch_panic(|| job.run()).unwrap_or_else(Err);
        if let Ok(finished) = &mut finished {
            next = behind.next().filter(|_| Instant::now() < end).inspect(|_| finished.continues());
        }
        mailbox.add_input(Input::FinishedJob(Box::new(finished)));
        mailbox.wake();
    }
}

/// Sends a `MsgSnap` and its state, and writes the size of the state to `state_bytes`.
///
/// Returns an error if the transport has not accepted it. Otherwise the transport reports the
/// outcome.
fn send_snapshot<S: StateMachine>(
    transport: &Transport<Message>,
    message: &Message,
    state: Option<&S::Snapshot>,
    state_bytes: &AtomicU64,
) -> io::Result<()> {
    let state = state.ok_or_else(|| io::Error::other("there is a newer one"))?;
    let (reader, bytes) = S::read_snapshot(state)?;
    state_bytes.store(bytes, Ordering::Relaxed);
    let body = SnapshotBody::new(reader, bytes);
    transport.send_snapshot(message, body).map_err(io::Error::other)
}

/// Sends a message. If the transport refuses it, reports the loss to the member in its next turn.
fn send<S: StateMachine>(transport: &Transport<Message>, mailbox: &Mailbox<S>, message: &Message) {
    let Err(error) = transport.send(message) else { return };
    let Message { to, message_type, .. } = *message;
    debug!(%to, "cannot send a {message_type}: {error}");
    // Raft may still send to members that were just removed.
    if error != SendError::UnknownPeer {
        mailbox.add_input(Input::Unreachable(to));
        mailbox.wake();
    }
}

/// Lets the transport work between two turns, for a small part of the time that the last turn `took`.
///
/// tokio polls the sockets of a busy thread only after several turns. With a slow disk, the member would not hear its
/// peers for that many syncs.
async fn yield_after_turn(took: Duration) {
    match took.as_millis() {
        0 | 1 => yield_once().await,
        // This polls the sockets once, which is enough for the open streams.
        2..50 => tokio::task::yield_now().await,
        // A request on a new connection needs several polls.
        50.. => tokio::time::sleep(Duration::from_millis(1)).await,
    }
}

/// Lets all ready tasks run before this task continues.
///
/// `tokio::task::yield_now` would also poll the sockets, which is a syscall.
async fn yield_once() {
    let mut has_yielded = false;
    poll_fn(|cx| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
