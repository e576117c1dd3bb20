//! Passes the requests of other nodes to the raft of a group, and sends its answers.

use crate::appends::ENTRIES_MAX;
use crate::calls::REQUESTS_MAX;
use crate::host::Link;
use crate::types::{LogId, SnapshotData, TypeConfig, Vote, member_id};
use crate::wire::{self, append};
use futures_util::{FutureExt, StreamExt, stream};
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use openraft::storage::RaftStateMachine;
use openraft::{Raft, Snapshot};
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{Event, MessageHandler, SnapshotReader};
use std::collections::HashMap;
use std::io;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

/// How many votes, heartbeats and streams of a group may wait for its raft. Further ones get an error.
const TASKS_MAX: usize = 256;

/// A stream of appends ends after this long without one, so that an idle group has no task. The next append opens
/// another one, and the leader does not notice it.
const IDLE: Duration = Duration::from_secs(1);

const NOT_VALID: &str = "the request is not valid";

/// The call that a request belongs to.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Caller {
    peer: MemberId,
    number: MemberId,
}

/// A node may only speak for itself. openraft would become the leader if a committed vote named it.
fn is_own(vote: Vote, peer: MemberId) -> bool {
    member_id(vote.leader_id.node_id) == peer
}

fn read_append<C: TypeConfig>(peer: MemberId, message: Message) -> Option<AppendEntriesRequest<C>> {
    let message = Some(message).filter(|message| message.entries.len() <= ENTRIES_MAX)?;
    append::read_request(message).filter(|request| is_own(request.vote, peer))
}

fn read_vote<C: TypeConfig>(peer: MemberId, message: &Message) -> Option<VoteRequest<C>> {
    wire::read_vote_request(message).filter(|request| is_own(request.vote, peer))
}

impl Link {
    /// If the answer cannot be sent, the caller runs into its timeout.
    fn answer(&self, Caller { peer, number }: Caller, mut answer: Message) {
        answer.to = number;
        let _ = self.host.transport.send_in(self.group, peer, &answer);
    }

    /// Opens the streams with a leader that raft has accepted. Until then, each message is an HTTP request.
    fn follow(&self, leader: MemberId) {
        let _ = self.host.transport.adopt_remote(leader);
    }

    fn event(&self, event: &Event<'_>) {
        if let Event::Lost { peer, .. } = event {
            self.calls.fail(*peer);
        }
    }
}

/// The handler of a group that has no raft yet.
pub(crate) struct Idle(pub(crate) Link);

impl MessageHandler<Message> for Idle {
    fn message(&self, peer: MemberId, message: Message) {
        if message.message_type == wire::ANSWER {
            return self.0.calls.answer(peer, message);
        }
        let failure = wire::failure("the node has not called Network::serve yet");
        self.0.answer(Caller { peer, number: message.to }, failure);
    }

    fn event(&self, event: &Event<'_>) {
        self.0.event(event);
    }
}

/// The handler of a group with its raft.
pub(crate) struct Server<C: TypeConfig, S: RaftStateMachine<C>>(Arc<Shared<C, S>>);

type Streams<C> = HashMap<MemberId, (Caller, mpsc::Sender<AppendEntriesRequest<C>>)>;

struct Shared<C: TypeConfig, S: RaftStateMachine<C>> {
    link: Link,
    raft: Raft<C, S>,
    /// The newest stream of appends from each peer.
    streams: Mutex<Streams<C>>,
    tasks: Arc<Semaphore>,
}

impl<C: TypeConfig, S: RaftStateMachine<C>> Server<C, S> {
    pub(crate) fn new(link: Link, raft: Raft<C, S>) -> Self {
        let tasks = Arc::new(Semaphore::new(TASKS_MAX));
        Self(Arc::new(Shared { link, raft, streams: Mutex::default(), tasks }))
    }

    fn spawn(&self, caller: Caller, task: impl Future<Output = ()> + Send + 'static) {
        let Ok(permit) = self.0.tasks.clone().try_acquire_owned() else {
            return self
                .0
                .link
                .answer(caller, wire::failure("too many requests wait for the node"));
        };
        self.0.link.host.runtime.spawn(task.map(|()| drop(permit)));
    }

    /// Adds an append to the stream of its call. The first append of a call replaces the stream of the last one.
    fn append(&self, caller: Caller, mut request: AppendEntriesRequest<C>) {
        let mut streams = self.0.streams();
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
        self.spawn(caller, self.0.clone().serve_stream(caller, requests));
    }
}

