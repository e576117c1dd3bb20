//! The node that a client of openraft calls.

use crate::format::BoxError;
use crate::group::limits::RequestLimits;
use crate::group::local_node::LocalNode;
use crate::group::placement::Route;
use crate::group::throttle::Throttle;
use crate::host::calls::{Call, Kind};
use crate::mutex::lock;
use crate::wire::id::{from_number, member_id};
use crate::wire::release::Release;
use crate::wire::votes::VoteAnswer;
use crate::wire::{self, Codec};
use raftwire::raftpb::Message;
use raftwire::transport::SendError;
use raftwire::transport::internal::LazyTimer;
use raftwire::{GroupId, MemberId};
use std::fmt::{self, Display};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// Why a call has failed. Each text names the node.
#[derive(Debug)]
pub(crate) enum RpcFailure<I> {
    /// openraft waits before it tries again.
    Unreachable(String),
    /// The node may be up, but the request cannot be encoded, or the node has not passed it to its raft.
    Refused(String),
    /// The node is up, but too many requests wait for it.
    Busy(String),
    /// openraft may try again at once.
    Broken(String),
    Timeout {
        id: I,
        target: I,
        timeout: Duration,
    },
}

pub(crate) struct Target<R: Release> {
    pub(crate) local: Arc<LocalNode<R>>,
    pub(crate) node: R::Id,
    /// The host of the node.
    pub(crate) member: MemberId,
    pub(crate) inbox: GroupId,
    /// Whether the transport has accepted the node as a peer. A wrong address may be mended while a client lives.
    is_peer: AtomicBool,
    /// How many calls of appends have timed out.
    pub(crate) timeouts: AtomicU32,
    /// Whether the node has accepted the last append that it has answered, and no message was lost since.
    pub(crate) is_matched: AtomicBool,
    refusals: Throttle,
}

impl<R: Release> Target<R> {
    pub(crate) fn new(local: Arc<LocalNode<R>>, id: R::Id, node: &R::Node) -> Self {
        lock(&local.recent).restart();
        // openraft may pass the node of an earlier membership.
        let is_newer = !local.is_served.load(Relaxed);
        let Route { host: member, inbox } = local.learn_node(&id, node, is_newer);
        local.host.directory.count_client(member, true);
        let is_peer = local.dial(&id, member).is_ok().into();
        Self {
            local,
            member,
            inbox,
            node: id,
            is_peer,
            timeouts: AtomicU32::new(0),
            is_matched: AtomicBool::new(false),
            refusals: Throttle::default(),
        }
    }

    pub(crate) const fn route(&self) -> Route {
        Route { host: self.member, inbox: self.inbox }
    }

    /// Returns [`RpcFailure::Broken`] only if the queue is full.
    pub(crate) fn send(&self, call: &Call, mut request: Message) -> Result<(), RpcFailure<R::Id>> {
        self.check()?;
        self.local.label(&mut request, call.number);
        let sent = self.local.host.transport.send_in(self.inbox, self.member, &request);
        sent.map_err(|error| match error {
            SendError::QueueFull => {
                self.broken(self.local.host.transport.explain(self.member, error))
            }
            SendError::UnknownPeer if !self.local.host.transport.is_banned(self.member) => {
                self.is_peer.store(false, Relaxed);
                self.lost(&error.to_string())
            }
            _ => self.lost(&error.to_string()),
        })
    }

    pub(crate) fn check(&self) -> Result<(), RpcFailure<R::Id>> {
        if !self.is_peer.load(Relaxed) {
            self.local.dial(&self.node, self.member).map_err(|fault| self.unreachable(fault))?;
            self.is_peer.store(true, Relaxed);
        }
        Ok(())
    }

    /// Returns what `read` finds in an answer. There is no answer if a request was lost.
    pub(crate) fn read_answer<T>(
        &self,
        answer: Option<Message>,
        read: impl FnOnce(&Codec<R>, &Message) -> Result<T, BoxError>,
    ) -> Result<T, RpcFailure<R::Id>> {
        let answer = answer.ok_or_else(|| self.lost("messages to the node were lost"))?;
        match wire::read_failure(&answer) {
            Some(failure) if RequestLimits::were_full(&failure) => {
                Err(RpcFailure::Busy(self.record(failure)))
            }
            Some(failure) => Err(self.refused(failure)),
            None if answer.reject && answer.context == wire::lost_answers().context => {
                Err(self.broken("it has lost answers"))
            }
            None => read(&self.local.codec, &answer)
                .map_err(|error| self.broken(format_args!("the answer is not valid: {error}"))),
        }
    }

