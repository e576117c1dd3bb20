//! Puts messages and events of the transport into the mailbox.

use super::mailbox::{Input, Mailbox};
use crate::state_machine::StateMachine;
use raftwire::MemberId;
use raftwire::raftpb::{Message, MessageType};
use raftwire::transport::{ConnectionError, Event, MessageHandler, SnapshotReader};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use tracing::{Span, warn};

pub(super) struct MailboxFeeder<S: StateMachine> {
    mailbox: Arc<Mailbox<S>>,
    /// Shows the member's id in log lines.
    span: Span,
}

impl<S: StateMachine> MailboxFeeder<S> {
    pub(super) fn new(mailbox: Arc<Mailbox<S>>) -> Self {
        Self { mailbox, span: Span::current() }
    }
}

impl<S: StateMachine> MessageHandler<Message> for MailboxFeeder<S> {
    fn message(&self, from: MemberId, message: Message) {
        if message.message_type == MessageType::SNAP {
            // `save_snapshot` has already passed it on. On a stream it has no state, and is useless.
            return;
        }
        if !may_come_from(&message, from) {
            warn!(parent: &self.span, %from, "ignored a message sent in the name of another member");
            return;
        }
        let received_ns = match self.mailbox.recorder.is_on() {
            true => self.mailbox.recorder.last_received(from),
            false => 0,
        };
        self.mailbox.add_input(Input::Message { message, received_ns });
    }

    fn save_snapshot(
        &self,
        from: MemberId,
        snapshot: &Message,
        database: &mut SnapshotReader,
    ) -> io::Result<()> {
        if !may_come_from(snapshot, from) {
            return Err(io::Error::other("it is sent in the name of another member"));
        }
        let state = self.mailbox.snapshot_dir.receive(database).map_err(|error| {
            warn!(parent: &self.span, peer = %from, %error, "cannot save the snapshot of a leader");
            io::Error::other(error)
        })?;
        self.mailbox.add_input(Input::Snapshot { message: snapshot.clone(), state });
        Ok(())
    }

    fn poll_ready(&self, _from: MemberId, cx: &mut Context<'_>) -> Poll<()> {
        self.mailbox.poll_ready(cx)
    }

    fn event(&self, event: &Event<'_>) {
        match event {
            Event::Read { peer, kind, .. } => self.mailbox.recorder.received(*peer, *kind),
            Event::Written { peer, kind, .. } => self.mailbox.recorder.wrote(*peer, *kind),
            Event::Delivered { .. } => self.mailbox.wake(),
            Event::Opened { .. } => {
                self.mailbox.open_streams.fetch_add(1, Ordering::Relaxed);
            }
            Event::Ended { peer, .. } => {
                self.mailbox.open_streams.fetch_sub(1, Ordering::Relaxed);
                self.report(Input::StreamEnded(*peer));
            }
            Event::Lost { peer, .. } => self.report(Input::Unreachable(*peer)),
            Event::SnapshotWritten { peer, .. } => {
                self.report(Input::SnapshotSent { peer: *peer, is_received: true });
            }
            Event::SnapshotLost { peer, .. } => {
                self.report(Input::SnapshotSent { peer: *peer, is_received: false });
            }
            Event::Failed { error: ConnectionError::Removed, .. }
            | Event::NotPosted { error: ConnectionError::Removed, .. } => {
                self.report(Input::Removed);
            }
            _ => {}
        }
    }
}

impl<S: StateMachine> MailboxFeeder<S> {
    fn report(&self, input: Input<S>) {
        self.mailbox.add_input(input);
        self.mailbox.wake();
    }
}

/// Returns whether `peer` may send this message. Followers forward some messages of other members to
/// the leader.
fn may_come_from(message: &Message, peer: MemberId) -> bool {
    let is_forwarded = matches!(
        message.message_type,
        MessageType::PROP | MessageType::READ_INDEX | MessageType::TRANSFER_LEADER
    );
    is_forwarded || message.from == peer
}
