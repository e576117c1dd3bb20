//! Sends writes and reads to the leader.
//!
//! The leader encodes and decodes its own commands too. So no command enters the log that the followers cannot decode. Such an
//! entry would stop the replication for good. The format may also refuse a command that would arrive changed.
//!
//! Each write of another node is a call of its own, so it has its own deadline, answer and error. The module [`dispatch`] keeps the writes of
//! a node in their order. At the leader, the [`intake`] passes the writes of all nodes to raft in batches, and may pack them.

mod blocks;
mod deadlines;
mod dispatch;
mod intake;
pub(crate) mod local_raft;
mod order;
mod packing;
mod portions;
mod queue;
mod replies;
mod restart;
mod shared;

pub use packing::Packing;

use crate::error::{Error, ErrorKind};
use crate::format::Coder;
use crate::group::local_node::LocalNode;
use crate::group::placement::Route;
use crate::mutex::lock;
use crate::wire::forwarded::{Answer, READ, WRITE};
use crate::wire::release::Release;
use bytes::Bytes;
use futures_util::FutureExt;
use local_raft::LocalRaft;
use order::{Outcome, PAUSE_MAX, PAUSE_MIN, WriteOrder};
use raftwire::error::Fault;
use raftwire::transport::internal::OrderedCaller;
use restart::RestartGuard;
use shared::{Failure, Shared, may_pin};
use std::fmt::{self, Display};
use std::future::poll_fn;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::unconstrained;
use tokio::time::{Instant, timeout};

/// A node also has no leader if the other nodes refuse its connections. Only their logs show that.
const NO_LEADER: &str = "this node knows no leader: check that the cluster is initialized, \
                         and read the warnings of the other nodes";

const TIMEOUT: Duration = Duration::from_secs(10);

/// A longer timeout could overflow the clock.
const TIMEOUT_MAX: Duration = Duration::from_hours(24 * 365 * 30);

/// The forwarder. `R` selects the release of openraft and the application's types. Use the alias in your release's module.
#[expect(private_bounds, reason = "applications use the alias of their release")]
pub struct Forwarder<R: Release> {
    shared: Arc<Shared<R>>,
    timeout: Duration,
}

/// The number of an open write. Dropping it cancels the write.
struct CancelOnDrop<'a, R: Release>(&'a Shared<R>, Option<u64>);

impl<R: Release> Drop for CancelOnDrop<'_, R> {
    fn drop(&mut self) {
        self.1.inspect(|number| self.0.leave(*number));
    }
}

#[expect(private_bounds, reason = "applications use the alias of their release")]
impl<R: Release> Forwarder<R> {
    /// From now on the group also takes the requests of other nodes.
    pub(crate) fn new(
        local: Arc<LocalNode<R>>,
        raft: Arc<dyn LocalRaft<R>>,
        responses: Coder<R::Response>,
    ) -> Self {
        let ((wakes, woken), (intake, requests)) = (mpsc::channel(1), queue::new());
        let shared = Arc::new_cyclic(|shared: &Weak<Shared<R>>| {
            let shared = shared.clone();
            let caller = OrderedCaller::new(WRITE, move |results| match shared.upgrade() {
                Some(shared) => shared.called(results),
                None => results.for_each(drop),
            });
            Shared {
                local,
                raft: raft.clone(),
                restart: RestartGuard::new(),
                responses,
                order: Mutex::new(WriteOrder::new(caller)),
                was_leader: AtomicBool::new(true),
                wakes,
                has_earlier_deadline: Arc::default(),
                collected: Mutex::default(),
                intake,
                block: Mutex::default(),
                packing: Mutex::default(),
                counts_responses: AtomicBool::new(false),
            }
        });
        let (LocalNode { host, group, .. }, early) = (&*shared.local, shared.clone());
        host.runtime.spawn(async move {
            early.restart.last_log_id(&*early.raft).await;
        });
        let dispatching = dispatch::run(Arc::downgrade(&shared), raft.clone(), woken);
        let watching = deadlines::run(Arc::downgrade(&shared), shared.has_earlier_deadline.clone());
        host.runtime.spawn(async {
            tokio::select! {
                biased;
                () = watching => {}
                () = dispatching => {}
            }
        });
        host.runtime.spawn(intake::run(Arc::downgrade(&shared), raft, requests));
        if let Some(group) = lock(&host.groups.all).get_mut(group) {
            group.forward_to(shared.clone(), &host.runtime);
        }
        Self { shared, timeout: TIMEOUT }
    }

    /// Sets the time that each call may take. It is 10 s by default. The timer for writes runs on the host's runtime.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Lets concurrent commands share one entry while this node leads. `None` turns packing off. The setting applies to all clones.
    ///
    /// **All nodes must be able to apply a pack before you call this.** The commands of a pack have the same log id.
    pub fn set_packing(&self, packing: Option<Packing<R::Command, R::Response>>) {
        let mut current = lock(&self.shared.packing);
        *current = packing;
        self.shared.counts_responses.store(packing.is_some_and(|it| it.lengths.is_some()), Relaxed);
    }

