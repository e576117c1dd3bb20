//! Sends writes and reads to the leader.
//!
//! The leader encodes and decodes its own commands too. So no command enters the log that the followers cannot decode. Such an
//! entry would stop the replication for good. The format may also refuse a command that would arrive changed.
//!
//! Each write of another node is a call of its own, so it has its own deadline, answer and error. The [`line`](mod@line) keeps the writes of
//! a node in their order. At the leader, the [`intake`] passes the writes of all nodes to raft in batches, and may pack them.

mod expiry;
mod intake;
mod line;
mod packing;
mod restart;

pub use packing::Packing;

use crate::error::{Error, ErrorKind};
use crate::format::{BoxError, Coder};
use crate::group::link::Link;
use crate::group::replica::Route;
use crate::host::groups::{BoxFuture, Forwarded, OpenWrite};
use crate::mutex::lock;
use crate::wire::forwarded::{Answer, READ};
use crate::wire::id::member;
use crate::wire::release::Release;
use bytes::{Bytes, BytesMut};
use intake::{Owner, Remote, Request};
use line::{Command, Line, Outcome};
use raftwire::MemberId;
use raftwire::transport::{Call, CallError, CallErrorKind};
use restart::Restart;
use std::fmt;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::unconstrained;
use tokio::time::{Instant, timeout, timeout_at};

const TIMEOUT: Duration = Duration::from_secs(10);

/// A longer timeout could overflow the clock.
const TIMEOUT_MAX: Duration = Duration::from_hours(24 * 365 * 30);

/// The pause before the next attempt at the same leader doubles within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Commands and answers up to this size share a block of memory, here and in the transport.
const SHARED_BYTES_MAX: usize = 2 << 10;
const BLOCK_BYTES: usize = 8 << 10;

/// The raft of this node, whose responses are of type `T`.
#[doc(hidden)]
pub trait Local<R: Release, T>: Send + Sync {
    fn current_leader(&self) -> Option<R::Id>;

    /// Waits for a leader other than `old`. Returns `None` if the raft has stopped.
    fn leader<'a>(&'a self, old: Option<&'a R::Id>) -> BoxFuture<'a, Option<R::Id>>;

    fn write(&self, command: R::Command) -> BoxFuture<'_, Written<R::LogId, T>>;

    /// Writes each command as an entry, and calls `answer` exactly once for each.
    fn write_all<'a>(
        &'a self,
        commands: Vec<R::Command>,
        answer: Answers<'a, R::LogId, T>,
    ) -> BoxFuture<'a, ()>;

    /// Waits until the raft has stored or refused all earlier writes, or has stopped. Only called if it [syncs each entry](Release::SYNCS_EACH_ENTRY).
    fn stored(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {})
    }

    /// Confirms the leadership. Returns the last entry that a node must apply before it reads.
    fn read(&self) -> BoxFuture<'_, Result<Option<R::LogId>, BoxError>>;

    /// Waits until the raft has started or stopped, and returns the end of its log.
    fn last_log_id(&self) -> BoxFuture<'_, Option<R::LogId>>;

    /// Waits until the last applied log id is at least `log_id`. Returns `None` if the raft has stopped.
    ///
    /// The leader may have named an entry that never commits, and the log of its successor may be shorter. Any entry of a later
    /// leader has a greater log id, and follows all that was committed before the read.
    fn applied(&self, log_id: Option<R::LogId>) -> BoxFuture<'_, Option<()>>;
}

/// The log id and the response of a command.
#[doc(hidden)]
pub type Written<L, T> = Result<(L, T), NotWritten>;

/// Takes one result for each command, in the order of the commands.
#[doc(hidden)]
pub type Answers<'a, L, T> = &'a mut (dyn FnMut(Written<L, T>) + Send);

#[doc(hidden)]
#[derive(Clone, Debug)]
pub enum NotWritten {
    /// The command is in no log.
    Refused(String),
    /// The command is in no log, and another attempt would be refused too.
    Invalid(String),
    /// Another leader may still commit the command.
    Unknown(String),
}

/// The inside of the `Forwarder` of each adapter, which documents the methods.
#[doc(hidden)]
pub struct Forwarder<R: Release, T> {
    shared: Arc<Shared<R, T>>,
    pub timeout: Duration,
}

