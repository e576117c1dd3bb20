//! The queues in front of the member's loop, and the state that the loop publishes.

use super::waiters::Answer;
use crate::membership::MemberChange;
use crate::node_core::{
    Confirmation, FinishedJob, NodeCore, NodeError, ProposeError, ReadError, SnapshotDir, Status,
};
use crate::request_ids::RequestIds;
use crate::state_machine::StateMachine;
use crate::trace::Recorder;
use bytes::{Bytes, BytesMut};
use raftwire::MemberId;
use raftwire::raftpb::{Entry, Message, MessageType};
use raftwire_raft::Progress;
use raftwire_storage::snap::ReceivedState;
use std::collections::VecDeque;
use std::task::{Context, Poll, Waker};
use sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::{Notify, oneshot, watch};
use tokio::time::Instant;

// The tests in `etcd/races` switch threads at each lock and each atomic operation.
#[cfg(all(test, shuttle))]
use shuttle::sync;
#[cfg(not(all(test, shuttle)))]
use std::sync;

/// A client's request for the state machine.
pub(super) struct QueuedRequest<O> {
    pub(super) request: u64,
    pub(super) data: Bytes,
    /// The channel for the result. If a caller proposes several requests together, only the last one has a channel.
    pub(super) answer: Option<Answer<Result<O, ProposeError>>>,
    /// When the client made the request, or 0 if times are not recorded.
    pub(super) proposed_ns: u64,
    term: Option<u64>,
}

impl<O> QueuedRequest<O> {
    /// Returns whether the request is bound to another term than the current one.
    pub(super) fn is_outdated(&self, term: u64) -> bool {
        self.term.is_some_and(|bound| bound != term)
    }

    /// Returns whether the caller has given up.
    fn is_abandoned(&self) -> bool {
        self.answer.as_ref().is_some_and(Answer::is_closed)
    }
}

/// When a proposal may enter the log.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProposeOptions {
    /// Whether the request passes those that wait for an overloaded log. It must be short.
    pub is_urgent: bool,
    /// The only term in which the request may enter the log. In any other term it is [dropped](ProposeError::Dropped).
    ///
    /// The status then shows the later term already. At a follower, the option needs
    /// [`answers_each_request`](crate::StartOptions::answers_each_request).
    pub term: Option<u64>,
}

/// A client's request for the member itself.
pub(super) enum ClientRequest {
    Read { answer: Answer<Result<(), ReadError>> },
    ReadLocally { answer: Answer<Result<(), ReadError>> },
    Change { change: MemberChange, answer: Answer<Result<(), ProposeError>> },
    Campaign,
    Snapshot,
    TransferLeader { to: MemberId },
    HandOver { choose: Choice, answer: Answer<Option<MemberId>> },
    Stop,
}

type Choice = Box<dyn FnOnce(&[Progress]) -> Option<MemberId> + Send>;

impl ClientRequest {
    /// Returns whether the caller has given up.
    fn is_abandoned(&self) -> bool {
        match self {
            Self::Read { answer } | Self::ReadLocally { answer } => answer.is_closed(),
            Self::Change { answer, .. } => answer.is_closed(),
            Self::HandOver { answer, .. } => answer.is_closed(),
            _ => false,
        }
    }
}

/// An input from the transport or from a job.
pub(super) enum Input<S: StateMachine> {
    Message {
        message: Message,
        received_ns: u64,
    },
    /// A `MsgSnap`, and the state that followed it.
    Snapshot {
        message: Message,
        state: ReceivedState,
    },
    Unreachable(MemberId),
    StreamEnded(MemberId),
    /// The transfer of a snapshot to a peer has ended.
    SnapshotSent {
        peer: MemberId,
        is_received: bool,
    },
    FinishedJob(Box<Result<FinishedJob<S>, NodeError>>),
    /// A peer says that this member was removed.
    Removed,
}

/// Everything that waits for the loop.
pub(super) struct Queues<S: StateMachine> {
    /// The proposals for the next turn.
    pub(super) proposals: Vec<QueuedRequest<S::Outcome>>,
    /// The proposals that wait until the log has room.
    held: VecDeque<QueuedRequest<S::Outcome>>,
    pub(super) requests: Vec<ClientRequest>,
    pub(super) inputs: Vec<Input<S>>,
    /// The memory that proposals are encoded into.
    encoded: BytesMut,
    /// The size of `held`.
    proposed_bytes: usize,
    /// Stream readers that wait until the loop has taken the inputs.
    readers: Vec<Waker>,
}

