//! The follower's side of appends and heartbeats.

use super::bounds::RaftTypes;
use super::release::V010;
use super::wire;
use crate::group::limits::RequestKind;
use crate::group::local_node::LocalNode;
use crate::host::calls::{Caller, REQUESTS_MAX};
use crate::mutex::lock;
use crate::wire::append::Outcome;
use crate::wire::{STOPPED, failure};
use futures_util::{FutureExt, StreamExt, stream};
use openraft_010::Raft;
use openraft_010::raft::AppendEntriesRequest;
use openraft_010::storage::RaftStateMachine;
use raftwire::MemberId;
use raftwire::buf::Charge;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::internal::LazyTimer;
use std::collections::{HashMap, VecDeque};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// A stream of appends closes after this idle time, so that an idle group needs no task.
/// The next append opens a new stream. The leader does not notice that.
const IDLE: Duration = Duration::from_secs(1);

/// An append counts against the pool until raft has answered it. So a slow log holds back the leader.
type Queued<C> = (AppendEntriesRequest<C>, Option<Charge>);

type Streams<C> = HashMap<MemberId, (Caller, mpsc::Sender<Queued<C>>)>;

pub(crate) struct Follower<C: RaftTypes, S: RaftStateMachine<C>> {
    local: Arc<LocalNode<V010<C>>>,
    raft: Raft<C, S>,
    /// The newest stream of appends from each peer.
    streams: Mutex<Streams<C>>,
}

impl<C: RaftTypes, S: RaftStateMachine<C>> Follower<C, S> {
    pub(crate) fn new(local: Arc<LocalNode<V010<C>>>, raft: Raft<C, S>) -> Arc<Self> {
        Arc::new(Self { local, raft, streams: Mutex::default() })
    }

    /// Handles an append or a heartbeat.
    pub(crate) fn receive(self: &Arc<Self>, caller: Caller, mut message: Message) {
        let is_heartbeat = message.message_type == MessageType::HEARTBEAT;
        let charge = message.entries.take_charge();
        match self.local.read_append(caller.peer, message).map(wire::append_request) {
            Ok(request) if is_heartbeat => {
                self.local.spawn(
                    RequestKind::Heartbeat,
                    caller,
                    self.clone().answer_heartbeat(caller, request),
                );
            }
            Ok(request) => self.append(caller, (request, charge)),
            Err(refusal) => self.local.answer(caller, *refusal),
        }
    }

    async fn answer_heartbeat(self: Arc<Self>, caller: Caller, request: AppendEntriesRequest<C>) {
        let Self { local, raft, .. } = &*self;
        match raft.append_entries(request).await.map(wire::outcome) {
            Ok(outcome) => local.answer_append(caller, 1, &outcome),
            Err(_) => local.answer(caller, failure(STOPPED)),
        }
    }

    /// Passes an append from the leader to openraft.
    ///
    /// The leader sends many appends in one long RPC, and openraft reads them from one stream.
    /// When the leader starts a new RPC, this follower replaces that stream.
    fn append(self: &Arc<Self>, caller: Caller, mut request: Queued<C>) {
        let mut streams = lock(&self.streams);
        if let Some((_, stream)) = streams.get(&caller.peer).filter(|(known, _)| *known == caller) {
            match stream.try_send(request) {
                Err(mpsc::error::TrySendError::Closed(unsent)) => request = unsent,
                // Only a faulty leader fills the channel.
                _ => return,
            }
        }
        let (stream, requests) = mpsc::channel(REQUESTS_MAX);
        let _ = stream.try_send(request);
        streams.insert(caller.peer, (caller, stream));
        drop(streams);
        self.local.spawn(RequestKind::Append, caller, self.clone().serve_stream(caller, requests));
    }

    /// Passes the appends of a call to raft. One answer covers all results that are ready together.
    async fn serve_stream(
        self: Arc<Self>,
        caller: Caller,
        mut requests: mpsc::Receiver<Queued<C>>,
    ) {
        let Self { local, raft, .. } = &*self;
        let (mut timer, mut idle_since) = (LazyTimer::default(), None);
        let requests = stream::poll_fn(move |cx| {
            if let Poll::Ready(next) = requests.poll_recv(cx) {
                idle_since = None;
                return Poll::Ready(next);
            }
            ready!(timer.poll(*idle_since.get_or_insert_with(Instant::now) + IDLE, cx));
            requests.close();
            requests.poll_recv(cx)
        });
        let charges = Arc::new(Mutex::new(VecDeque::new()));
        let unanswered = charges.clone();
        let requests = requests.map(move |(request, charge)| {
            lock(&unanswered).push_back(charge);
            request
        });
        // A stream keeps the appends in order. Separate calls of `append_entries` could be reordered while raft's queue is full.
        // The leader would then assume that this follower has lost its log.
        let mut results = pin!(raft.stream_append(requests).fuse());
        let (mut next, mut is_following) = (results.next().await, false);
        while let Some(Ok(Ok(mut acked))) = next {
            let mut count = 1;
            let mut ready = results.next().now_or_never();
            while let Some(Some(Ok(Ok(later)))) = ready {
                (acked, count, ready) = (later, count + 1, results.next().now_or_never());
            }
            (0..count).for_each(|_| _ = lock(&charges).pop_front());
            if !std::mem::replace(&mut is_following, true) {
                local.follow(caller.peer);
            }
            local.answer(caller, local.codec.append_answer(count, &Outcome::Accepted(acked)));
            next = match ready {
                Some(ready) => ready,
                None => results.next().await,
            };
        }
        match next {
            Some(Ok(refusal)) => local.answer_append(caller, 1, &wire::outcome(refusal)),
            Some(Err(_)) => local.answer(caller, failure(STOPPED)),
            None => {}
        }
        lock(&self.streams).retain(|_, (_, stream)| !stream.is_closed());
    }
}