/// What all clones of a forwarder have in common.
struct Shared<R: Release, T> {
    link: Arc<Link<R>>,
    local: Arc<dyn Local<R, T>>,
    restart: Restart<R>,
    responses: Coder<T>,
    line: Mutex<Line<R, T>>,
    /// Whether this node was the leader at its last write.
    ///
    /// The next write uses this as a hint for preparing its command. A wrong hint only costs time.
    seems_to_lead: AtomicBool,
    /// Wakes the task of the line.
    wakes: mpsc::Sender<()>,
    /// Takes the results of the line's calls.
    sink: Sink,
    /// The channel is unbounded, because its receiver empties it without waiting for raft.
    intake: mpsc::UnboundedSender<Request<R>>,
    block: Mutex<BytesMut>,
    packing: Mutex<Option<Packing<R::Command, T>>>,
}

type Sink = Arc<dyn Fn(u64, Result<Bytes, (CallErrorKind, bool)>) + Send + Sync>;

/// The number of a write in the line. Dropping it cancels the write.
struct Place<'a, R: Release, T: Send + 'static>(&'a Shared<R, T>, Option<u64>);

impl<R: Release, T: Send + 'static> Drop for Place<'_, R, T> {
    fn drop(&mut self) {
        drop(self.1.map(|number| self.0.leave(number)));
    }
}

/// A failed attempt.
enum Failure {
    Final(Error),
    /// Another attempt is safe, and may succeed.
    Passing(Error),
}

#[doc(hidden)]
impl<R: Release, T: Send + 'static> Forwarder<R, T> {
    /// From now on the group also takes the requests of other nodes.
    pub fn new(link: Arc<Link<R>>, local: Arc<dyn Local<R, T>>, responses: Coder<T>) -> Self {
        let ((wakes, woken), (intake, requests)) = (mpsc::channel(1), mpsc::unbounded_channel());
        let shared = Arc::new_cyclic(|shared: &Weak<Shared<R, T>>| {
            let shared = shared.clone();
            Shared {
                link,
                local: local.clone(),
                restart: Restart::new(),
                responses,
                line: Mutex::new(Line::new()),
                seems_to_lead: AtomicBool::new(true),
                wakes,
                sink: Arc::new(move |number, result| {
                    if let Some(shared) = shared.upgrade() {
                        shared.called(number, result);
                    }
                }),
                intake,
                block: Mutex::default(),
                packing: Mutex::default(),
            }
        });
        let (Link { host, group, .. }, early) = (&*shared.link, shared.clone());
        host.runtime.spawn(async move {
            early.restart.last_log_id(&*early.local).await;
        });
        host.runtime.spawn(line::run(Arc::downgrade(&shared), local.clone(), woken));
        host.runtime.spawn(intake::run(Arc::downgrade(&shared), local, requests));
        if let Some(group) = lock(&host.groups.all).get_mut(group) {
            group.forward_to(shared.clone(), &host.runtime);
        }
        Self { shared, timeout: TIMEOUT }
    }

    pub fn set_packing(&self, packing: Option<Packing<R::Command, T>>) {
        *lock(&self.shared.packing) = packing;
    }

    pub async fn leader(&self) -> Result<R::Id, Error> {
        self.wait_for_leader(Instant::now()).await
    }

    async fn wait_for_leader(&self, start: Instant) -> Result<R::Id, Error> {
        if let Some(leader) = self.shared.local.current_leader() {
            return Ok(leader);
        }
        let leader = timeout(self.left(start), self.shared.local.leader(None)).await;
        let leader = leader.map_err(|_| self.timed_out("this node knows no leader"))?;
        leader.ok_or_else(Error::stopped)
    }

    pub async fn write(&self, command: R::Command) -> Result<(R::LogId, T), Error> {
        let (shared, start) = (&*self.shared, Instant::now());
        let deadline = start + self.timeout.min(TIMEOUT_MAX);
        let (number, alone) = {
            let Link { host, codec, .. } = &*shared.link;
            let is_own = shared.seems_to_lead.load(Relaxed);
            let copy = is_own.then(|| codec.commands.for_own_raft(&command, host.call_bytes_max));
            let copy = copy.flatten();
            let command = match command {
                command if copy.is_some() => Command::Plain(command),
                command => Command::Encoded(shared.encode(&command)?),
            };
            shared.join(command, copy, (start, deadline))
        };
        let mut place = Place(shared, Some(number));
        let ended = async {
            if let Some(command) = alone {
                // Do not let tokio's budget interrupt this write. A later write could then reach raft first.
                let written = unconstrained(shared.local.write(command)).await;
                shared.written(number, written);
            }
            poll_fn(|cx| lock(&shared.line).poll(number, cx)).await
        };
        let ended = timeout_at(deadline, ended).await;
        place.1 = None;
        match ended.unwrap_or_else(|_| shared.leave(number)) {
            Outcome::Written(log_id, response) => Ok((log_id, response)),
            Outcome::Answered(target, log_id, response) => {
                match (shared.responses.decode)(detach(response, &shared.responses)) {
                    Ok(response) => Ok((log_id, response)),
                    Err(it) => Err(Error::failed(
                        &target.leader,
                        format!("cannot decode the response: {it}"),
                    )),
                }
            }
            Outcome::Failed(error) => Err(error),
            Outcome::NotTaken(Some(error)) => Err(self.gave_up(&error)),
            Outcome::NotTaken(None) => Err(match shared.local.current_leader() {
                Some(leader) => {
                    self.timed_out(format_args!("node {leader}: it has not got the command"))
                }
                None => self.timed_out("this node knows no leader"),
            }),
            Outcome::Unanswered(target) => Err(self.unanswered(&target.leader)),
        }
    }

    pub async fn ensure_linearizable(&self) -> Result<(), Error> {
        let start = Instant::now();
        let Shared { link, local, .. } = &*self.shared;
        let (leader, answer) = self.ask_leader(start).await?;
        let count = answer.applied;
        let log_id = link.codec.read_confirmed(answer).map_err(|error| {
            Error::new(ErrorKind::Failed, &leader, format!("invalid answer: {error}"), false)
        })?;
        match timeout(self.left(start), local.applied(log_id)).await {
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
                Some(next) = async { self.shared.local.leader(Some(&leader)).await } => {
                    let reason = format!("node {next} has replaced it as the leader");
                    Err(Failure::Passing(Error::unavailable(&leader, reason)))
                }
            };
            let error = match attempt {
                Ok(answer) => return Ok((leader, answer)),
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::Passing(error)) => error,
            };
            let next =
                timeout(pause.min(self.left(start)), self.shared.local.leader(Some(&leader)));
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
        let (shared, transport) = (&self.shared, &self.shared.link.host.transport);
        let _ = timeout(self.left(start), shared.detect_old(leader)).await;
        let Route { host, inbox } = shared.reach(leader)?;
        let answer = transport.call_in(inbox, host, READ, Bytes::new(), self.left(start)).await;
        let answer = answer.map_err(|error| shared.failure(leader, &error, false))?;
        Shared::<R, T>::read_answer(leader, answer, false)
    }

    fn left(&self, start: Instant) -> Duration {
        self.timeout.saturating_sub(start.elapsed())
    }
}