impl<S: StateMachine> Queues<S> {
    /// Drops the proposals that are bound to another term than the current one.
    pub(super) fn drop_outdated(&mut self, term: u64) {
        for proposal in self.proposals.extract_if(.., |it| it.is_outdated(term)) {
            // An error means that the client has left.
            let _ = proposal.answer.map(|it| it.send(Err(ProposeError::Dropped)));
        }
    }
}

/// The size of an allocation that many proposals share. This wastes little memory, because the log
/// drops neighbouring entries at about the same time.
const ENCODED_BYTES: usize = 64 << 10;
/// With less room than this, the next proposal gets a new allocation.
const ENCODED_BYTES_MIN: usize = 1 << 10;

/// How many bytes of proposals may wait for the loop.
///
/// The loop may write all of them to disk at once, which should take less than an election timeout.
const PROPOSED_BYTES_MAX: usize = 64 << 20;
/// How many proposals of a turn may pass the others. Further ones wait with them.
const FIRST_PROPOSALS_MAX: usize = 64;
/// How many bytes of received messages may wait for the loop. Above this limit no stream is read.
const RECEIVED_BYTES_MAX: usize = 16 << 20;

/// Returns what a proposal counts against [`PROPOSED_BYTES_MAX`]. A single large one leaves room for others.
fn counted_bytes(data: &[u8]) -> usize {
    data.len().min(PROPOSED_BYTES_MAX / 2)
}

impl<S: StateMachine> Default for Queues<S> {
    fn default() -> Self {
        Self {
            proposals: Vec::new(),
            held: VecDeque::new(),
            requests: Vec::new(),
            inputs: Vec::new(),
            encoded: BytesMut::new(),
            proposed_bytes: 0,
            readers: Vec::new(),
        }
    }
}

pub(super) struct Mailbox<S: StateMachine> {
    pub(super) machine: Arc<S>,
    pub(super) status: watch::Sender<Status>,
    pub(super) recorder: Recorder,
    pub(super) snapshot_dir: SnapshotDir,
    pub(super) open_streams: AtomicUsize,
    pub(super) syncs: AtomicU64,
    pub(super) ticks: AtomicU64,
    /// The tick until which the current election may take, or 0. It changes only while `status` is locked.
    pub(super) election_end: AtomicU64,
    pub(super) confirmation: watch::Sender<Option<Confirmation<Instant>>>,
    /// Whether a client may know of entries that this member has not applied.
    pub(super) has_backlog: AtomicBool,
    /// Notified when messages to the leader may be lost.
    pub(super) broken_link: Notify,
    last_tick: Mutex<Instant>,
    ids: Arc<RequestIds>,
    queues: Mutex<Queues<S>>,
    /// The size of the received messages that wait for the loop.
    received_bytes: AtomicUsize,
    /// Whether a wake-up of the raft loop is pending. The loop clears this flag when it reads the queues.
    is_woken: AtomicBool,
    notify: Notify,
    /// `Some` once the member has ended, with the error if there was one.
    end: watch::Sender<Option<Option<Arc<NodeError>>>>,
}

impl<S: StateMachine> std::fmt::Debug for Mailbox<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mailbox").finish_non_exhaustive()
    }
}

impl<S: StateMachine> Mailbox<S> {
    pub(super) fn new(core: &NodeCore<S>) -> Self {
        let mut status = Status::default();
        core.update_status(&mut status);
        core.update_voters(&mut status);
        Self {
            machine: core.machine().clone(),
            status: watch::Sender::new(status),
            recorder: core.recorder.clone(),
            snapshot_dir: core.snapshot_dir().clone(),
            open_streams: AtomicUsize::new(0),
            syncs: AtomicU64::new(0),
            ticks: AtomicU64::new(0),
            election_end: AtomicU64::new(0),
            confirmation: watch::Sender::new(None),
            has_backlog: AtomicBool::new(true),
            broken_link: Notify::new(),
            last_tick: Mutex::new(Instant::now()),
            ids: core.ids(),
            queues: Mutex::default(),
            received_bytes: AtomicUsize::new(0),
            is_woken: AtomicBool::new(false),
            notify: Notify::new(),
            end: watch::Sender::new(None),
        }
    }

