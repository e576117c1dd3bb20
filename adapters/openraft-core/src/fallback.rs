//! Handles what belongs to no group of a host, so that a caller learns why its call has failed.

use crate::calls::Calls;
use crate::wire;
use raftwire::raftpb::Message;
use raftwire::transport::{Direction, Event, MessageHandler, StreamKind, Transport};
use raftwire::{GroupId, MemberId};
use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

#[derive(Debug)]
pub(crate) struct Fallback {
    transport: Transport<Message>,
    /// The last error of the requests to each peer. It is removed when a stream opens.
    errors: Mutex<HashMap<MemberId, String>>,
    /// The open calls of each group. This handler interrupts them, because the router passes `Event::Ended` to no group.
    calls: Mutex<Vec<Weak<Calls>>>,
}

impl Fallback {
    pub(crate) fn new(transport: Transport<Message>) -> Self {
        Self { transport, errors: Mutex::default(), calls: Mutex::default() }
    }

    fn calls(&self) -> MutexGuard<'_, Vec<Weak<Calls>>> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Interrupts these calls whenever a stream ends that carries appends or their answers.
    pub(crate) fn watch(&self, calls: &Arc<Calls>) {
        let mut all = self.calls();
        if all.len() == all.capacity() {
            all.retain(|calls| calls.strong_count() > 0);
        }
        all.push(Arc::downgrade(calls));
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
        }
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
            Event::Ended {
                peer, kind: StreamKind::MsgApp, direction: Direction::Outgoing, ..
            }
            | Event::Ended {
                peer,
                kind: StreamKind::Message,
                direction: Direction::Incoming,
                ..
            } => {
                self.calls().iter().filter_map(Weak::upgrade).for_each(|it| it.interrupt(*peer));
            }
            _ => {}
        }
    }
}
