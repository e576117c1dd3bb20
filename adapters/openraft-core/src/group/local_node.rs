//! The node that a host has in one group.

use super::leaders::Leaders;
use super::limits::{RequestKind, RequestLimits};
use super::placement::{Placement, Route, number};
use super::throttle::Throttle;
use crate::format::BoxError;
use crate::host::SharedHost;
use crate::host::calls::{Caller, Calls, Kind};
use crate::host::groups::Group;
use crate::mutex::lock;
use crate::wire::append::{Append, Encoded, Outcome, Received, Unsendable, next_index};
use crate::wire::id::member_id;
use crate::wire::recent::RecentEntries;
use crate::wire::release::Release;
use crate::wire::snapshot::SnapshotHead;
use crate::wire::{self, Codec};
use futures_util::FutureExt;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::internal::Commits;
use raftwire::transport::{Event, MessageClass, MessageHandler, SnapshotReader, StreamKind};
use raftwire::{GroupId, MemberId};
use std::fmt;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use tokio::sync::{Notify, OwnedSemaphorePermit, watch};
use tokio::time::Instant;

/// Deferral needs a log that keeps at least this many entries after a snapshot. This is openraft's default.
///
/// With fewer entries, a deferred follower might need a snapshot.
const KEPT_ENTRIES_MIN: u64 = 1000;

/// [`RecentEntries`] drops all entries after this time. Otherwise each idle group would keep those of a follower that is down.
const KEPT_FOR: Duration = Duration::from_millis(50);

/// A new leader needs a round trip to learn that an entry of an earlier term is committed. It waits this long for that.
const COMMIT_KNOWN_WITHIN: Duration = Duration::from_secs(5);

/// The state that the server, the clients and the forwarder of a node share.
pub(crate) struct LocalNode<R: Release> {
    pub(crate) host: SharedHost,
    pub(crate) group: GroupId,
    pub(crate) calls: Arc<Calls>,
    pub(crate) codec: Codec<R>,
    pub(crate) placement: OnceLock<Placement<R>>,
    limits: RequestLimits,
    pub(crate) recent: Mutex<RecentEntries<R>>,
    /// An entry that this leader could not send, with the leader's term and the time from which it sends nothing.
    unsendable: Mutex<Option<(Option<u64>, Instant, Unsendable)>>,
    pub(crate) is_served: AtomicBool,
    /// Whether the log keeps enough entries for a straggler.
    pub(crate) may_defer: AtomicBool,
    pub(crate) commits: Mutex<Commits>,
    pub(crate) leaders: Mutex<Leaders<R>>,
    /// True if an answer to the leader was lost, and this node has not reported the loss yet.
    has_lost_answers: AtomicBool,
    /// This node's answer to the last snapshot. The node sends it again if the transport loses answers to the snapshot's sender.
    snapshot_answer: Mutex<Option<(Caller, Message)>>,
    /// The log id of the last membership. `None` before the first one.
    pub(super) membership: Mutex<Option<Option<R::LogId>>>,
    /// The hosts of the voters in the last membership.
    pub(crate) voters: Mutex<Vec<MemberId>>,
    /// The last leader that raft has accepted.
    leader: AtomicU64,
    new_leader: Notify,
    /// When and why this node last failed to reach another one, or to read its request. openraft only logs that.
    pub(crate) last_fault: Mutex<Option<(Instant, String)>>,
    refusals: Throttle,
}

impl<R: Release> LocalNode<R> {
    /// Replaces an earlier network of the group. Requests get an error until [`serve`](Self::serve).
    pub(crate) fn new(host: &SharedHost, group: GroupId, codec: Codec<R>) -> Arc<Self> {
        let local = Arc::new(Self {
            host: host.clone(),
            group,
            calls: Arc::new(Calls::new()),
            codec,
            placement: OnceLock::new(),
            limits: RequestLimits::new(),
            recent: Mutex::new(RecentEntries::new()),
            unsendable: Mutex::default(),
            is_served: AtomicBool::new(false),
            may_defer: AtomicBool::new(false),
            commits: Mutex::default(),
            leaders: Mutex::new(Leaders::new()),
            has_lost_answers: AtomicBool::new(false),
            snapshot_answer: Mutex::default(),
            membership: Mutex::default(),
            voters: Mutex::default(),
            leader: AtomicU64::new(0),
            new_leader: Notify::new(),
            last_fault: Mutex::default(),
            refusals: Throttle::default(),
        });
        host.close_inbox(group);
        let calls = local.calls.clone();
        lock(&host.groups.all).insert(group, Group::new(calls, group));
        // This ends the snapshots that arrive for the earlier network.
        host.router.remove(group);
        host.router.insert(group, Arc::new(Refuser::until_served(local.clone())));
        local
    }