    pub(super) fn last_tick(&self) -> MutexGuard<'_, Instant> {
        self.last_tick.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn queues(&self) -> MutexGuard<'_, Queues<S>> {
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Encodes a request with a new id, and queues it for the loop.
    pub(super) fn propose(
        &self,
        options: ProposeOptions,
        encode: impl FnOnce(u64, &mut BytesMut),
    ) -> oneshot::Receiver<Result<S::Outcome, ProposeError>> {
        self.propose_group(options, std::iter::once(encode))
    }

    /// Queues requests together, and returns the answer to the last one.
    pub(super) fn propose_group(
        &self,
        options: ProposeOptions,
        mut group: impl ExactSizeIterator<Item = impl FnOnce(u64, &mut BytesMut)>,
    ) -> oneshot::Receiver<Result<S::Outcome, ProposeError>> {
        let proposed_ns = self.recorder.moment().unwrap_or_default();
        let (answer, receiver) = oneshot::channel();
        let mut queues = self.queues();
        if self.has_ended() {
            return receiver;
        }
        let Queues { proposals, held, encoded, proposed_bytes, .. } = &mut *queues;
        let is_first = options.is_urgent && proposals.len() < FIRST_PROPOSALS_MAX;
        if !is_first && *proposed_bytes > PROPOSED_BYTES_MAX {
            let _ = answer.send(Err(ProposeError::TooManyRequests));
            return receiver;
        }
        let mut answer = Some(answer);
        while let Some(encode) = group.next() {
            if encoded.capacity() < ENCODED_BYTES_MIN {
                *encoded = BytesMut::with_capacity(ENCODED_BYTES);
            }
            let request = self.next_id();
            encode(request, encoded);
            let (data, answer) = (encoded.split().freeze(), answer.take_if(|_| group.len() == 0));
            let proposal = QueuedRequest { request, data, answer, proposed_ns, term: options.term };
            if is_first {
                proposals.push(proposal);
            } else {
                *proposed_bytes += counted_bytes(&proposal.data);
                held.push_back(proposal);
            }
        }
        drop(queues);
        self.wake();
        receiver
    }

    /// Queues a request that has an answer.
    pub(super) fn ask<T>(
        &self,
        request: impl FnOnce(Answer<T>) -> ClientRequest,
    ) -> oneshot::Receiver<T> {
        let (answer, receiver) = oneshot::channel();
        self.request(request(answer));
        receiver
    }

    /// Queues a request. If the member has ended, drops it, and the client's channel closes.
    pub(super) fn request(&self, request: ClientRequest) {
        let mut queues = self.queues();
        if !self.has_ended() {
            let requests = &mut queues.requests;
            // While the log hangs, nobody empties the queue. Reads that have timed out must not make it grow.
            if requests.len() == requests.capacity() {
                requests.retain(|it| !it.is_abandoned());
                requests.reserve(requests.len());
            }
            requests.push(request);
            drop(queues);
            self.wake();
        }
    }