impl<R: Release, T: Send + 'static> Shared<R, T> {
    fn leads(&self) -> bool {
        self.local.current_leader().is_some_and(|it| self.is_own(&it))
    }

    fn is_own(&self, node: &R::Id) -> bool {
        member(node) == self.link.own()
    }

    /// Encodes a command for another node. Copies the result out of the pooled buffer, which a slow call would otherwise block.
    fn encode(&self, command: &R::Command) -> Result<Bytes, Error> {
        let commands = &self.link.codec.commands;
        let bytes = commands.for_leader(command)?;
        if commands.write.is_none() {
            return Ok(bytes);
        }
        Ok(self.allocate(bytes.len(), |out| out.extend_from_slice(&bytes)))
    }

    /// Returns the `length` bytes that `write` appends.
    fn allocate(&self, length: usize, write: impl FnOnce(&mut BytesMut)) -> Bytes {
        if length > SHARED_BYTES_MAX {
            let mut own = BytesMut::with_capacity(length);
            write(&mut own);
            return own.freeze();
        }
        let block = &mut *lock(&self.block);
        if block.capacity() < length {
            block.reserve(BLOCK_BYTES);
        }
        write(block);
        block.split().freeze()
    }

    /// Returns whether a call to `node` would reach this forwarder's raft. The host may have stopped, or have a new network.
    fn answers_for(&self, node: &R::Id) -> bool {
        let Link { host, group, calls, .. } = &*self.link;
        self.is_own(node)
            && lock(&host.groups.all).get(group).is_some_and(|it| Arc::ptr_eq(&it.calls, calls))
    }

    fn may_be_old(&self, member: MemberId) -> bool {
        let host = &self.link.host;
        host.is_switching.load(Relaxed) && host.transport.is_presumed_old(member).is_none()
    }

    /// During a switch, waits briefly for the dial that tells whether the leader needs the old network.
    ///
    /// A call through raftwire would wait for a slow name lookup. The old network would start its own lookup only after that.
    async fn detect_old(&self, leader: &R::Id) {
        const DIAL_WAIT_MAX: Duration = Duration::from_millis(100);
        if self.link.host.is_switching.load(Relaxed)
            && let Ok(Route { host, .. }) = self.link.reach_leader(leader)
            && host != self.link.host.id
            && self.may_be_old(host)
            && self.link.dial(leader, host).is_ok()
        {
            let known = self.link.host.transport.presumption_changed(host, None);
            let _ = Box::pin(timeout(DIAL_WAIT_MAX, known)).await;
        }
    }

    fn reach(&self, leader: &R::Id) -> Result<Route, Failure> {
        match self.link.reach_leader(leader) {
            Ok(route) if self.link.host.is_presumed_old(route.host) => {
                Err(Failure::Final(Error::old_peer(leader)))
            }
            route => route.map_err(|reason| Failure::Passing(Error::unavailable(leader, reason))),
        }
    }

    fn failure(&self, leader: &R::Id, error: &CallError, is_write: bool) -> Failure {
        use CallErrorKind::{NameTooLong, RequestTooLarge, Stopped, Unsupported};
        let failed = |may_have_run| Error::of_call(leader, &error.kind, may_have_run);
        match error.kind {
            _ if is_write && error.may_have_run => Failure::Final(failed(true)),
            _ if self.link.host.has_met_old_peer(error) => {
                // The transport watches a peer. So later requests need not wait for a dial of their own.
                let _ = self.link.dial(leader, error.peer);
                Failure::Final(Error::old_peer(leader))
            }
            NameTooLong | RequestTooLarge { .. } | Stopped | Unsupported => {
                Failure::Final(failed(false))
            }
            _ => Failure::Passing(failed(false).followed_by(error.circumstances())),
        }
    }

    fn read_answer(leader: &R::Id, answer: Bytes, is_write: bool) -> Result<Answer, Failure> {
        let unreadable = |it| Failure::Final(Error::new(ErrorKind::Failed, leader, it, is_write));
        match Answer::read(answer).map_err(unreadable)? {
            Answer { refusal: Some(reason), is_final: true, .. } => {
                Err(Failure::Final(Error::invalid(leader, reason)))
            }
            Answer { refusal: Some(reason), .. } => {
                Err(Failure::Passing(Error::unavailable(leader, reason)))
            }
            answer => Ok(answer),
        }
    }
}