    /// Waits until this node knows a leader, and returns it. Another node may have replaced it already.
    ///
    /// # Errors
    ///
    /// There is no leader in time, or the raft has stopped.
    pub async fn leader(&self) -> Result<R::Id, Error> {
        self.wait_for_leader(Instant::now()).await
    }

    async fn wait_for_leader(&self, start: Instant) -> Result<R::Id, Error> {
        if let Some(leader) = self.shared.raft.current_leader() {
            return Ok(leader);
        }
        let leader = timeout(self.left(start), self.shared.raft.leader(None)).await;
        let leader = leader.map_err(|_| self.timed_out(NO_LEADER))?;
        leader.ok_or_else(Error::stopped)
    }

    /// Commits a command, and returns openraft's `ClientWriteResponse` from the leader. This node may apply the command later.
    ///
    /// The command is sent again only if it is certain to be in no log. So it is never applied twice.
    /// The writes of one node enter the log in the order in which their futures were first polled.
    /// So a write waits while an earlier, large command is being sent.
    /// Once you drop the future, the command is not sent. If it has already left, it may still be applied.
    ///
    /// # Errors
    ///
    /// No leader has committed the command in time, or the leader has failed meanwhile. Or the command fails
    /// `Network::check`, or exceeds
    /// [`call_bytes_max`](raftwire::transport::TransportConfig::call_bytes_max). Or the response would arrive changed.
    /// [`may_have_run`](Error::may_have_run) tells whether it may still be applied.
    pub async fn write(&self, command: R::Command) -> Result<R::WriteResponse, Error> {
        let (shared, start) = (&*self.shared, Instant::now());
        let deadline = start + self.timeout.min(TIMEOUT_MAX);
        let counts_responses = shared.counts_responses.load(Relaxed);
        let lengths = counts_responses.then(|| (*lock(&shared.packing))?.lengths).flatten();
        let expected = lengths.map(|(commands, responses)| (commands(&command), responses));
        let waker = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
        let (number, alone) = {
            let (command, copy) = shared.prepare(command, shared.was_leader.load(Relaxed))?;
            shared.join(command, copy, (start, deadline), waker)
        };
        let mut cancel = CancelOnDrop(shared, Some(number));
        // Do not let tokio's budget interrupt this write. A later write could then reach raft first.
        let mut alone = alone.map(|command| unconstrained(shared.raft.write(command)));
        let mut is_first_poll = alone.is_none();
        let ended = poll_fn(|cx| {
            if let Some(Poll::Ready(written)) = alone.as_mut().map(|it| it.poll_unpin(cx)) {
                alone = None;
                shared.written_alone(number, written);
            }
            if std::mem::take(&mut is_first_poll) {
                // `join` has already stored this task's waker, so skip the lock.
                return Poll::Pending;
            }
            lock(&shared.order).poll(number, cx)
        });
        let ended = ended.await;
        cancel.1 = None;
        let (log_id, response) = self.result(ended)?;
        if let Some((commands, responses)) = expected
            && responses(&response) != commands
        {
            let reason = format!(
                "the leader's state machine has returned {} responses for {commands} commands: \
                 return one for each command",
                responses(&response)
            );
            return Err(Error::of_entry(R::split_log_id(&log_id).1, reason));
        }
        Ok(R::write_response(log_id, response))
    }

    /// Converts the outcome of a write into the result for its caller.
    fn result(&self, outcome: Outcome<R>) -> Result<(R::LogId, R::Response), Error> {
        let shared = &*self.shared;
        match outcome {
            Outcome::Written(log_id, response) => Ok((log_id, response)),
            Outcome::Answered(target, log_id, response) => {
                let is_shared = may_pin(&response, &shared.responses);
                let response = if is_shared { Bytes::copy_from_slice(&response) } else { response };
                match (shared.responses.decode)(response) {
                    Ok(response) => Ok((log_id, response)),
                    Err(it) => Err(Error::failed(
                        &target.leader,
                        format!("cannot decode the response: {it}"),
                    )),
                }
            }
            Outcome::Failed(error) => Err(error),
            Outcome::NotTaken(Some(error)) => Err(self.gave_up(&error)),
            Outcome::NotTaken(None) => Err(match shared.raft.current_leader() {
                Some(leader) => {
                    self.timed_out(format_args!("node {leader}: it has not got the command"))
                }
                None => self.timed_out(NO_LEADER),
            }),
            Outcome::Unanswered(target) => Err(self.unanswered(&target.leader)),
        }
    }

