//! The state that all clones and tasks of a forwarder share.

use super::local_raft::{LocalRaft, Written};
use super::order::{Checked, Command, WriteOrder};
use super::packing::Packing;
use super::queue;
use super::restart::RestartGuard;
use crate::error::{Error, ErrorKind};
use crate::format::{BoxError, Coder};
use crate::group::local_node::LocalNode;
use crate::group::placement::Route;
use crate::host::groups::OpenWrite;
use crate::mutex::lock;
use crate::wire::forwarded::Answer;
use crate::wire::id::member;
use crate::wire::release::{AppTypes, Release};
use bytes::{Bytes, BytesMut};
use raftwire::MemberId;
use raftwire::transport::internal::Answers;
use raftwire::transport::{Call, CallError, CallErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;

/// Commands up to this size share a block of memory. In the transport, answers do too.
const SHARED_BYTES_MAX: usize = 2 << 10;
const BLOCK_BYTES: usize = 8 << 10;

/// What all clones of a forwarder have in common.
pub(super) struct Shared<R: Release> {
    pub(super) local: Arc<LocalNode<R>>,
    pub(super) raft: Arc<dyn LocalRaft<R>>,
    pub(super) restart: RestartGuard<R>,
    pub(super) responses: Coder<R::Response>,
    pub(super) order: Mutex<WriteOrder<R>>,
    /// Whether this node was the leader at its last write.
    ///
    /// If true, the next write copies its command for the local raft. If false, it encodes the command for another node.
    /// An outdated value only makes that write slower.
    pub(super) was_leader: AtomicBool,
    /// Wakes the task that dispatches the writes.
    pub(super) wakes: mpsc::Sender<()>,
    /// Wakes the task that watches the deadlines.
    pub(super) has_earlier_deadline: Arc<Notify>,
    pub(super) collected: Mutex<Collected<R>>,
    pub(super) intake: queue::Sender<Request<R>>,
    pub(super) block: Mutex<BytesMut>,
    pub(super) packing: Mutex<Option<Packing<R::Command, R::Response>>>,
    /// Whether `packing` has `lengths`. If this is false, a write does not need to lock `packing`.
    pub(super) counts_responses: AtomicBool,
}

/// The command that a write keeps for retries, and an optional copy for the local raft.
type Prepared<R> = (Command<<R as AppTypes>::Command>, Option<Checked<R>>);

/// A write in the queue of the intake.
pub(super) struct Request<R: Release> {
    pub(super) owner: Owner,
    pub(super) copy: Option<Checked<R>>,
    /// The length of the encoded command.
    pub(super) length: usize,
}

pub(super) enum Owner {
    /// A write of this node: its number, and that of its current attempt.
    Own(u64, u32),
    Remote(Remote),
}

/// The write of another node. Dropping it fails the call.
pub(super) struct Remote {
    pub(super) call: Option<Call>,
    pub(super) _open: OpenWrite,
}

impl Drop for Remote {
    fn drop(&mut self) {
        self.call.take().inspect(|call| call.answer(Err("its forwarder has stopped".to_owned())));
    }
}

/// Buffers for undelivered results. The forwarder reuses them to avoid allocations.
pub(super) struct Collected<R: Release> {
    pub(super) own: Vec<(u64, Written<R>)>,
    pub(super) remote: Answers,
}

impl<R: Release> Default for Collected<R> {
    fn default() -> Self {
        Self { own: Vec::new(), remote: Answers::default() }
    }
}

/// A failed attempt.
pub(super) enum Failure {
    Final(Error),
    /// Another attempt is safe, and may succeed.
    Retryable(Error),
}

impl<R: Release> Shared<R> {
    pub(super) fn leads(&self) -> bool {
        self.raft.current_leader().is_some_and(|it| self.is_own(&it))
    }

    pub(super) fn is_own(&self, node: &R::Id) -> bool {
        member(node) == self.local.own()
    }

    /// Encodes a command for another node.
    pub(super) fn encode(&self, command: &R::Command) -> Result<Bytes, Error> {
        Ok(self.keep(self.local.codec.commands.for_leader(command)?))
    }

    /// Checks the command of a new write. If `is_own` is true, this also makes a copy for the local raft.
    pub(super) fn prepare(&self, command: R::Command, is_own: bool) -> Result<Prepared<R>, Error> {
        let (coder, bytes_max) = (&self.local.codec.commands, self.local.host.call_bytes_max);
        let Some((copy, bytes)) = is_own.then(|| coder.for_own_raft(&command, bytes_max)).flatten()
        else {
            return Ok((Command::Encoded(self.encode(&command)?), None));
        };
        // Drop a small command now, while it is in the cache. The allocator can then reuse its memory for the next one.
        let length = bytes.len();
        let is_small = length <= SHARED_BYTES_MAX;
        let kept =
            if is_small { Command::Encoded(self.keep(bytes)) } else { Command::Plain(command) };
        Ok((kept, Some((copy, length))))
    }

    /// Copies an encoded command out of its pooled buffer. Otherwise a slow write would keep that buffer in use.
    fn keep(&self, bytes: Bytes) -> Bytes {
        if self.local.codec.commands.write.is_none() {
            return bytes;
        }
        if bytes.len() > SHARED_BYTES_MAX {
            return Bytes::copy_from_slice(&bytes);
        }
        let block = &mut *lock(&self.block);
        if block.capacity() < bytes.len() {
            block.reserve(BLOCK_BYTES);
        }
        block.extend_from_slice(&bytes);
        block.split().freeze()
    }

    /// Returns whether a call to `node` would reach this forwarder's raft. The host may have stopped, or have a new network.
    pub(super) fn answers_for(&self, node: &R::Id) -> bool {
        let LocalNode { host, group, calls, .. } = &*self.local;
        self.is_own(node)
            && lock(&host.groups.all).get(group).is_some_and(|it| Arc::ptr_eq(&it.calls, calls))
    }

    pub(super) fn may_be_old(&self, member: MemberId) -> bool {
        let host = &self.local.host;
        host.is_switching.load(Relaxed) && host.transport.is_presumed_old(member).is_none()
    }

    /// During a switch, waits briefly for the dial that tells whether the leader needs the old network.
    ///
    /// A call through raftwire would wait for a slow name lookup. The old network would start its own lookup only after that.
    pub(super) async fn detect_old(&self, leader: &R::Id) {
        const DIAL_WAIT_MAX: Duration = Duration::from_millis(100);
        if self.local.host.is_switching.load(Relaxed)
            && let Ok(Route { host, .. }) = self.local.reach_leader(leader)
            && host != self.local.host.id
            && self.may_be_old(host)
            && self.local.dial(leader, host).is_ok()
        {
            let known = self.local.host.transport.presumed_old_changed(host, None);
            let _ = Box::pin(timeout(DIAL_WAIT_MAX, known)).await;
        }
    }

    pub(super) fn reach(&self, leader: &R::Id) -> Result<Route, Failure> {
        match self.local.reach_leader(leader) {
            Ok(route) if self.local.host.is_presumed_old(route.host) => {
                Err(Failure::Final(Error::old_peer(leader)))
            }
            route => route.map_err(|reason| Failure::Retryable(Error::unavailable(leader, reason))),
        }
    }

    pub(super) fn failure(&self, leader: &R::Id, error: &CallError, is_write: bool) -> Failure {
        use CallErrorKind::{NameTooLong, RequestTooLarge, Stopped, Unsupported};
        let failed = |may_have_run| Error::of_call(leader, &error.kind, may_have_run);
        match error.kind {
            _ if is_write && error.may_have_run => Failure::Final(failed(true)),
            _ if self.local.host.has_met_old_peer(error) => {
                // The transport watches a peer. So later requests need not wait for a dial of their own.
                let _ = self.local.dial(leader, error.peer);
                Failure::Final(Error::old_peer(leader))
            }
            NameTooLong | RequestTooLarge { .. } | Stopped | Unsupported => {
                Failure::Final(failed(false))
            }
            _ => Failure::Retryable(failed(false).followed_by(error.dial_details())),
        }
    }

    pub(super) fn read_answer(
        leader: &R::Id,
        answer: Bytes,
        is_write: bool,
    ) -> Result<Answer, Failure> {
        let unreadable = |it| Failure::Final(Error::new(ErrorKind::Failed, leader, it, is_write));
        match Answer::read(answer).map_err(unreadable)? {
            Answer { refusal: Some(reason), is_final: true, .. } => {
                Err(Failure::Final(Error::invalid(leader, reason)))
            }
            Answer { refusal: Some(reason), .. } => {
                Err(Failure::Retryable(Error::unavailable(leader, reason)))
            }
            answer => Ok(answer),
        }
    }
}

/// Whether a value decoded from `bytes` could keep a shared buffer of the connection allocated.
pub(super) fn may_pin<T>(bytes: &Bytes, coder: &Coder<T>) -> bool {
    coder.write.is_none() && bytes.len() <= SHARED_BYTES_MAX
}

/// Turns a panic in the application's format or packing into an error, so that it fails no other write.
pub(super) fn catch_panic<T>(run: impl FnOnce() -> Result<T, BoxError>) -> Result<T, BoxError> {
    catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| Err("the format has panicked".into()))
}