    /// Sends a request that has one answer, and returns what `read` finds in it.
    pub(crate) async fn call<T>(
        &self,
        request: Result<Message, BoxError>,
        within: Duration,
        read: impl FnOnce(&Codec<R>, &Message) -> Result<T, BoxError>,
    ) -> Result<T, RpcFailure<R::Id>> {
        self.call_with(&mut LazyTimer::default(), request, within, read).await
    }

    /// Asks for the node's vote. `vote` is that of this candidate, or `None` for a pre-vote.
    pub(crate) async fn ask_for_vote(
        &self,
        vote: Option<R::Vote>,
        request: Result<Message, BoxError>,
        within: Duration,
    ) -> Result<VoteAnswer<R>, RpcFailure<R::Id>> {
        let answer = self.call(request, within, Codec::read_vote_answer).await;
        vote.inspect(|vote| lock(&self.local.leaders).asked(vote, answer.is_ok()));
        answer
    }

    /// Does what [`call`](Self::call) does, with a timer that the caller keeps.
    pub(crate) async fn call_with<T>(
        &self,
        timer: &mut LazyTimer,
        request: Result<Message, BoxError>,
        within: Duration,
        read: impl FnOnce(&Codec<R>, &Message) -> Result<T, BoxError>,
    ) -> Result<T, RpcFailure<R::Id>> {
        let call = self.local.calls.open(self.member, Kind::Request);
        self.send(&call, request.map_err(|error| self.unreachable(error))?)?;
        let answer = call.answer(timer, Instant::now().checked_add(within)).await;
        self.read_answer(answer.ok_or_else(|| self.timed_out(within))?, read)
    }

    fn lost(&self, what: &str) -> RpcFailure<R::Id> {
        // Send an empty append before the next large one. A large append could stay queued after its call has failed,
        // and openraft would then send the same entries again.
        self.is_matched.store(false, Relaxed);
        let host = &self.local.host;
        let fault = host.directory.fault(self.member);
        self.unreachable(fault.unwrap_or_else(|| host.fallback.explain(self.member, what)))
    }

    pub(crate) fn unreachable(&self, reason: impl Display) -> RpcFailure<R::Id> {
        RpcFailure::Unreachable(self.record(reason))
    }

    pub(crate) fn refused(&self, reason: impl Display) -> RpcFailure<R::Id> {
        RpcFailure::Refused(self.record(reason))
    }

    /// Keeps a fault for the errors of the forwarder, and returns its text.
    fn record(&self, reason: impl Display) -> String {
        let text = format!("node {}: {reason}", self.node);
        *lock(&self.local.last_fault) = Some((Instant::now(), text.clone()));
        text
    }

    /// Logs a refusal of entries. openraft's own line is lost among those for each node that is down.
    pub(crate) fn warn(&self, fault: &RpcFailure<R::Id>) {
        if let RpcFailure::Refused(reason) = fault
            && self.refusals.allows()
        {
            let peer = self.local.host.transport.config().names.of(self.member);
            tracing::warn!(group = self.local.group.0, %peer, reason, "cannot replicate to a node");
        }
    }

    pub(crate) fn broken(&self, reason: impl Display) -> RpcFailure<R::Id> {
        RpcFailure::Broken(format!("node {}: {reason}", self.node))
    }

    pub(crate) fn timed_out(&self, timeout: Duration) -> RpcFailure<R::Id> {
        // openraft's timeout error needs the id of this node. If the member id is a hash, that id is unknown.
        match from_number(member_id(self.local.own().0).0) {
            Some(id) => RpcFailure::Timeout { id, target: self.node.clone(), timeout },
            None => self.broken(format_args!("no answer within {timeout:?}")),
        }
    }
}

impl<R: Release> Drop for Target<R> {
    fn drop(&mut self) {
        self.local.host.directory.count_client(self.member, false);
    }
}

impl<R: Release> fmt::Debug for Target<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("group", &self.local.group)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}
