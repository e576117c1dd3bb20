//! The node that a client of openraft calls.

use crate::format::BoxError;
use crate::group::link::Link;
use crate::group::places::Places;
use crate::group::replica::Route;
use crate::group::throttle::Throttle;
use crate::host::calls::{Call, Kind};
use crate::mutex::lock;
use crate::wire::id::{from_number, member_id};
use crate::wire::release::Release;
use crate::wire::{self, Ballot, Codec};
use raftwire::raftpb::Message;
use raftwire::transport::SendError;
use raftwire::transport::internal::Alarm;
use raftwire::{GroupId, MemberId};
use std::fmt::{self, Display};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// Why a call has failed. Each text names the node.
#[derive(Debug)]
pub enum Fault<I> {
    /// openraft waits before it tries again.
    Unreachable(String),
    /// The node may be up, but the request cannot be encoded, or the node has not passed it to its raft.
    Refused(String),
    /// The node is up, but has no place for the request now.
    Busy(String),
    /// openraft may try again at once.
    Broken(String),
    Timeout {
        local: I,
        target: I,
        timeout: Duration,
    },
}

pub struct Target<R: Release> {
    pub link: Arc<Link<R>>,
    pub node: R::Id,
    /// The host of the node.
    pub member: MemberId,
    pub(crate) inbox: GroupId,
    /// Whether the transport has accepted the node as a peer. A wrong address may be mended while a client lives.
    is_peer: AtomicBool,
    /// How many calls of appends have timed out.
    pub(crate) timeouts: AtomicU32,
    /// Whether the node has accepted the last append that it has answered.
    pub(crate) is_matched: AtomicBool,
    refusals: Throttle,
}

impl<R: Release> Target<R> {
    pub fn new(link: Arc<Link<R>>, id: R::Id, node: &R::Node) -> Self {
        lock(&link.recent).restart();
        // openraft may pass the node of an earlier membership.
        let is_newer = !link.is_served.load(Relaxed);
        let Route { host: member, inbox } = link.learn_node(&id, node, is_newer);
        link.host.directory.count_client(member, true);
        let is_peer = link.dial(&id, member).is_ok().into();
        Self {
            link,
            member,
            inbox,
            node: id,
            is_peer,
            timeouts: AtomicU32::new(0),
            is_matched: AtomicBool::new(false),
            refusals: Throttle::default(),
        }
    }

    pub const fn route(&self) -> Route {
        Route { host: self.member, inbox: self.inbox }
    }

    /// Returns [`Fault::Broken`] only if the queue is full.
    pub fn send(&self, call: &Call, mut request: Message) -> Result<(), Fault<R::Id>> {
        self.check()?;
        self.link.label(&mut request, call.number);
        let sent = self.link.host.transport.send_in(self.inbox, self.member, &request);
        sent.map_err(|error| match error {
            SendError::QueueFull => {
                self.broken(self.link.host.transport.explain(self.member, error))
            }
            SendError::UnknownPeer if !self.link.host.transport.is_banned(self.member) => {
                self.is_peer.store(false, Relaxed);
                self.lost(&error.to_string())
            }
            _ => self.lost(&error.to_string()),
        })
    }

    pub(crate) fn check(&self) -> Result<(), Fault<R::Id>> {
        if !self.is_peer.load(Relaxed) {
            self.link.dial(&self.node, self.member).map_err(|fault| self.unreachable(fault))?;
            self.is_peer.store(true, Relaxed);
        }
        Ok(())
    }

    /// Returns what `read` finds in an answer. There is no answer if a request was lost.
    pub fn read_answer<T>(
        &self,
        answer: Option<Message>,
        read: impl FnOnce(&Codec<R>, &Message) -> Result<T, BoxError>,
    ) -> Result<T, Fault<R::Id>> {
        let answer = answer.ok_or_else(|| self.lost("messages to the node were lost"))?;
        match wire::read_failure(&answer) {
            Some(failure) if Places::were_full(&failure) => Err(Fault::Busy(self.record(failure))),
            Some(failure) => Err(self.refused(failure)),
            None if answer.reject && answer.context == wire::lost_answers().context => {
                Err(self.broken("it has lost answers"))
            }
            None => read(&self.link.codec, &answer)
                .map_err(|error| self.broken(format_args!("the answer is not valid: {error}"))),
        }
    }