    /// From now on only [`learn`](Self::learn) changes the address of a node.
    ///
    /// `kept_entries` is openraft's `max_in_snapshot_log_to_keep`. No appends are deferred before this call.
    pub(crate) fn serve(&self, server: impl MessageHandler<Message>, kept_entries: u64) {
        self.may_defer.store(kept_entries >= KEPT_ENTRIES_MIN, Relaxed);
        self.is_served.store(true, Relaxed);
        let inbox = self.placement.get().map_or(self.group, |placement| placement.inbox);
        self.host.router.insert(inbox, Arc::new(server));
    }

    /// Returns the id of this node, as a member.
    pub(crate) fn own(&self) -> MemberId {
        self.placement.get().map_or(self.host.id, |placement| placement.own)
    }

    /// Gives a request the number of its call, and the node that sends it.
    pub(crate) fn label(&self, request: &mut Message, call: u64) {
        request.to = MemberId(call);
        // An append without a context has its leader in this field already.
        if let Some(placement) = self.placement.get().filter(|_| request.context.is_some()) {
            request.from = MemberId(number(placement.own));
        }
    }

    /// Returns the node that the vote in a request of `peer` must name, as a member.
    ///
    /// The membership cannot tell which host may speak for a node with a placement, because a new or lagging node lacks the current one.
    pub(crate) fn sender(&self, peer: MemberId, request: &Message) -> Result<MemberId, BoxError> {
        match (self.placement.get(), member_id(request.from.0)) {
            (None, _) => Ok(peer),
            (Some(placement), sender) if sender != placement.own => Ok(sender),
            _ => Err(format!("member {peer} speaks for this replica: give each its own id").into()),
        }
    }

    /// Encodes an append or a heartbeat for one follower.
    ///
    /// An entry that cannot be sent would stop all commits for good. So in its term, this leader then sends only the entries before it.
    /// The followers elect another leader, which replaces the entry.
    pub(crate) fn encode_append(
        self: &Arc<Self>,
        message_type: MessageType,
        append: Append<'_, R>,
    ) -> Result<Encoded, BoxError> {
        let (term, committed) = (R::split_vote(append.vote).0.term, next_index::<R>(append.commit));
        {
            let mut known = lock(&self.unsendable);
            known.take_if(|(led, _, entry)| *led != term || entry.index < committed);
            if let Some((.., entry)) = known.as_ref().filter(|it| it.1 <= Instant::now())
                && (append.entries.is_empty() || next_index::<R>(append.prev) >= entry.index)
            {
                return Err(entry.clone().into());
            }
        }
        self.encode_once(message_type, append).inspect_err(|error| {
            let entry = error.downcast_ref::<Unsendable>().filter(|it| it.index >= committed);
            let Some(entry) = entry else { return };
            let grace = if entry.term == term { Duration::ZERO } else { COMMIT_KNOWN_WITHIN };
            let (mut known, from) = (lock(&self.unsendable), Instant::now() + grace);
            if known.as_ref().is_none_or(|it| from < it.1) {
                *known = Some((term, from, entry.clone()));
            }
        })
    }

    /// Encodes an append once for all followers.
    fn encode_once(
        self: &Arc<Self>,
        message_type: MessageType,
        append: Append<'_, R>,
    ) -> Result<Encoded, BoxError> {
        let needs_encoding = R::data_coder(self.codec.commands).share.is_none();
        let last = append.entries.last().filter(|_| needs_encoding);
        let is_single = append.entries.len() == 1;
        // The lock is held during encoding, so that the task for a second follower waits and then reuses the result.
        let recent = last.map(|last| (lock(&self.recent), last));
        let is_checked =
            is_single && recent.as_ref().is_some_and(|(it, last)| it.has_checked(last));
        let mut recent = recent.and_then(|(it, last)| it.concerns(last).then_some(it));
        let encoded =
            self.codec.append_with(message_type, append, recent.as_deref_mut(), is_checked);
        if recent.is_some_and(|mut it| it.needs_timer(is_single)) {
            let local = Arc::downgrade(self);
            self.host.runtime.spawn(async move {
                tokio::time::sleep(KEPT_FOR).await;
                if let Some(local) = local.upgrade() {
                    lock(&local.recent).expire();
                }
            });
        }
        encoded
    }

