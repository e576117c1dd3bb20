//! The network of one replica: how it starts, finds the other replicas, and sends.

use crate::inbox::Inbox;
use crate::mutex::lock;
use crate::old_network::OldNetwork;
use crate::repeats::Repeats;
use crate::replicas::Replicas;
use crate::sender::{replaces, send_snapshot, send_to};
use crate::{Drives, Input, RaftCrate, WireMessage, peers};
use raftwire::raftpb::{MessageType, RaftMessage};
use raftwire::transport::{
    Burst, MessageHandler, SendError, SentSnapshot, SnapshotBody, Transport, TransportConfig,
    TransportError,
};
use raftwire::{GroupId, MemberId};
use std::sync::{Arc, Mutex};
use std::{fmt, io};
use tokio::runtime::Handle;

/// The network of one `RawNode`. `R` comes from [`declare_raft!`](crate::declare_raft).
///
/// All clones are the same network, and any thread or task may send. Messages, losses and the outcomes of snapshots
/// come back as [`Input`]s.
#[derive(Clone)]
pub struct Network<R: RaftCrate> {
    transport: Transport<WireMessage>,
    pub(crate) runtime: Handle,
    pub(crate) inbox: Arc<Inbox<R>>,
    old: Option<Arc<OldNetwork<R>>>,
}

impl<R: RaftCrate> Network<R> {
    /// Starts a transport for one raft, with settings from [`config`](crate::config).
    ///
    /// Then give the [transport](Self::transport) a listener with `serve` or `share`.
    ///
    /// `deliver` runs on `runtime`, and also within [`send`](Self::send). So it must neither block nor lock the node.
    /// Let it put the input into a channel without a limit: the transport's `pool` limits the payloads that wait there.
    /// Messages without a payload, such as heartbeats, do not count. A report may still follow `Transport::stop`.
    ///
    /// # Errors
    ///
    /// A setting is invalid.
    pub fn start(
        config: TransportConfig,
        runtime: &Handle,
        deliver: impl Fn(Input<R>) + Send + Sync + 'static,
    ) -> Result<Self, TransportError> {
        let network = Self::new(&Transport::new(config)?, GroupId(0), runtime, deliver);
        network.transport.start(network.handler(), runtime)?;
        Ok(network)
    }

    /// Creates the network of one group on a transport of your own. `deliver` is as for [`start`](Self::start).
    ///
    /// Pass its [`handler`](Self::handler) to a [`GroupRouter`](raftwire::transport::GroupRouter), or call it from your
    /// own handler. With hundreds of groups, a [`Host`](crate::Host) takes less CPU time.
    pub fn new(
        transport: &Transport<WireMessage>,
        group: GroupId,
        runtime: &Handle,
        deliver: impl Fn(Input<R>) + Send + Sync + 'static,
    ) -> Self {
        let (replicas, has_groups) = (Replicas::default(), transport.config().has_groups);
        let inbox = Arc::new(Inbox {
            deliver: Box::new(deliver),
            replicas,
            repeats: Repeats::default(),
            group,
            has_groups,
        });
        let (transport, runtime) = (transport.clone(), runtime.clone());
        Self { transport, runtime, inbox, old: None }
    }

    /// Passes the messages for peers without raftwire to `send`. Call it before you add peers or clone the network.
    ///
    /// The choice follows each peer when it is upgraded or goes back. A peer that refuses a secret or a certificate
    /// never counts as old. Until a dial or a request has shown what a peer runs, `send` gets its proposals, and up to 4 MiB of other messages wait.
    /// `send` also gets the messages for hosts that the transport does not know, such as the old leader of a new node.
    ///
    /// `send` runs under a lock, so it may change the state that it owns. It must neither block nor send on this network.
    /// It cannot borrow, because a task passes on the messages that have waited.
    /// The old network goes on reporting its own losses and snapshots to raft-rs, and its server goes on receiving.
    #[must_use]
    pub fn with_old(self, send: impl FnMut(R::Message) + Send + 'static) -> Self {
        let send = Mutex::new(send);
        let send = move |message| lock(&send)(message);
        self.transport.detect_old_peers();
        Self { old: Some(Arc::new(OldNetwork::new(send))), ..self }
    }

    /// Returns the handler that turns messages and events into inputs. It refuses a snapshot with a separate body.
    #[must_use]
    pub fn handler(&self) -> Arc<dyn MessageHandler<WireMessage>> {
        self.inbox.clone()
    }

    /// Returns the transport, which has the listeners, calls and statistics, and `forget_peer`, `remove_peer` and `stop`.
    #[must_use]
    pub const fn transport(&self) -> &Transport<WireMessage> {
        &self.transport
    }

    /// Adds a host, or moves it if its address differs. Does nothing for the id of this host.
    ///
    /// The address is a URL, or `HOST:PORT`. The latter means `https` if the transport has TLS.
    ///
    /// # Errors
    ///
    /// Fails if the address is invalid, or if [`Transport::set_peer`] fails.
    ///
    /// With this crate's feature `tracing` or `log`, this method also logs the error as a warning.
    /// You can then ignore the result while you apply a log entry.
    pub fn set_peer(&self, host: u64, address: impl fmt::Display) -> io::Result<()> {
        peers::set_peer(&self.transport, host, &address)
    }