impl<R: Release, T: Send + 'static> Forwarded for Shared<R, T> {
    fn write(&self, call: Call, open: OpenWrite) {
        let owner = Owner::Remote(Remote { call: Some(call), _open: open });
        let _ = self.intake.send(Request { owner, copy: None });
    }

    fn read(&self) -> BoxFuture<'_, Bytes> {
        Box::pin(async move {
            let read = self.restart.read(&*self.local).await;
            let answer = read.and_then(|log_id| self.link.codec.confirmed(log_id.as_ref()));
            answer.unwrap_or_else(|error| Answer::refused(error.to_string(), false)).into_bytes()
        })
    }
}

/// Copies a small value if the decoded one may keep its bytes. Otherwise it would keep a whole block alive.
fn detach<T>(bytes: Bytes, coder: &Coder<T>) -> Bytes {
    let is_shared = coder.write.is_none() && bytes.len() <= SHARED_BYTES_MAX;
    if is_shared { Bytes::copy_from_slice(&bytes) } else { bytes }
}

/// Turns a panic in the application's format or packing into an error, so that it fails no other write.
fn catch_panic<T>(run: impl FnOnce() -> Result<T, BoxError>) -> Result<T, BoxError> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err("the format has panicked".into()))
}

impl<R: Release, T> Clone for Forwarder<R, T> {
    fn clone(&self) -> Self {
        Self { shared: self.shared.clone(), timeout: self.timeout }
    }
}

impl<R: Release, T> fmt::Debug for Forwarder<R, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Forwarder");
        fields
            .field("group", &self.shared.link.group)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}