    /// Reads an append or a heartbeat, or returns the answer that refuses it.
    pub(crate) fn read_append(
        &self,
        peer: MemberId,
        message: Message,
    ) -> Result<Received<R>, Box<Message>> {
        let (committed, caller) = (message.commit, Caller { peer, number: message.to });
        let is_heartbeat = message.message_type == MessageType::HEARTBEAT;
        let append = self.sender(peer, &message).and_then(|it| self.codec.read_append(it, message));
        let append = append.map_err(|error| Box::new(wire::failure(self.refuse(peer, &error))))?;
        // Record the commit index before raft takes the entries. Else the host would learn the addresses of an old
        // membership among them. `committed` ignores the claim of a deposed leader.
        let mut leaders = lock(&self.leaders);
        leaders.record(&append.vote, committed, caller, is_heartbeat);
        if leaders.protects_leader(&append.vote) {
            return Err(Box::new(wire::failure("it stands for election, and gets no answers")));
        }
        Ok(append)
    }

    /// Whether the sender of a message leads a later term than any leader that this node knows.
    ///
    /// A removed node cannot win an election. So a banned sender that leads such a term has been added again.
    pub(crate) fn is_of_later_leader(&self, peer: MemberId, message: &Message) -> bool {
        let read = |sender| self.codec.read_append(sender, message.clone());
        matches!(message.message_type, MessageType::APP | MessageType::HEARTBEAT)
            && (self.sender(peer, message).and_then(read))
                .is_ok_and(|append| lock(&self.leaders).is_later(&append.vote))
    }

    pub(crate) fn read_vote_request(
        &self,
        peer: MemberId,
        request: &Message,
    ) -> Result<(R::Vote, Option<R::LogId>), BoxError> {
        self.codec.read_vote_request(self.sender(peer, request)?, request)
    }

    /// Reads the request of a snapshot.
    pub(crate) fn read_snapshot(
        &self,
        peer: MemberId,
        request: &Message,
    ) -> io::Result<(R::Vote, SnapshotHead<R>)> {
        let sender = self.sender(peer, request);
        let read = sender.and_then(|sender| self.codec.read_snapshot_request(sender, request));
        read.map_err(|error| io::Error::other(self.refuse(peer, &error)))
    }

    /// Logs a request that cannot be read, and returns the text for its sender. openraft never sees such a request.
    fn refuse(&self, peer: MemberId, error: &BoxError) -> String {
        let reason = wire::one_line(&error.to_string());
        if self.refusals.allows() {
            tracing::warn!(
                group = self.group.0,
                peer = %self.host.transport.config().names.of(peer),
                reason,
                "refused a request of a leader: if that node is newer, upgrade this one"
            );
        }
        *lock(&self.last_fault) = Some((Instant::now(), format!("this node: {reason}")));
        wire::not_valid(reason)
    }

    /// Runs `task`, which answers `caller`. If too many requests are open, refuses this request instead.
    ///
    /// All heartbeats of a host run in one tokio task.
    pub(crate) fn spawn(
        &self,
        kind: RequestKind,
        caller: Caller,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let Some(permit) = self.take_permit(kind, caller) else { return };
        let task = task.map(|()| drop(permit));
        match kind {
            RequestKind::Heartbeat => self.host.heartbeats.run(Box::pin(task)),
            RequestKind::Append | RequestKind::Vote => drop(self.host.runtime.spawn(task)),
        }
    }

    /// Runs `installation` as a task, and sends its answer. The transport reports no success before that.
    pub(crate) fn install(
        self: &Arc<Self>,
        caller: Caller,
        reader: &mut SnapshotReader,
        installation: impl Future<Output = io::Result<Message>> + Send + 'static,
    ) {
        let local = self.clone();
        reader.wait_for(self.host.runtime.spawn(async move {
            let answer = installation.await?;
            *lock(&local.snapshot_answer) = Some((caller, answer.clone()));
            local.answer(caller, answer);
            io::Result::Ok(())
        }));
    }

    /// Returns a permit for a request, or answers that there are too many.
    pub(crate) fn take_permit(
        &self,
        kind: RequestKind,
        caller: Caller,
    ) -> Option<OwnedSemaphorePermit> {
        self.limits.take(kind).map_err(|text| self.answer(caller, wire::failure(text))).ok()
    }

    /// Whether answers to `peer` take a stream. Otherwise each one is an HTTP request.
    fn has_stream_to(&self, peer: MemberId) -> bool {
        let stats = self.host.transport.peer(peer);
        stats.is_some_and(|it| it.stream(StreamKind::Message).is_outgoing_open)
    }

    /// Sends a request whose answer nobody needs.
    pub(crate) fn send_and_forget(&self, Route { host, inbox }: Route, mut request: Message) {
        self.label(&mut request, self.calls.open(host, Kind::Request).number);
        let _ = self.host.transport.send_in(inbox, host, &request);
    }

