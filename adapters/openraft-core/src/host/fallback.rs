//! Handles what belongs to no group of a host, so that a caller learns why its call has failed.

use super::groups::{Groups, no_such_node};
use crate::mutex::lock;
use crate::wire;
use raftwire::raftpb::Message;
use raftwire::transport::{
    ConnectionError, Direction, Event, MessageHandler, StreamKind, Transport,
};
use raftwire::{GroupId, MemberId};
use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

#[derive(Debug)]
pub(crate) struct Fallback {
    transport: Transport<Message>,
    /// The last error of the requests to each peer. It is removed when a stream opens.
    errors: Mutex<HashMap<MemberId, String>>,
    /// The peers that have refused a stream, perhaps because they still had one with an earlier process of this node.
    mistaken: Mutex<HashSet<MemberId>>,
    groups: Arc<Groups>,
}

impl Fallback {
    pub(crate) fn new(transport: Transport<Message>, groups: Arc<Groups>) -> Self {
        Self { transport, errors: Mutex::default(), mistaken: Mutex::default(), groups }
    }

    fn interrupt_appends(&self, peer: MemberId) {
        lock(&self.groups.all).values().for_each(|group| group.calls.interrupt(peer));
    }

    /// Returns `what` has happened, with the last error of the connection to `peer`.
    pub(crate) fn explain(&self, peer: MemberId, what: &str) -> String {
        lock(&self.errors)
            .get(&peer)
            .map_or_else(|| what.to_owned(), |error| format!("{what}: {error}"))
    }
}

impl MessageHandler<Message> for Fallback {
    fn message(&self, peer: MemberId, message: Message) {
        self.group_message(peer, GroupId(0), message);
    }

    fn group_message(&self, peer: MemberId, group: GroupId, message: Message) {
        if message.message_type != wire::ANSWER {
            let failure = wire::failure(format!("the node has no group {}", group.0));
            let _ = self.transport.send_in(group, peer, &Message { to: message.to, ..failure });
            return;
        }
        // Only the failure above is sent in the inbox of a node.
        let Some(group) = lock(&self.groups.inboxes).get(&group).copied() else { return };
        let Some(calls) = lock(&self.groups.all).get(&group).map(|it| it.calls.clone()) else {
            return;
        };
        calls.answer(peer, Message { to: message.to, ..wire::failure(no_such_node(group)) });
    }

    fn expect_snapshot(&self, group: GroupId) -> io::Result<Option<watch::Receiver<()>>> {
        Err(io::Error::other(format!("the node has no group {}", group.0)))
    }

    fn event(&self, event: &Event<'_>) {
        match event {
            Event::NotPosted { peer, error, .. } => {
                let text = format!("{error}{}", self.transport.dial_details(*peer, error));
                let mut errors = lock(&self.errors);
                // Strangers come and go.
                errors.retain(|known, _| self.transport.peer(*known).is_some());
                errors.insert(*peer, text);
            }
            // A peer that still has a stream with an earlier process of this node answers 409. Accept any status here,
            // because only the first status of an outage is reported, and a proxy may have sent that one.
            Event::Failed { peer, error: ConnectionError::Status(..), .. } => {
                let mut mistaken = lock(&self.mistaken);
                mistaken.retain(|known| self.transport.peer(*known).is_some());
                mistaken.insert(*peer);
            }
            Event::Opened { peer, kind, direction, .. } => {
                lock(&self.errors).remove(peer);
                // Before this stream opened, the peer sent its answers to the earlier process of this node.
                let has_answers = (*kind, *direction) == (StreamKind::Message, Direction::Incoming);
                if has_answers && lock(&self.mistaken).remove(peer) {
                    self.interrupt_appends(*peer);
                }
            }
            // A request to a node with its own inbox carries that inbox as its group. The router has no handler for that id.
            Event::Lost { peer, groups, .. } => {
                let known = |inbox| lock(&self.groups.inboxes).get(inbox).copied();
                let calls = |group| lock(&self.groups.all).get(&group).map(|it| it.calls.clone());
                groups.iter().filter_map(known).filter_map(calls).for_each(|it| it.fail(*peer));
            }
            // These streams carry appends and their answers. The router passes `Ended` to no group.
            Event::Ended {
                peer, kind: StreamKind::MsgApp, direction: Direction::Outgoing, ..
            }
            | Event::Ended {
                peer,
                kind: StreamKind::Message,
                direction: Direction::Incoming,
                ..
            } => self.interrupt_appends(*peer),
            _ => {}
        }
    }
}