impl<C: TypeConfig, S: RaftStateMachine<C>> Shared<C, S> {
    fn streams(&self) -> MutexGuard<'_, Streams<C>> {
        self.streams.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Passes the appends of a call to raft. One answer covers all results that are ready together.
    async fn serve_stream(
        self: Arc<Self>,
        caller: Caller,
        requests: mpsc::Receiver<AppendEntriesRequest<C>>,
    ) {
        let requests = stream::unfold(requests, |mut requests| async move {
            let next = match timeout(IDLE, requests.recv()).await {
                Ok(next) => next,
                Err(_) => {
                    requests.close();
                    requests.recv().await
                }
            };
            Some((next?, requests))
        });
        let mut results = pin!(self.raft.stream_append(requests).fuse());
        let (mut next, mut is_following) = (results.next().await, false);
        while let Some(Ok(Ok(mut acked))) = next {
            let mut count = 1;
            let mut ready = results.next().now_or_never();
            while let Some(Some(Ok(Ok(later)))) = ready {
                (acked, count, ready) = (later, count + 1, results.next().now_or_never());
            }
            if !std::mem::replace(&mut is_following, true) {
                self.link.follow(caller.peer);
            }
            self.link.answer(caller, append::answer::<C>(count, &Ok(acked)));
            next = match ready {
                Some(ready) => ready,
                None => results.next().await,
            };
        }
        if let Some(refused) = next {
            self.link
                .answer(caller, refused.map_or_else(wire::failure, |it| append::answer(1, &it)));
        }
        self.streams().retain(|_, (_, stream)| !stream.is_closed());
    }

    /// Returns the answer to a request that is a call of its own, or `None` if the request is not valid.
    async fn answer(&self, peer: MemberId, request: Message) -> Option<Message> {
        let raft = &self.raft;
        Some(match request.message_type {
            MessageType::HEARTBEAT => {
                let request = read_append(peer, request)?;
                let (prev, last) = (request.prev_log_id, append::last_log_id(&request));
                let result = raft.append_entries(request).await;
                let result = result.map(|response| response.into_stream_result(prev, last));
                if let Ok(Ok(_)) = result {
                    self.link.follow(peer);
                }
                result.map_or_else(wire::failure, |result| append::answer(1, &result))
            }
            MessageType::VOTE => {
                let result = raft.vote(read_vote(peer, &request)?).await;
                result.map_or_else(wire::failure, |response| wire::vote_answer(&response))
            }
            MessageType::PRE_VOTE => {
                let result = raft.pre_vote(read_vote(peer, &request)?).await;
                result.map_or_else(wire::failure, |response| wire::vote_answer(&response))
            }
            MessageType::TRANSFER_LEADER => {
                let result =
                    raft.handle_transfer_leader(wire::read_transfer_request(&request)?).await;
                result.map_or_else(wire::failure, |response| wire::transfer_answer(&response))
            }
            _ => return None,
        })
    }
}

impl<C: TypeConfig, S: RaftStateMachine<C, SnapshotData: SnapshotData>> MessageHandler<Message>
    for Server<C, S>
{
    fn message(&self, peer: MemberId, message: Message) {
        let caller = Caller { peer, number: message.to };
        match message.message_type {
            wire::ANSWER => self.0.link.calls.answer(peer, message),
            // `save_snapshot` has installed it.
            MessageType::SNAP => {}
            MessageType::APP => match read_append(peer, message) {
                Some(request) => self.append(caller, request),
                None => self.0.link.answer(caller, wire::failure(NOT_VALID)),
            },
            _ => {
                let shared = self.0.clone();
                self.spawn(caller, async move {
                    let answer = shared.answer(peer, message).await;
                    shared.link.answer(caller, answer.unwrap_or_else(|| wire::failure(NOT_VALID)));
                });
            }
        }
    }

    /// Installs the snapshot before it returns. So the transport reports no success earlier.
    fn save_snapshot(
        &self,
        peer: MemberId,
        request: &Message,
        reader: &mut SnapshotReader,
    ) -> io::Result<()> {
        let Shared { link, raft, .. } = &*self.0;
        // openraft panics at a snapshot that is newer than its leader.
        let read = wire::read_snapshot_request::<C>(request).filter(|(vote, meta)| {
            let fits = |id: LogId| id.leader_id <= vote.leader_id && id.index < u64::MAX;
            is_own(*vote, peer) && vote.committed && meta.last_log_id.is_none_or(fits)
        });
        let (vote, meta) = read.ok_or_else(|| io::Error::other(NOT_VALID))?;
        let snapshot = S::SnapshotData::receive(reader)?;
        // Read to the end of the body. Only that shows that the leader has not failed or canceled the snapshot.
        io::copy(reader, &mut io::sink())?;
        let installing = raft.install_full_snapshot(vote, Snapshot { meta, snapshot });
        let response = link.host.runtime.block_on(installing).map_err(io::Error::other)?;
        link.answer(Caller { peer, number: request.to }, wire::snapshot_answer(response.vote));
        Ok(())
    }

    fn event(&self, event: &Event<'_>) {
        self.0.link.event(event);
    }
}