    pub(crate) fn answer(&self, Caller { peer, number }: Caller, mut answer: Message) {
        answer.to = number;
        if self.host.transport.send_in(self.group, peer, &answer).is_err() {
            self.lose_answer(peer);
        }
    }

    /// Handles a lost answer. If `peer` is the leader, reports the loss now, or with the next answer if no stream is open.
    #[cold]
    fn lose_answer(&self, peer: MemberId) {
        // The lost answer may have been for a snapshot. The leader would then wait for seconds, and send the whole snapshot again.
        let repeated = lock(&self.snapshot_answer).take_if(|(caller, _)| caller.peer == peer);
        if let Some((Caller { number, .. }, answer)) = repeated {
            let _ =
                self.host.transport.send_in(self.group, peer, &Message { to: number, ..answer });
        }
        if lock(&self.leaders).calls_of(peer).next().is_none() {
            return;
        }
        match self.has_stream_to(peer) {
            true => self.report_lost_answers(peer),
            false => self.has_lost_answers.store(true, Relaxed),
        }
    }

    /// Answers `count` appends. Also at a conflict, raft has accepted the caller as its leader.
    pub(crate) fn answer_append(&self, caller: Caller, count: u64, outcome: &Outcome<R>) {
        if !matches!(outcome, Outcome::HigherVote(_)) {
            self.follow(caller.peer);
        }
        self.answer(caller, self.codec.append_answer(count, outcome));
        if self.has_lost_answers.load(Relaxed) {
            self.report_lost_answers(caller.peer);
        }
    }

    /// Makes the latest append and heartbeat of the leader fail. Otherwise the leader would wait seconds for the lost answers.
    #[cold]
    fn report_lost_answers(&self, leader: MemberId) {
        let calls = Vec::from_iter(lock(&self.leaders).calls_of(leader));
        let send = |to| {
            let notice = Message { to, ..wire::lost_answers() };
            self.host.transport.send_in(self.group, leader, &notice)
        };
        self.has_lost_answers.store(calls.into_iter().try_for_each(send).is_err(), Relaxed);
    }

    /// Opens the streams with a leader that raft has accepted. Until then, each message is an HTTP request.
    pub(crate) fn follow(&self, leader: MemberId) {
        let _ = self.host.transport.adopt_remote(leader);
        if self.leader.swap(leader.0, Relaxed) != leader.0 {
            self.new_leader.notify_one();
        }
    }

    /// Returns the host of the last leader that raft has accepted.
    pub(crate) fn followed(&self) -> Option<MemberId> {
        Some(MemberId(self.leader.load(Relaxed))).filter(|host| host.0 != 0)
    }

    /// Waits until [`follow`](Self::follow) gets another leader. The address in that leader's requests may be old.
    pub(crate) async fn new_leader(&self) {
        self.new_leader.notified().await;
    }

    /// Returns how many entries the log needs before its membership is current. A shorter log may have old addresses.
    ///
    /// `vote` is that of this node's raft. Once raft has a later leader, the commit index of an earlier one does not count.
    pub(crate) fn committed(&self, vote: &R::Vote) -> u64 {
        lock(&self.leaders).committed(vote)
    }

    pub(crate) fn event(&self, event: &Event<'_>) {
        if let Event::Lost { peer, class, .. } = event {
            self.calls.fail(*peer);
            if *class == MessageClass::AppendResponse {
                self.lose_answer(*peer);
            }
        }
    }
}

impl<R: Release> fmt::Debug for LocalNode<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalNode").field("group", &self.group).finish_non_exhaustive()
    }
}

/// A handler that takes answers, and refuses requests.
pub(crate) struct Refuser<R: Release> {
    pub(crate) local: Arc<LocalNode<R>>,
    pub(crate) refusal: &'static str,
}

impl<R: Release> Refuser<R> {
    pub(crate) const fn until_served(local: Arc<LocalNode<R>>) -> Self {
        Self { local, refusal: "the node has not called Network::serve yet" }
    }
}

impl<R: Release> MessageHandler<Message> for Refuser<R> {
    fn message(&self, peer: MemberId, message: Message) {
        if message.message_type == wire::ANSWER {
            return self.local.calls.answer(peer, message);
        }
        self.local.answer(Caller { peer, number: message.to }, wire::failure(self.refusal));
    }

    fn expect_snapshot(&self, _: GroupId) -> io::Result<Option<watch::Receiver<()>>> {
        Err(io::Error::other(self.refusal))
    }

    fn event(&self, event: &Event<'_>) {
        self.local.event(event);
    }
}