    /// Queues an input. Call [`wake`](Self::wake) after the last one.
    pub(super) fn add_input(&self, input: Input<S>) {
        let bytes = match &input {
            Input::Message { message, .. } => bytes_of(message),
            _ => 0,
        };
        let mut queues = self.queues();
        queues.inputs.push(input);
        self.received_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns `Ready` if another message may be received. Otherwise wakes the reader once the loop
    /// has taken the queues.
    ///
    /// This cannot deadlock, because the raft loop waits at most one tick for messages from peers.
    pub(super) fn poll_ready(&self, cx: &Context<'_>) -> Poll<()> {
        let is_ready = || self.received_bytes.load(Ordering::Relaxed) < RECEIVED_BYTES_MAX;
        if is_ready() {
            return Poll::Ready(());
        }
        let mut queues = self.queues();
        if is_ready() {
            return Poll::Ready(());
        }
        queues.readers.push(cx.waker().clone());
        Poll::Pending
    }

    /// Wakes the raft loop, unless a wake-up is already pending.
    pub(super) fn wake(&self) {
        if !self.is_woken.swap(true, Ordering::AcqRel) {
            self.notify.notify_one();
        }
    }

    pub(super) async fn woken(&self) {
        self.notify.notified().await;
    }

    /// Returns whether [`swap`](Self::swap) would find nothing.
    pub(super) fn is_empty(&self, room: usize) -> bool {
        let queues = self.queues();
        (room == 0 || queues.held.is_empty())
            && queues.proposals.is_empty()
            && queues.requests.is_empty()
            && queues.inputs.is_empty()
    }

    /// Takes the answers to the heartbeats of `term`. All other inputs stay in the queue.
    pub(super) fn take_heartbeat_answers(&self, term: u64) -> Vec<Input<S>> {
        // Clear the flag, so that the next heartbeat answer wakes the raft loop.
        self.is_woken.store(false, Ordering::Release);
        let is_answer = |input: &mut Input<S>| {
            matches!(input, Input::Message { message, .. }
                if message.message_type == MessageType::HEARTBEAT_RESP && message.term == term)
        };
        self.queues().inputs.extract_if(.., is_answer).collect()
    }

    /// Swaps the queues with the empty ones of the loop. The log has `room` for normal proposals.
    ///
    /// Drops the requests whose callers have given up. Such a write could undo a newer one of the same client.
    pub(super) fn swap(&self, taken: &mut Queues<S>, mut room: usize) {
        self.is_woken.store(false, Ordering::Release);
        let mut queues = self.queues();
        std::mem::swap(&mut queues.proposals, &mut taken.proposals);
        std::mem::swap(&mut queues.requests, &mut taken.requests);
        std::mem::swap(&mut queues.inputs, &mut taken.inputs);
        taken.proposals.retain(|it| !it.is_abandoned());
        taken.requests.retain(|it| !it.is_abandoned());
        while room > 0
            && let Some(proposal) = queues.held.pop_front()
        {
            queues.proposed_bytes -= counted_bytes(&proposal.data);
            if !proposal.is_abandoned() {
                taken.proposals.push(proposal);
                room -= 1;
            }
        }
        self.received_bytes.store(0, Ordering::Relaxed);
        queues.readers.drain(..).for_each(Waker::wake);
    }

    pub(super) fn next_id(&self) -> u64 {
        self.ids.next()
    }

    fn has_ended(&self) -> bool {
        self.end.borrow().is_some()
    }

    /// Publishes that the member has ended, and drops everything that still waits.
    pub(super) fn end(&self, error: Option<NodeError>) {
        // With the lock held, no request can be added between these two steps.
        let mut queues = self.queues();
        self.end.send_replace(Some(error.map(Arc::new)));
        *queues = Queues::default();
    }

    pub(super) async fn ended(&self) -> Option<Arc<NodeError>> {
        let mut end = self.end.subscribe();
        match end.wait_for(Option::is_some).await {
            Ok(end) => end.clone().flatten(),
            Err(_) => None,
        }
    }
}

/// Returns about how much memory a message takes.
fn bytes_of(message: &Message) -> usize {
    let len = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let entries = message.entries.iter().map(|entry| size_of::<Entry>() + len(&entry.data));
    size_of::<Message>() + len(&message.context) + entries.sum::<usize>()
}

#[cfg(test)]
#[cfg(shuttle)]
#[path = "../../../races/mailbox.rs"]
mod races;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::NodeConfig;
    use crate::state_machine::tests::Tally;
    use raftwire::ClusterId;
    use raftwire_storage::disk::{Disk, OsDisk};
    use std::task::Wake;

    const NORMAL: ProposeOptions = ProposeOptions { is_urgent: false, term: None };
    const URGENT: ProposeOptions = ProposeOptions { is_urgent: true, term: None };

    #[derive(Default)]
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn core() -> NodeCore<Tally> {
        let dir = tempfile::tempdir().unwrap();
        let mut config = NodeConfig::new(MemberId(1), ClusterId(1), dir.path());
        config.join = true;
        config.wal.segment_bytes = 64 << 10;
        let disk: Arc<dyn Disk> = Arc::new(OsDisk::new());
        NodeCore::open(config, &Default::default(), Tally::open, &disk, 1).unwrap()
    }

    fn mailbox() -> Mailbox<Tally> {
        Mailbox::new(&core())
    }

    #[test]
    fn streams_are_read_again_once_the_loop_has_taken_the_inputs() {
        let mailbox = mailbox();
        let woken = Arc::new(Woken::default());
        let waker = Waker::from(woken.clone());
        let cx = Context::from_waker(&waker);
        let context = Bytes::from(vec![0; RECEIVED_BYTES_MAX / 4]);
        for _ in 0..4 {
            assert!(mailbox.poll_ready(&cx).is_ready());
            let context = Some(context.clone());
            let message = Message { context, ..Message::default() };
            mailbox.add_input(Input::Message { message, received_ns: 0 });
        }
        assert!(mailbox.poll_ready(&cx).is_pending());
        assert!(!woken.0.load(Ordering::Relaxed));
        mailbox.swap(&mut Queues::default(), 0);
        assert!(woken.0.load(Ordering::Relaxed));
        assert!(mailbox.poll_ready(&cx).is_ready());
    }

