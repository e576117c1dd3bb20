//! Turns the messages and events of the transport into arrivals.

use super::batch::{Arrival, Batch, Lender};
use crate::inbox::refuse_body;
use crate::mutex::lock;
use crate::repeats::Repeats;
use crate::sender::Refusal;
use crate::{Input, RaftCrate, WireMessage};
use raftwire::raftpb::{MessageType, RaftMessage};
use raftwire::transport::{Event, MessageClass, MessageHandler, SendError, SnapshotReader};
use raftwire::{GroupId, MemberId};
use rustc_hash::FxHashSet;
use std::io;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

/// The maximum number of unreachable hosts to remember. Above it, all are forgotten, and may be reported again.
const UNREACHABLE_MAX: usize = 1024;

/// The transport holds its handler, so the handler must not hold the transport.
pub(super) struct Inbox<R: RaftCrate> {
    deliver: Box<dyn Fn(Arrival<R>) + Send + Sync>,
    pub(super) repeats: Repeats,
    lender: Arc<Lender>,
    /// The hosts that were reported, and have not answered since.
    unreachable: Mutex<FxHashSet<MemberId>>,
}

impl<R: RaftCrate> Inbox<R> {
    pub(super) fn new(deliver: impl Fn(Arrival<R>) + Send + Sync + 'static) -> Self {
        let (repeats, lender, unreachable) = Default::default();
        Self { deliver: Box::new(deliver), repeats, lender, unreachable }
    }

    fn deliver_messages(&self, host: MemberId, mut messages: Vec<(GroupId, WireMessage)>) {
        // Only an answer proves that messages reach the host.
        let mut has_answer = false;
        messages.retain(|(group, message)| {
            let message_type = message.head().message_type;
            has_answer |=
                matches!(message_type, MessageType::APP_RESP | MessageType::HEARTBEAT_RESP);
            self.repeats.hear(host, *group, message);
            !message.is_malformed()
        });
        if has_answer {
            lock(&self.unreachable).remove(&host);
        }
        (self.deliver)(Arrival::Batch(Batch::of_messages(host, messages, &self.lender)));
    }

    /// Reports a missing connection once for the host. Reports any other refusal to the group of the refused message.
    pub(super) fn report_refusals(&self, host: MemberId, refusals: &[Refusal]) {
        let mut has_no_connection = false;
        for Refusal { group, head, error } in refusals {
            match error {
                SendError::NoStream | SendError::UnknownPeer | SendError::Stopped => {
                    has_no_connection = true;
                }
                _ => self.report(host, *group, Input::Unreachable(head.to.0)),
            }
        }
        if has_no_connection {
            self.report_unreachable(host);
        }
    }

    pub(super) fn report_snapshot(
        &self,
        group: GroupId,
        host: MemberId,
        replica: u64,
        has_arrived: bool,
    ) {
        self.report(host, group, Input::Snapshot(replica, R::snapshot_status(has_arrived)));
    }

    fn report(&self, host: MemberId, group: GroupId, input: Input<R>) {
        (self.deliver)(Arrival::Batch(Batch::of_report(host, group, input)));
    }

    fn report_unreachable(&self, host: MemberId) {
        let mut unreachable = lock(&self.unreachable);
        if unreachable.len() > UNREACHABLE_MAX {
            unreachable.clear();
        }
        let is_new = unreachable.insert(host);
        drop(unreachable);
        if is_new {
            (self.deliver)(Arrival::Unreachable(host));
        }
    }
}

impl<R: RaftCrate> MessageHandler<WireMessage> for Inbox<R> {
    fn message(&self, host: MemberId, message: WireMessage) {
        self.group_message(host, GroupId(0), message);
    }

    fn group_message(&self, host: MemberId, group: GroupId, message: WireMessage) {
        self.deliver_messages(host, vec![(group, message)]);
    }

    fn takes_batches(&self) -> bool {
        true
    }

    fn batch(&self, host: MemberId, messages: &mut Vec<(GroupId, WireMessage)>) {
        self.deliver_messages(host, std::mem::replace(messages, self.lender.empty_list()));
    }

    fn poll_ready(&self, _: MemberId, cx: &mut Context<'_>) -> Poll<()> {
        self.lender.poll_ready(cx)
    }

    fn save_snapshot(
        &self,
        _: MemberId,
        _: &WireMessage,
        body: &mut SnapshotReader,
    ) -> io::Result<()> {
        refuse_body(body)
    }

    fn event(&self, event: &Event<'_>) {
        // The report makes all leaders on this host probe the peer. So report only the loss of a leader's messages.
        if let Event::Lost { peer, class: MessageClass::Append | MessageClass::Heartbeat, .. } =
            *event
        {
            self.report_unreachable(peer);
        }
    }
}