    /// Says on which host a replica of this group runs. By default, a replica has the id of its host.
    ///
    /// The network also remembers the hosts of the last 64 unknown replicas that have sent a message. So a new replica
    /// can answer its leader before it knows the group.
    ///
    /// # Errors
    ///
    /// The ids differ, and the transport lacks [`has_groups`](TransportConfig::has_groups).
    pub fn set_replica(&self, replica: u64, host: MemberId) -> Result<(), TransportError> {
        if replica != host.0 && !self.inbox.has_groups {
            return Err(TransportError::Config(
                "a replica has another id than its host; set has_groups on all hosts",
            ));
        }
        self.inbox.replicas.place(replica, host);
        Ok(())
    }

    /// Forgets the host of a replica that has left the group.
    pub fn remove_replica(&self, replica: u64) {
        self.inbox.replicas.remove(replica);
    }

    /// Sends the messages of a `Ready`, also snapshots. It never blocks.
    ///
    /// If the transport refuses a message, an input reports the receiver as unreachable or the snapshot as failed.
    /// If several successful append responses follow each other, only the last one is sent.
    ///
    /// Entries that are already on their way to a follower are not sent again. If raft-rs sends more appends than the queue
    /// holds, raftwire drops the rest, and makes raft-rs send them again when the queue has drained.
    /// So `max_size_per_msg` and `max_inflight_msgs` need not fit the size of the queue.
    ///
    /// The proposals that a follower forwards keep their order, whatever their sizes. None is held for a later leader, or sent again.
    pub fn send(&self, messages: impl IntoIterator<Item = R::Message>) {
        self.send_all(None, messages, |_| false);
    }

    /// Does what [`send`](Self::send) does, with fewer writes, for a caller that has the `RawNode`.
    ///
    /// In group 0, appends to a follower outside the quorum may be [deferred](TransportConfig::defers_appends).
    pub fn send_from<N>(&self, node: &N, messages: impl IntoIterator<Item = R::Message>)
    where
        R: Drives<N>,
    {
        self.send_all(None, messages, |to| {
            self.inbox.group == GroupId(0) && R::is_straggler(node, to)
        });
    }

    /// Does what [`send`](Self::send) does, within a [burst](Transport::burst) of this transport, so that many groups share one write.
    pub fn send_in(
        &self,
        burst: &Burst<'_, WireMessage>,
        messages: impl IntoIterator<Item = R::Message>,
    ) {
        self.send_all(Some(burst), messages, |_| false);
    }

    /// Sends a `MsgSnapshot` that has a separate body, or that you may want to cancel. An input reports the outcome.
    ///
    /// It never takes the old network. To receive a body, wrap the [`handler`](Self::handler) in one with your own
    /// `save_snapshot`.
    ///
    /// # Errors
    ///
    /// The transport has refused the snapshot. An input reports that too.
    pub fn send_snapshot(
        &self,
        message: R::Message,
        body: SnapshotBody,
    ) -> Result<SentSnapshot, SendError> {
        let host = self.inbox.replicas.host_of(R::head(&message).to.0);
        self.post_snapshot(host, &R::to_wire(message), body)
    }

    /// Sends the messages of a `Ready`. If `burst` is `None`, each receiver gets its own burst, so that its messages
    /// leave while those for the next receiver are encoded.
    fn send_all(
        &self,
        burst: Option<&Burst<'_, WireMessage>>,
        messages: impl IntoIterator<Item = R::Message>,
        is_straggler: impl Fn(u64) -> bool,
    ) {
        let (head, host_of) = (R::head, |to: MemberId| self.inbox.replicas.host_of(to.0));
        // Collecting a `Vec` does not allocate.
        let mut messages = Vec::from_iter(messages);
        // Slow followers come last.
        messages.sort_by_key(|message| (is_straggler(head(message).to.0), head(message).to));
        messages.dedup_by(|later, earlier| {
            replaces(&head(later), &head(earlier)).then(|| std::mem::swap(later, earlier)).is_some()
        });
        if let Some(old) = &self.old {
            let divert = |message| old.divert(self, host_of(head(&message).to), message);
            messages = messages.into_iter().filter_map(divert).collect();
        }
        for snapshot in messages.extract_if(.., |it| head(it).message_type == MessageType::SNAP) {
            let _ = self.send_snapshot(snapshot, SnapshotBody::empty());
        }
        for same_node in messages.chunk_by_mut(|first, second| head(first).to == head(second).to) {
            let to = head(&same_node[0]).to;
            let wire = same_node.iter_mut().map(|message| R::to_wire(std::mem::take(message)));
            let mut own = None;
            let burst = burst.unwrap_or_else(|| own.insert(self.transport.burst()));
            self.send_wire(burst, host_of(to), is_straggler(to.0), wire);
        }
    }

    /// Sends messages, which must not be snapshots. If `may_wait` is true, the transport may delay the appends.
    pub(crate) fn send_wire(
        &self,
        burst: &Burst<'_, WireMessage>,
        host: MemberId,
        may_wait: bool,
        messages: impl Iterator<Item = WireMessage>,
    ) {
        let Inbox { repeats, group, .. } = &*self.inbox;
        for refusal in send_to(burst, repeats, host, may_wait, messages.map(|it| (*group, it))) {
            self.inbox.report_unsent(&refusal.head);
        }
    }

    pub(crate) fn post_snapshot(
        &self,
        host: MemberId,
        message: &WireMessage,
        body: SnapshotBody,
    ) -> Result<SentSnapshot, SendError> {
        // The transport's event names only the host, which may have another replica by then.
        let (inbox, replica) = (self.inbox.clone(), message.head().to.0);
        let report = move |has_arrived| inbox.report_snapshot(replica, has_arrived);
        send_snapshot(&self.transport, &self.runtime, self.inbox.group, host, message, body, report)
    }
}

impl<R: RaftCrate> fmt::Debug for Network<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("group", &self.inbox.group).finish_non_exhaustive()
    }
}