    /// Waits until this node has applied all that was committed before the call.
    ///
    /// A read of the local state machine is then linearizable. The leader confirms its leadership with a quorum, so
    /// this depends on no clock. It also holds after a restart with a store that does not save the commit index.
    ///
    /// # Errors
    ///
    /// No leader has reached a quorum in time, or this node lags behind.
    pub async fn ensure_linearizable(&self) -> Result<(), Error> {
        let start = Instant::now();
        let Shared { local, raft, .. } = &*self.shared;
        let (leader, answer) = self.ask_leader(start).await?;
        let count = answer.applied;
        let log_id = local.codec.read_confirmed(answer).map_err(|error| {
            Error::new(ErrorKind::Failed, &leader, format!("invalid answer: {error}"), false)
        })?;
        match timeout(self.left(start), raft.applied(log_id)).await {
            Ok(applied) => applied.ok_or_else(Error::stopped),
            Err(_) => Err(self.timed_out(format_args!(
                "this node has not applied the {count} entries of its leader, node {leader}"
            ))),
        }
    }

    /// Sends a read until a leader confirms it.
    async fn ask_leader(&self, start: Instant) -> Result<(R::Id, Answer), Error> {
        let (mut leader, mut pause) = (self.wait_for_leader(start).await?, PAUSE_MIN);
        loop {
            let attempt = tokio::select! {
                biased;
                attempt = self.ask(&leader, start) => attempt,
                // An old leader may never answer.
                Some(next) = async { self.shared.raft.leader(Some(&leader)).await } => {
                    let reason = format!("node {next} has replaced it as the leader");
                    Err(Failure::Retryable(Error::unavailable(&leader, reason)))
                }
            };
            let error = match attempt {
                Ok(answer) => return Ok((leader, answer)),
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::Retryable(error)) => error,
            };
            let next = timeout(pause.min(self.left(start)), self.shared.raft.leader(Some(&leader)));
            if let Ok(next) = next.await {
                leader = next.ok_or_else(Error::stopped)?;
            }
            if self.left(start) <= pause {
                return Err(self.gave_up(&error));
            }
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    async fn ask(&self, leader: &R::Id, start: Instant) -> Result<Answer, Failure> {
        let (shared, transport) = (&self.shared, &self.shared.local.host.transport);
        let _ = timeout(self.left(start), shared.detect_old(leader)).await;
        let Route { host, inbox } = shared.reach(leader)?;
        let answer = transport.call_in(inbox, host, READ, Bytes::new(), self.left(start)).await;
        let answer = answer.map_err(|error| shared.failure(leader, &error, false))?;
        Shared::<R>::read_answer(leader, answer, false)
    }

    fn left(&self, start: Instant) -> Duration {
        self.timeout.saturating_sub(start.elapsed())
    }

    /// Returns the error for a write that `leader` may still commit.
    fn unanswered(&self, leader: &R::Id) -> Error {
        let (kind, cause) = self.likely_cause();
        Error::new(kind, leader, format!("no answer within {:?}{cause}", self.timeout), true)
    }

    fn timed_out(&self, reason: impl Display) -> Error {
        let (kind, cause) = self.likely_cause();
        Error::local(kind, format!("no success within {:?}: {reason}{cause}", self.timeout))
    }

    /// Returns the error of a request whose last attempt has failed with `error`.
    fn gave_up(&self, error: &Error) -> Error {
        let mut last = self.timed_out(&error.text);
        if error.kind == ErrorKind::Refused {
            last.kind = error.kind;
        }
        last
    }

    /// Returns the error's kind, and a sentence about the cause to append to the error's text.
    fn likely_cause(&self) -> (ErrorKind, String) {
        if let Some(refusal) = self.refusal_of_quorum() {
            return (ErrorKind::Refused, format!(". Wrong settings prevent a quorum: {refusal}"));
        }
        let last = lock(&self.shared.local.last_fault);
        let recent = last.as_ref().filter(|(time, _)| time.elapsed() <= self.timeout.max(TIMEOUT));
        let cause = recent.map(|(_, text)| format!(". The last error was from {text}"));
        (ErrorKind::Timeout, cause.unwrap_or_default())
    }

    /// If wrong settings make at least half of the voters unreachable, returns the name and the error of one such voter.
    fn refusal_of_quorum(&self) -> Option<String> {
        let (transport, voters) =
            (&self.shared.local.host.transport, lock(&self.shared.local.voters).clone());
        let statuses = voters.iter().map(|host| (*host, transport.status(*host)));
        let refusing = Vec::from_iter(statuses.filter(|(_, it)| it.fault == Some(Fault::Settings)));
        let (host, status) = refusing.first().filter(|_| 2 * refusing.len() >= voters.len())?;
        Some(format!("node {}: {}", transport.config().names.of(*host), status.reason.as_deref()?))
    }
}

impl<R: Release> Clone for Forwarder<R> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), timeout: self.timeout }
    }
}

impl<R: Release> fmt::Debug for Forwarder<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Forwarder");
        fields
            .field("group", &self.shared.local.group)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}