    /// Sends a request that has one answer, and returns what `read` finds in it.
    pub async fn call<T>(
        &self,
        request: Result<Message, BoxError>,
        within: Duration,
        read: impl FnOnce(&Codec<R>, &Message) -> Result<T, BoxError>,
    ) -> Result<T, Fault<R::Id>> {
        self.call_with(&mut Alarm::default(), request, within, read).await
    }

    /// Asks for the node's vote. `vote` is that of this candidate, or `None` for a pre-vote.
    pub async fn ask_for_vote(
        &self,
        vote: Option<R::Vote>,
        request: Result<Message, BoxError>,
        within: Duration,
    ) -> Result<Ballot<R>, Fault<R::Id>> {
        let answer = self.call(request, within, Codec::read_vote_answer).await;
        vote.inspect(|vote| lock(&self.link.leaders).asked(vote, answer.is_ok()));
        answer
    }

    /// Does what [`call`](Self::call) does, with a timer that the caller keeps.
    pub async fn call_with<T>(
        &self,
        alarm: &mut Alarm,
        request: Result<Message, BoxError>,
        within: Duration,
        read: impl FnOnce(&Codec<R>, &Message) -> Result<T, BoxError>,
    ) -> Result<T, Fault<R::Id>> {
        let call = self.link.calls.open(self.member, Kind::Request);
        self.send(&call, request.map_err(|error| self.unreachable(error))?)?;
        let answer = call.answer(alarm, Instant::now().checked_add(within)).await;
        self.read_answer(answer.ok_or_else(|| self.timed_out(within))?, read)
    }

    fn lost(&self, what: &str) -> Fault<R::Id> {
        let host = &self.link.host;
        let fault = host.directory.fault(self.member);
        self.unreachable(fault.unwrap_or_else(|| host.fallback.explain(self.member, what)))
    }

    pub fn unreachable(&self, reason: impl Display) -> Fault<R::Id> {
        Fault::Unreachable(self.record(reason))
    }

    pub(crate) fn refused(&self, reason: impl Display) -> Fault<R::Id> {
        Fault::Refused(self.record(reason))
    }

    /// Keeps a fault for the errors of the forwarder, and returns its text.
    fn record(&self, reason: impl Display) -> String {
        let text = format!("node {}: {reason}", self.node);
        *lock(&self.link.last_fault) = Some((Instant::now(), text.clone()));
        text
    }

    /// Logs a refusal of entries. openraft's own line is lost among those for each node that is down.
    pub(crate) fn warn(&self, fault: &Fault<R::Id>) {
        if let Fault::Refused(reason) = fault
            && self.refusals.allows()
        {
            let peer = self.link.host.transport.config().names.of(self.member);
            tracing::warn!(group = self.link.group.0, %peer, reason, "cannot replicate to a node");
        }
    }

    pub fn broken(&self, reason: impl Display) -> Fault<R::Id> {
        Fault::Broken(format!("node {}: {reason}", self.node))
    }

    pub fn timed_out(&self, timeout: Duration) -> Fault<R::Id> {
        // openraft's timeout error needs the id of this node. If the member id is a hash, that id is unknown.
        match from_number(member_id(self.link.own().0).0) {
            Some(local) => Fault::Timeout { local, target: self.node.clone(), timeout },
            None => self.broken(format_args!("no answer within {timeout:?}")),
        }
    }
}

impl<R: Release> Drop for Target<R> {
    fn drop(&mut self) {
        self.link.host.directory.count_client(self.member, false);
    }
}

impl<R: Release> fmt::Debug for Target<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("group", &self.link.group)
            .field("node", &self.node)
            .finish_non_exhaustive()
    }
}
