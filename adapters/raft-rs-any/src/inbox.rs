//! Turns the messages and events of the transport into inputs for one replica.

use crate::repeats::Repeats;
use crate::replicas::Replicas;
use crate::{Input, RaftCrate, Received, WireMessage};
use raftwire::raftpb::{Head, MessageType, RaftMessage};
use raftwire::transport::{Event, MessageHandler, SnapshotReader};
use raftwire::{GroupId, MemberId};
use std::io;
use std::marker::PhantomData;

/// The transport holds its handler, so the handler must not hold the transport.
pub(crate) struct Inbox<R: RaftCrate> {
    pub(crate) deliver: Box<dyn Fn(Input<R>) + Send + Sync>,
    pub(crate) replicas: Replicas,
    pub(crate) repeats: Repeats,
    pub(crate) group: GroupId,
    pub(crate) has_groups: bool,
}

impl<R: RaftCrate> Inbox<R> {
    pub(crate) fn report_unsent(&self, head: &Head) {
        match head.message_type {
            MessageType::SNAP => self.report_snapshot(head.to.0, false),
            _ => (self.deliver)(Input::Unreachable(head.to.0)),
        }
    }

    pub(crate) fn report_snapshot(&self, replica: u64, has_arrived: bool) {
        (self.deliver)(Input::Snapshot(replica, R::snapshot_status(has_arrived)));
    }
}

impl<R: RaftCrate> MessageHandler<WireMessage> for Inbox<R> {
    fn message(&self, host: MemberId, message: WireMessage) {
        if message.is_malformed() {
            return;
        }
        self.repeats.hear(host, self.group, &message);
        if self.has_groups {
            self.replicas.learn(&message.head(), host);
        }
        (self.deliver)(Input::Message(Received(message, PhantomData)));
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
        if let Event::Lost { peer, .. } = *event {
            self.replicas.on_host(peer).into_iter().map(Input::Unreachable).for_each(&self.deliver);
        }
    }
}

/// Accepts a snapshot that has all its data in its message.
pub(crate) fn refuse_body(body: &mut SnapshotReader) -> io::Result<()> {
    match io::Read::read(body, &mut [0])? {
        0 => Ok(()),
        _ => Err(io::Error::other("this node takes the data of a snapshot only in its message")),
    }
}
