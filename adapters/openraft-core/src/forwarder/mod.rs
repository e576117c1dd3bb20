//! Sends writes and reads to the leader.
//!
//! The leader encodes and decodes its own commands too. So no command enters the log that the followers cannot decode. Such an
//! entry would stop the replication for good. The format may also refuse a command that would arrive changed.
//!
//! A remote call allocates, so the leader passes its own commands directly to its raft. If that is not possible, the leader
//! calls itself like any other node. So a command has the same limits and errors on all nodes.
//!
//! If other writes are in progress, a new write joins a batch in the [`queue`]. With packing, batches also [gather](gathering)
//! while raft syncs its log.

mod batch_call;
mod expiry;
mod gathering;
mod packing;
mod parts;
mod queue;
mod restart;

pub use packing::Packing;

use crate::error::{Error, ErrorKind};
use crate::format::{BoxError, Coder};
use crate::group::link::Link;
use crate::host::groups::{BoxFuture, Forwarded};
use crate::wire::forwarded::{Answer, READ, REST, ReadMark, WRITE, WRITES};
use crate::wire::id::member;
use crate::wire::release::Release;
use bytes::{Bytes, BytesMut};
use gathering::Share;
use parts::Parts;
use queue::{Checked, Reply, Waiting};
use raftwire::MemberId;
use raftwire::transport::CallErrorKind;
use restart::Restart;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

const TIMEOUT: Duration = Duration::from_secs(10);

/// The pause before the next attempt at the same leader doubles within these limits.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// A command above this size is forwarded in its own call, to avoid copying it into a batch.
const BATCHED_BYTES_MAX: usize = 16 << 10;

/// The size of a block of the outbox. Each forwarder that has sent a command keeps one.
const OUTBOX_BYTES: usize = 8 << 10;

const ABANDONED: &str = "the Packing has panicked, or the runtime of the host has ended";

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

    /// Waits until the applied entries reach `mark`. Returns `None` if the raft has stopped.
    fn applied(&self, mark: ReadMark<R>) -> BoxFuture<'_, Option<()>>;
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
    /// How many writes of this node have not returned.
    writing: AtomicUsize,
    /// Whether this node was the leader at the last check. If so, new commands are prepared for the local raft.
    was_leading: AtomicBool,
    /// The writes that wait for a batch. The channel is unbounded, because its receiver empties it without waiting for raft.
    queue: mpsc::UnboundedSender<Waiting<R, T>>,
    /// The batches that wait until raft has stored the last pack. They would otherwise wait in raft's own unbounded queue.
    gathering: mpsc::UnboundedSender<Share<R, T>>,
    /// The block into which small commands for another node are copied.
    outbox: Mutex<BytesMut>,
    /// Until this time, no batch is sent to another node.
    singly_until: Mutex<Option<Instant>>,
    parts: Parts,
    packing: Mutex<Option<Packing<R::Command, T>>>,
}

/// Counts a write until it returns or is cancelled.
struct Writing<'a>(&'a AtomicUsize);

