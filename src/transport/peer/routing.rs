//! Chooses the connection for each message to a peer. [`choices`] lists them for each message class.
//!
//! Source: etcd 3.7.4, `rafthttp/peer.go:337-349` (`pick`).
//! raftwire differs from etcd in three points:
//!
//! - Appends avoid the `message` stream, because they would delay its heartbeats.
//! - While that stream carries a large proposal, heartbeats use the pipeline.
//! - When messages switch to another connection, the first of them waits until the earlier messages are written.

use super::Peer;
use crate::GroupId;
use crate::raftpb::RaftMessage;
use crate::transport::report::message_class::{is_peer_message, payload_bytes};
use crate::transport::send::{LockedQueue, PipelineLane, SendQueue, Sending};
use crate::transport::{MessageClass, SendError, StreamKind, lock};
use ConnectionKind::{Answers, Message, MsgApp, Pipeline};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard};

/// A connection that can carry messages to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConnectionKind {
    MsgApp,
    Message,
    /// The connection of the peer's appends, if it is duplex.
    Answers,
    Pipeline,
}

/// Returns the connections for a message class, best first. A message takes the first connection that is open.
///
/// Only a peer without an address lacks the pipeline.
#[inline]
const fn choices(
    class: MessageClass,
    is_duplex: bool,
    has_large_proposal: bool,
) -> &'static [ConnectionKind] {
    match class {
        MessageClass::Append => &[MsgApp, Pipeline, Message],
        MessageClass::AppendResponse if is_duplex => &[Answers, Message, Pipeline],
        _ if has_large_proposal && !class.is_bulk() => &[Pipeline, Message],
        _ => &[Message, Pipeline],
    }
}

/// Remembers the last connection of some message classes, so that their messages stay in order when it changes.
#[derive(Debug)]
pub(super) struct LastConnection {
    last: Mutex<ConnectionKind>,
    /// Whether the last message took another connection than usual.
    is_changed: AtomicBool,
}

impl LastConnection {
    /// Returns one value for each of [`PipelineLane::ALL`], and then one for the answers on a duplex connection.
    pub(super) fn all() -> [Self; 4] {
        [MsgApp, Message, Message, Answers]
            .map(|usual| Self { last: Mutex::new(usual), is_changed: AtomicBool::new(false) })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, ConnectionKind> {
        lock(&self.last)
    }

    /// Forces the next message onto the slow path, which checks all connections, and whether the peer is cut off or resting.
    pub(super) fn reconsider(&self) {
        // Take the lock. Otherwise a sender that is already on the slow path could clear the flag again.
        let _last = self.lock();
        self.is_changed.store(true, Ordering::Relaxed);
    }
}

impl Peer {
    /// Queues a message. On the usual connection, `held` keeps the queue's lock, so that the next message can reuse it.
    #[inline]
    pub(crate) fn send<'a, M: RaftMessage>(
        &'a self,
        held: &mut Option<LockedQueue<'a>>,
        message: &M,
        class: MessageClass,
        sending: Sending,
    ) -> Result<(), SendError> {
        if sending.group != GroupId(0) && !self.has_groups {
            return Err(SendError::NoGroups);
        }
        if class == MessageClass::AppendResponse {
            self.etcd_2_term.record(message.head().term);
        }
        let is_unusual = match class {
            MessageClass::Snapshot => true,
            MessageClass::Proposal if payload_bytes(message) >= self.large_bytes => {
                *held = None;
                let sent = self.send_otherwise(message, class, sending);
                // The next heartbeat checks whether the proposal still fills the stream.
                self.last_connection(MessageClass::Heartbeat).reconsider();
                return sent;
            }
            MessageClass::Other if !is_peer_message(message.head().message_type) => {
                return Err(SendError::MessageType(message.head().message_type));
            }
            _ => self.last_connection(class).is_changed.load(Ordering::Relaxed),
        };
        if !is_unusual {
            let queue = self.queue_of(self.usual_connection(class), class);
            match queue.lock_in(held).push(message, class, sending, None) {
                Err(SendError::NoStream) => {}
                result => return result,
            }
        }
        *held = None;
        self.send_otherwise(message, class, sending)
    }

    #[inline(never)]
    fn send_otherwise<M: RaftMessage>(
        &self,
        message: &M,
        class: MessageClass,
        sending: Sending,
    ) -> Result<(), SendError> {
        let (record, usual) = (self.last_connection(class), self.usual_connection(class));
        let mut last = record.lock();
        if self.is_cut() {
            return Ok(());
        }
        if class == MessageClass::Snapshot {
            return Err(SendError::WrongMethod);
        }
        if !self.mark_used() && !self.is_closed() {
            return Err(SendError::NoStream);
        }
        let [_, bulk] = self.queue(StreamKind::Message).lane_levels();
        let choices = choices(class, self.is_duplex, bulk.bytes >= self.large_bytes);
        let overtakes = choices[0] != usual;
        let queue = |choice| self.queue_of(choice, class);
        for &choice in choices.iter().filter(|choice| queue(**choice).is_open()) {
            if (*last, choice) == (Pipeline, Message) && usual != Answers {
                self.move_lane::<M>(PipelineLane::of(class), &last);
            }
            let earlier =
                if choice == *last || overtakes { None } else { self.after(queue(*last), class) };
            // The end of a burst does not wake the pipeline.
            let wakes = sending.wakes || choice == Pipeline;
            let sending = Sending { wakes, is_deferred: false, ..sending };
            let pushed = queue(choice).lock().push(message, class, sending, earlier);
            match pushed {
                Err(SendError::NoStream) => {}
                Err(error) => return Err(error),
                Ok(()) => {
                    *last = choice;
                    record.is_changed.store(choice != usual, Ordering::Relaxed);
                    return Ok(());
                }
            }
        }
        Err(if self.is_closed() { SendError::Stopped } else { SendError::NoStream })
    }

    #[inline]
    const fn usual_connection(&self, class: MessageClass) -> ConnectionKind {
        choices(class, self.is_duplex, false)[0]
    }

    #[inline]
    fn queue_of(&self, choice: ConnectionKind, class: MessageClass) -> &SendQueue {
        match choice {
            MsgApp => self.queue(StreamKind::MsgApp),
            Message => self.queue(StreamKind::Message),
            Answers => &self.answers,
            Pipeline => self.pipeline(PipelineLane::of(class)),
        }
    }

    #[inline]
    fn last_connection(&self, class: MessageClass) -> &LastConnection {
        let [lanes @ .., answers] = &self.last_connections;
        match self.usual_connection(class) {
            Answers => answers,
            _ => &lanes[PipelineLane::of(class) as usize],
        }
    }
}
