//! Groups the message types into classes. Losses are reported by class, and the class decides which lane of
//! a stream a message takes.
//!
//! `peer/routing.rs` chooses the stream, and `send/queue.rs` has the lanes.

use crate::raftpb::{MessageType, RaftMessage};
use bytes::Bytes;
use std::fmt;

// The types that carry an `OwnMessage`. They are far from the numbers of all dialects.
pub(crate) const OWN: MessageType = MessageType(126);
pub(crate) const OWN_APPEND: MessageType = MessageType(127);

/// The purpose of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum MessageClass {
    /// `MsgApp`.
    Append,
    /// `MsgAppResp`.
    AppendResponse,
    /// `MsgHeartbeat`.
    Heartbeat,
    /// `MsgHeartbeatResp`.
    HeartbeatResponse,
    /// `MsgVote`, `MsgPreVote` and their responses, `MsgTransferLeader` and `MsgTimeoutNow`.
    Election,
    /// `MsgReadIndex` and `MsgReadIndexResp`.
    ReadIndex,
    /// `MsgProp`.
    Proposal,
    /// `MsgSnap`.
    Snapshot,
    /// The messages of [`send_own`](crate::transport::Transport::send_own), and the types that never leave a raft.
    Other,
}

impl MessageClass {
    /// All classes, in the order of their discriminants.
    pub(crate) const ALL: [Self; 9] = [
        Self::Append,
        Self::AppendResponse,
        Self::Heartbeat,
        Self::HeartbeatResponse,
        Self::Election,
        Self::ReadIndex,
        Self::Proposal,
        Self::Snapshot,
        Self::Other,
    ];

    /// Returns the class of messages of type `message_type`.
    #[must_use]
    #[inline]
    pub const fn of(message_type: MessageType) -> Self {
        match message_type {
            MessageType::APP => Self::Append,
            MessageType::APP_RESP => Self::AppendResponse,
            MessageType::HEARTBEAT => Self::Heartbeat,
            MessageType::HEARTBEAT_RESP => Self::HeartbeatResponse,
            MessageType::VOTE
            | MessageType::VOTE_RESP
            | MessageType::PRE_VOTE
            | MessageType::PRE_VOTE_RESP
            | MessageType::TRANSFER_LEADER
            | MessageType::TIMEOUT_NOW => Self::Election,
            MessageType::READ_INDEX | MessageType::READ_INDEX_RESP => Self::ReadIndex,
            MessageType::PROP => Self::Proposal,
            MessageType::SNAP => Self::Snapshot,
            _ => Self::Other,
        }
    }

    /// Whether messages of this class may be megabytes long.
    ///
    /// On the `message` stream they have their own lane, so that small messages can overtake them.
    pub(crate) const fn is_bulk(self) -> bool {
        matches!(self, Self::Append | Self::Proposal | Self::Other)
    }

    /// Returns the name in words, such as `append response`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Append => "append",
            Self::AppendResponse => "append response",
            Self::Heartbeat => "heartbeat",
            Self::HeartbeatResponse => "heartbeat response",
            Self::Election => "election",
            Self::ReadIndex => "read index",
            Self::Proposal => "proposal",
            Self::Snapshot => "snapshot",
            Self::Other => "other",
        }
    }
}

impl fmt::Display for MessageClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The number of messages of each class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClassCounts([u32; MessageClass::ALL.len()]);

impl ClassCounts {
    #[inline]
    pub(crate) fn add(&mut self, class: MessageClass) {
        self.0[class as usize] += 1;
    }

    pub(crate) fn add_all(&mut self, other: &Self) {
        for (count, more) in self.0.iter_mut().zip(other.0) {
            *count = count.saturating_add(more);
        }
    }

    pub(crate) fn total(&self) -> usize {
        self.0.iter().map(|&count| count as usize).sum()
    }

    /// Returns the classes with a count above 0.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (MessageClass, usize)> {
        let counts = self.0.into_iter().map(|count| count as usize);
        MessageClass::ALL.into_iter().zip(counts).filter(|(_, count)| *count > 0)
    }
}

/// Whether members send each other messages of this type.
///
/// The other types are local: a raft sends them to itself, and must not accept them from the network.
pub(crate) const fn is_peer_message(message_type: MessageType) -> bool {
    !matches!(MessageClass::of(message_type), MessageClass::Other)
        || matches!(message_type, OWN | OWN_APPEND)
}

/// Returns the total size of the data in a message's entries.
pub(crate) fn payload_bytes<M: RaftMessage>(message: &M) -> usize {
    message.entries().iter().map(|entry| M::entry(entry).data.map_or(0, Bytes::len)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_is_in_the_order_of_discriminants() {
        for (number, class) in MessageClass::ALL.into_iter().enumerate() {
            assert_eq!(class as usize, number, "{class}");
        }
    }

    #[test]
    fn local_types_are_not_peer_messages() {
        let types: Vec<_> =
            (0..24).filter(|&number| is_peer_message(MessageType(number))).collect();
        assert_eq!(types, [2, 3, 4, 5, 6, 7, 8, 9, 13, 14, 15, 16, 17, 18]);
    }
}
