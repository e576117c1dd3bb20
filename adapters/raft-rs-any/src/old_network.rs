//! Chooses between raftwire and the application's old network, for each message.
//!
//! The transport finds out what a peer speaks. Messages wait here until its first dial has ended. Otherwise the first
//! request for a vote would be lost, and the election would take another timeout.

use crate::message::Fields;
use crate::mutex::lock;
use crate::{Network, RaftCrate, WireMessage};
use raftwire::MemberId;
use raftwire::raftpb::{Head, MessageType, RaftMessage};
use raftwire::transport::SnapshotBody;
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::timeout;

/// How much may wait for one host. raft-rs sends little to a node that has never answered.
const WAITING_BYTES_MAX: usize = 4 << 20;

/// How long messages wait for the first dial.
const WAIT_MAX: Duration = Duration::from_secs(10);

pub(crate) struct OldNetwork<R: RaftCrate> {
    send: Box<dyn Fn(R::Message) + Send + Sync>,
    /// Each entry has a task that empties and removes it.
    waiting: Mutex<BTreeMap<MemberId, Waiting>>,
    /// This node's last answer to a heartbeat, if it took the old network.
    old_answer: Mutex<Option<Head>>,
    /// The id of this replica, or 0 until it has sent something other than a proposal.
    own_id: AtomicU64,
}

#[derive(Default)]
struct Waiting {
    messages: Vec<WireMessage>,
    bytes: usize,
}

impl<R: RaftCrate> OldNetwork<R> {
    pub(crate) fn new(send: impl Fn(R::Message) + Send + Sync + 'static) -> Self {
        Self {
            send: Box::new(send),
            waiting: Mutex::default(),
            old_answer: Mutex::default(),
            own_id: AtomicU64::new(0),
        }
    }

    /// Returns the message if the caller is to send it with raftwire.
    pub(crate) fn divert(
        self: &Arc<Self>,
        network: &Network<R>,
        host: MemberId,
        message: R::Message,
    ) -> Option<R::Message> {
        let head = R::head(&message);
        if self.is_relayed(head) {
            return None;
        }
        let is_old = network.transport().is_presumed_old(host);
        // The transport goes on dialing only peers. A remote would keep its first verdict for ever.
        let is_known = is_old == Some(false) || network.transport().adopt_remote(host).is_ok();
        let is_dialing = is_known && is_old.is_none();
        self.depose_old_leader(head, is_old == Some(true));
        let mut waiting = lock(&self.waiting);
        let has_task = waiting.contains_key(&host);
        // A proposal must not wait, because its client may give up. If nothing is known about the leader, this node has heard
        // it on the old network.
        if (is_dialing || has_task) && head.message_type != MessageType::PROP {
            let fits = waiting.entry(host).or_default().push(R::to_wire(message));
            drop(waiting);
            if !has_task {
                network.runtime.spawn(self.clone().send_after_dial(network.clone(), host));
            }
            if !fits {
                network.inbox.report_unsent(&head);
            }
        } else if is_old != Some(false) {
            drop(waiting);
            (self.send)(message);
        } else {
            return Some(message);
        }
        None
    }

    /// Returns whether this is another node's proposal, which the old network has delivered although this node does not lead.
    ///
    /// It may have waited there for the whole outage of this node. `Input::apply` drops those that arrive on raftwire.
    fn is_relayed(&self, sent: Head) -> bool {
        if sent.message_type != MessageType::PROP {
            self.own_id.store(sent.from.0, Relaxed);
        }
        ![0, sent.from.0].contains(&self.own_id.load(Relaxed))
    }

    /// Tells a leader on the old network when a candidate on raftwire has taken this node from it.
    ///
    /// The old leader may hear from the candidate seconds later than this node does. By default, raft-rs does not answer
    /// the old leader, so that leader keeps accepting writes that it cannot commit. With `check_quorum`, raft-rs sends the same message.
    fn depose_old_leader(&self, sent: Head, is_old: bool) {
        let old_answer = || lock(&self.old_answer);
        let answer = match sent.message_type {
            MessageType::HEARTBEAT_RESP => return *old_answer() = is_old.then_some(sent),
            MessageType::VOTE_RESP => old_answer().take_if(|it| it.term < sent.term),
            _ => return,
        };
        if let Some(Head { to, from, .. }) = answer.filter(|it| !is_old && it.to != sent.to) {
            let (message_type, term) = (MessageType::APP_RESP, sent.term);
            let head = Head { message_type, to, from, term, ..Head::default() };
            let fields = Fields { head, ..Fields::default() };
            (self.send)(R::from_wire(WireMessage::join(fields, std::iter::empty())));
        }
    }

    async fn send_after_dial(self: Arc<Self>, network: Network<R>, host: MemberId) {
        let transport = network.transport();
        let _ = timeout(WAIT_MAX, transport.presumed_old_changed(host, None)).await;
        while let Some(messages) = self.take_waiting(host) {
            let burst = transport.burst();
            for message in messages {
                match transport.is_presumed_old(host) {
                    Some(true) => (self.send)(R::from_wire(message)),
                    Some(false) if message.head().message_type == MessageType::SNAP => {
                        let _ = network.post_snapshot(host, &message, SnapshotBody::empty());
                    }
                    Some(false) => network.send_wire(&burst, host, false, std::iter::once(message)),
                    None => network.inbox.report_unsent(&message.head()),
                }
            }
        }
    }

    /// Keeps the entry until it is found empty, so that no new message overtakes those that are being sent.
    fn take_waiting(&self, host: MemberId) -> Option<Vec<WireMessage>> {
        let mut waiting = lock(&self.waiting);
        let messages = take(waiting.get_mut(&host)?).messages;
        if messages.is_empty() {
            waiting.remove(&host);
            return None;
        }
        Some(messages)
    }
}

impl Waiting {
    /// Returns whether the message fits.
    fn push(&mut self, message: WireMessage) -> bool {
        let bytes = self.bytes + message.memory_bytes();
        let fits = bytes <= WAITING_BYTES_MAX;
        if fits {
            self.bytes = bytes;
            self.messages.push(message);
        }
        fits
    }
}