impl Drop for Writing<'_> {
    #[inline]
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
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
        let (queue, waiting) = mpsc::unbounded_channel();
        let (gathering, shares) = mpsc::unbounded_channel();
        let shared = Arc::new(Shared {
            link,
            local,
            restart: Restart::new(),
            responses,
            writing: AtomicUsize::new(0),
            was_leading: AtomicBool::new(false),
            queue,
            gathering,
            outbox: Mutex::default(),
            singly_until: Mutex::default(),
            parts: Parts::default(),
            packing: Mutex::default(),
        });
        let (Link { host, group, .. }, early) = (&*shared.link, shared.clone());
        host.runtime.spawn(async move {
            early.restart.last_log_id(&*early.local).await;
        });
        host.runtime.spawn(queue::run(Arc::downgrade(&shared), waiting));
        if R::SYNCS_EACH_ENTRY {
            host.runtime.spawn(gathering::run(Arc::downgrade(&shared), shares));
        }
        if let Some(group) = host.groups.all().get_mut(group) {
            group.forwarded = Some(shared.clone());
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
        let Shared { writing, queue, .. } = &*self.shared;
        let (others, _writing) = (writing.fetch_add(1, Relaxed), Writing(writing));
        if others == 0 {
            return self.write_alone(command, Instant::now()).await;
        }
        let checked = match self.check(&command)? {
            Checked::Encoded(bytes) if bytes.len() > BATCHED_BYTES_MAX => {
                drop(command);
                // No batch runs for this write. So update `was_leading` here.
                self.look_up_leader();
                return self.send_alone(bytes, Instant::now()).await;
            }
            checked => checked,
        };
        let (caller, reply) = oneshot::channel();
        if queue.send(Waiting { command: checked, timeout: self.timeout, caller }).is_err() {
            return self.write_alone(command, Instant::now()).await;
        }
        match reply.await.map_err(|_| Error::unknown(ABANDONED))? {
            Reply::Written(log_id, response) => Ok((log_id, response)),
            Reply::Failed(error) => Err(error),
            Reply::NotTaken(start) if self.left(start) <= PAUSE_MIN.min(self.timeout / 2) => {
                Err(self.timed_out("no leader has taken the command"))
            }
            Reply::NotTaken(start) => self.write_alone(command, start).await,
        }
    }

    /// Checks a command for the queue.
    fn check(&self, command: &R::Command) -> Result<Checked<R::Command>, Error> {
        let Link { host, codec, .. } = &*self.shared.link;
        if self.shared.was_leading.load(Relaxed)
            && let Some((copy, bytes)) = codec.commands.for_own_raft(command, host.call_bytes_max)
        {
            return Ok(Checked::Own(copy, bytes));
        }
        self.encode(command).map(Checked::Encoded)
    }

    /// Encodes a command for another node. Copies the result out of the pooled buffer, which a slow call would otherwise block.
    fn encode(&self, command: &R::Command) -> Result<Bytes, Error> {
        let commands = &self.shared.link.codec.commands;
        let bytes = commands.for_leader(command)?;
        if commands.write.is_none() {
            return Ok(bytes);
        }
        if bytes.len() > OUTBOX_BYTES / 4 {
            return Ok(Bytes::copy_from_slice(&bytes));
        }
        let outbox = &mut *lock(&self.shared.outbox);
        if outbox.capacity() < bytes.len() {
            outbox.reserve(OUTBOX_BYTES);
        }
        outbox.extend_from_slice(&bytes);
        Ok(outbox.split().freeze())
    }

    async fn write_alone(
        &self,
        command: R::Command,
        start: Instant,
    ) -> Result<(R::LogId, T), Error> {
        let Link { host, codec, .. } = &*self.shared.link;
        if let Some((leader, true)) = self.look_up_leader()
            && let Some((copy, _)) = codec.commands.for_own_raft(&command, host.call_bytes_max)
        {
            match timeout(self.left(start), self.shared.local.write(copy)).await {
                Ok(Ok(written)) => return Ok(written),
                Ok(Err(NotWritten::Refused(_))) => {}
                Ok(Err(NotWritten::Unknown(reason))) => {
                    return Err(Error::failed(&leader, reason));
                }
                Err(_) => return Err(self.unanswered(&leader)),
            }
        }
        let encoded = self.encode(&command)?;
        drop(command);
        self.send_alone(encoded, start).await
    }

    async fn send_alone(&self, command: Bytes, start: Instant) -> Result<(R::LogId, T), Error> {
        // This future is large. Without the box, it would also enlarge the future of every local write.
        let (leader, answer) = Box::pin(self.ask_leader(Some(command), start)).await?;
        self.read_response(&leader, answer)
    }

    fn read_response(&self, leader: &R::Id, answer: Answer) -> Result<(R::LogId, T), Error> {
        let (written, decode) =
            (self.shared.link.codec.read_written(answer), self.shared.responses.decode);
        let written = written.and_then(|(id, bytes)| Ok((id, decode(bytes)?)));
        written.map_err(|it| Error::failed(leader, format!("cannot decode the response: {it}")))
    }

    /// Returns the leader, and whether it is this forwarder's raft.
    fn look_up_leader(&self) -> Option<(R::Id, bool)> {
        let leader = self.shared.local.current_leader()?;
        let is_own = self.answers_for(&leader);
        self.shared.was_leading.store(is_own, Relaxed);
        Some((leader, is_own))
    }

    pub async fn ensure_linearizable(&self) -> Result<(), Error> {
        let start = Instant::now();
        let Shared { link, local, .. } = &*self.shared;
        loop {
            let (leader, answer) = self.ask_leader(None, start).await?;
            let mark = link.codec.read_confirmed(answer);
            let (count, has_log_id) = (mark.count, mark.log_id.is_some());
            let applied = tokio::select! {
                biased;
                applied = timeout(self.left(start), local.applied(mark)) => applied,
                // The answer has a number of entries but no log id. A new leader's log may stay shorter than that, so ask again.
                Some(_) = async { local.leader(Some(&leader)).await }, if !has_log_id => continue,
            };
            return match applied {
                Ok(applied) => applied.ok_or_else(Error::stopped),
                Err(_) => Err(self.timed_out(format_args!(
                    "this node has not applied the {count} entries of its leader, node {leader}"
                ))),
            };
        }
    }

    /// Returns whether a call to `node` would reach this forwarder's raft. The host may have stopped, or have a new network.
    fn answers_for(&self, node: &R::Id) -> bool {
        let Link { host, group, calls, .. } = &*self.shared.link;
        member(node) == self.shared.link.own()
            && host.groups.all().get(group).is_some_and(|it| Arc::ptr_eq(&it.calls, calls))
    }

    /// Sends a command or a read until a leader takes it.
    async fn ask_leader(
        &self,
        command: Option<Bytes>,
        start: Instant,
    ) -> Result<(R::Id, Answer), Error> {
        let (mut leader, mut pause) = (self.wait_for_leader(start).await?, PAUSE_MIN);
        loop {
            let attempt = tokio::select! {
                biased;
                attempt = self.ask(&leader, command.clone(), self.left(start)) => attempt,
                // An old leader may never answer. Only a read can be sent to the next one meanwhile.
                Some(next) = async { self.shared.local.leader(Some(&leader)).await }, if command.is_none() => {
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
            // A further attempt would time out at once. The caller would then not know whether the command is applied.
            if self.left(start) <= pause {
                let mut last = self.timed_out(error.text);
                if error.kind == ErrorKind::Refused {
                    last.kind = error.kind;
                }
                return Err(last);
            }
            pause = PAUSE_MAX.min(pause * 2);
        }
    }

    /// Returns whether the leader needs the old network. During a switch, the first request waits briefly for a dial.
    ///
    /// A call through raftwire would wait for a slow name lookup. The old network would start its own lookup only after that.
    async fn is_old(&self, leader: &R::Id, member: MemberId) -> bool {
        const DIAL_WAIT_MAX: Duration = Duration::from_millis(100);
        let (link, host) = (&self.shared.link, &self.shared.link.host);
        if host.is_switching.load(Relaxed)
            && host.transport.is_presumed_old(member).is_none()
            && link.dial(leader, member).is_ok()
        {
            let known = host.transport.presumption_changed(member, None);
            let _ = Box::pin(timeout(DIAL_WAIT_MAX, known)).await;
        }
        host.is_presumed_old(member)
    }

    async fn ask(
        &self,
        leader: &R::Id,
        command: Option<Bytes>,
        within: Duration,
    ) -> Result<Answer, Failure> {
        use CallErrorKind::{NameTooLong, RequestTooLarge, Stopped, Timeout, Unsupported};
        let (host, is_write) = (&self.shared.link.host, command.is_some());
        let failed =
            |kind: &CallErrorKind, may_have_run| Error::of_call(leader, kind, may_have_run);
        let passing = |reason| Failure::Passing(Error::unavailable(leader, reason));
        let route = self.shared.link.reach_leader(leader).map_err(passing)?;
        if self.is_old(leader, route.host).await {
            return Err(Failure::Final(Error::old_peer(leader)));
        }
        let name = if is_write { WRITE } else { READ };
        let call = host.transport.call_in(
            route.inbox,
            route.host,
            name,
            command.unwrap_or_default(),
            within,
        );
        let answer = call.await.map_err(|error| match error.kind {
            Timeout(_) if is_write && error.may_have_run => Failure::Final(self.unanswered(leader)),
            _ if is_write && error.may_have_run => Failure::Final(failed(&error.kind, true)),
            _ if host.has_met_old_peer(&error) => {
                // The transport watches a peer. So later requests need not wait for a dial of their own.
                let _ = self.shared.link.dial(leader, route.host);
                Failure::Final(Error::old_peer(leader))
            }
            NameTooLong | RequestTooLarge { .. } | Stopped | Unsupported => {
                Failure::Final(failed(&error.kind, false))
            }
            _ => Failure::Passing(failed(&error.kind, false).followed_by(error.circumstances())),
        })?;
        let unreadable = |it| Failure::Final(Error::new(ErrorKind::Failed, leader, it, is_write));
        match Answer::read(answer).map_err(unreadable)? {
            Answer { refusal: Some(reason), is_final: true, .. } => {
                Err(Failure::Final(Error::invalid(leader, reason)))
            }
            Answer { refusal: Some(reason), .. } => Err(passing(reason)),
            answer => Ok(answer),
        }
    }

    fn left(&self, start: Instant) -> Duration {
        self.timeout.saturating_sub(start.elapsed())
    }
}

impl<R: Release, T: Send + 'static> Forwarded for Shared<R, T> {
    fn answer(&self, name: &str, request: Bytes) -> BoxFuture<'_, Result<Bytes, BoxError>> {
        match name {
            WRITES => Box::pin(self.answer_batch(request)),
            REST => Box::pin(async move { self.parts.next(&request) }),
            WRITE => Box::pin(async move {
                let answer = match self.link.codec.commands.at_leader(request) {
                    Ok(command) => self.answer_of(self.local.write(command).await)?,
                    Err(error) => Answer::undecodable(&error),
                };
                Ok(answer.into_bytes())
            }),
            _ => Box::pin(async move {
                let answer = match self.restart.read(&*self.local).await {
                    Ok(log_id) => self.link.codec.confirmed(log_id.as_ref()),
                    Err(error) => Answer::refused(error.to_string(), false),
                };
                Ok(answer.into_bytes())
            }),
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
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
