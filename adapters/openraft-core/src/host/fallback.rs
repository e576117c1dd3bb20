//! Handles what belongs to no group of a host, so that a caller learns why its call has failed.

use super::groups::{Groups, no_replica};
use crate::wire;
use raftwire::raftpb::Message;
use raftwire::transport::{Direction, Event, MessageHandler, StreamKind, Transport};
use raftwire::{GroupId, MemberId};
use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

#[derive(Debug)]
pub(crate) struct Fallback {
    transport: Transport<Message>,
    /// The last error of the requests to each peer. It is removed when a stream opens.
    errors: Mutex<HashMap<MemberId, String>>,
    groups: Arc<Groups>,
}

impl Fallback {
    pub(crate) fn new(transport: Transport<Message>, groups: Arc<Groups>) -> Self {
        Self { transport, errors: Mutex::default(), groups }
    }

    fn errors(&self) -> MutexGuard<'_, HashMap<MemberId, String>> {
        self.errors.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns `what` has happened, with the last error of the connection to `peer`.
    pub(crate) fn explain(&self, peer: MemberId, what: &str) -> String {
        self.errors().get(&peer).map_or_else(|| what.to_owned(), |error| format!("{what}: {error}"))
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
        // Only the failure above is sent in the inbox of a replica.
        let Some(group) = self.groups.inboxes().get(&group).copied() else { return };
        let Some(calls) = self.groups.all().get(&group).map(|it| it.calls.clone()) else { return };
        calls.answer(peer, Message { to: message.to, ..wire::failure(no_replica(group)) });
    }

    fn expect_snapshot(&self, group: GroupId) -> io::Result<Option<watch::Receiver<()>>> {
        Err(io::Error::other(format!("the node has no group {}", group.0)))
    }

    fn event(&self, event: &Event<'_>) {
        match event {
            Event::NotPosted { peer, error, .. } => {
                let mut errors = self.errors();
                // Strangers come and go.
                errors.retain(|known, _| self.transport.peer(*known).is_some());
                errors.insert(*peer, error.to_string());
            }
            Event::Opened { peer, .. } => drop(self.errors().remove(peer)),
            // These streams carry appends and their answers. The router passes `Ended` to no group.
            Event::Ended {
                peer, kind: StreamKind::MsgApp, direction: Direction::Outgoing, ..
            }
            | Event::Ended {
                peer,
                kind: StreamKind::Message,
                direction: Direction::Incoming,
                ..
            } => {
                self.groups.all().values().for_each(|group| group.calls.interrupt(*peer));
            }
            _ => {}
        }
    }
}