    #[test]
    fn only_answers_to_heartbeats_of_the_term_overtake_other_inputs() {
        let mailbox = mailbox();
        let (answer, ack) = (MessageType::HEARTBEAT_RESP, MessageType::APP_RESP);
        let queued = [(ack, 2), (answer, 2), (answer, 3), (answer, 1), (answer, 2), (ack, 2)];
        for (index, (message_type, term)) in (0..).zip(queued) {
            let message = Message { message_type, term, index, ..Message::default() };
            mailbox.add_input(Input::Message { message, received_ns: 0 });
        }
        let indexes = |inputs: &[Input<Tally>]| -> Vec<u64> {
            let index = |input: &Input<Tally>| match input {
                Input::Message { message, .. } => message.index,
                _ => unreachable!("the test queues only messages"),
            };
            inputs.iter().map(index).collect()
        };
        assert_eq!(indexes(&mailbox.take_heartbeat_answers(2)), [1, 4]);
        assert_eq!(indexes(&mailbox.queues().inputs), [0, 2, 3, 5]);
    }

    #[test]
    fn one_large_proposal_leaves_room_for_others() {
        let (mailbox, empty) = (mailbox(), Err(oneshot::error::TryRecvError::Empty));
        let value = vec![0; PROPOSED_BYTES_MAX + 1];
        let _large = mailbox.propose(NORMAL, |_, out| out.extend_from_slice(&value));
        assert_eq!(mailbox.propose(NORMAL, |_, _| ()).try_recv(), empty);
    }

    #[test]
    fn refuses_proposals_while_too_many_bytes_wait() {
        let mailbox = mailbox();
        let value = vec![0; PROPOSED_BYTES_MAX / 4 + 1];
        let propose = || mailbox.propose(NORMAL, |_, out| out.extend_from_slice(&value));
        let mut waiting: Vec<_> = (0..4).map(|_| propose()).collect();
        assert!(waiting.iter_mut().all(|answer| answer.try_recv().is_err()));
        let refused = propose().try_recv();
        assert_eq!(refused, Ok(Err(ProposeError::TooManyRequests)));
        assert!(mailbox.propose(URGENT, |_, _| ()).try_recv().is_err());
        mailbox.swap(&mut Queues::default(), 1);
        assert!(propose().try_recv().is_err());
    }

    #[test]
    fn a_group_has_one_answer_and_ends_with_its_term() {
        let (mailbox, mut taken) = (mailbox(), Queues::default());
        let group = (0..3_u8).map(|byte| move |_, out: &mut BytesMut| out.extend([byte]));
        let mut answer = mailbox.propose_group(ProposeOptions { term: Some(7), ..NORMAL }, group);
        // The mailbox drops requests whose client has left, but must keep requests without a result channel.
        mailbox.swap(&mut taken, 3);
        taken.drop_outdated(7);
        let requests = taken.proposals.iter().map(|it| (it.data[0], it.answer.is_some()));
        assert_eq!(requests.collect::<Vec<_>>(), [(0, false), (1, false), (2, true)]);
        taken.drop_outdated(8);
        assert_eq!((taken.proposals.len(), answer.try_recv()), (0, Ok(Err(ProposeError::Dropped))));
    }

    #[test]
    fn normal_proposals_wait_for_room_and_a_first_one_passes_them() {
        let mailbox = mailbox();
        let propose = |line, byte| mailbox.propose(line, |_, out| out.extend_from_slice(&[byte]));
        let take = |room| {
            let mut taken = Queues::default();
            mailbox.swap(&mut taken, room);
            taken.proposals.iter().map(|proposal| proposal.data[0]).collect::<Vec<_>>()
        };
        let mut waiting: Vec<_> = (0..6).map(|byte| propose(NORMAL, byte)).collect();
        drop(waiting.remove(1));
        assert_eq!(take(2), [0, 2]);
        assert!(mailbox.is_empty(0) && !mailbox.is_empty(1));
        waiting.push(propose(URGENT, 9));
        assert_eq!([take(0), take(9)], [vec![9], vec![3, 4, 5]]);
    }
}
