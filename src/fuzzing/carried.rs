//! Predicts what a message looks like after it was encoded and decoded.
//!
//! The targets in `encode.rs` and `decode.rs` compare the results of the real codecs with this prediction.

use crate::MemberId;
use crate::codec::FrameKind;
use crate::raftpb::{Dialect, Message, MessageType, NESTING_MAX, Snapshot};

/// Returns `message` as it is decoded from a frame of this kind.
#[must_use]
pub fn carried(
    message: &Message,
    kind: FrameKind,
    dialect: Dialect,
    local: u64,
    remote: u64,
) -> Message {
    match kind {
        // The frame has no fields.
        FrameKind::LinkHeartbeat => {
            Message { message_type: MessageType::HEARTBEAT, ..Message::default() }
        }
        // The frame has entries and commit. The other fields come from the stream and the
        // connection.
        FrameKind::AppEntries => Message {
            message_type: MessageType::APP,
            to: MemberId(local),
            from: MemberId(remote),
            term: message.term,
            log_term: message.log_term,
            index: message.index,
            entries: message.entries.clone(),
            commit: message.commit,
            ..Message::default()
        },
        FrameKind::MsgApp | FrameKind::Message => written(message, dialect),
    }
}

/// Whether the message might exceed the nesting limit when it is encoded again.
///
/// The encoder adds a snapshot's `metadata` and `conf_state`, which are two more levels.
pub(super) fn may_become_too_deep(message: &Message) -> bool {
    fn levels(message: &Message) -> u32 {
        let own = if message.snapshot.is_some() { 3 } else { 0 };
        message.responses.iter().map(|response| 1 + levels(response)).fold(own, u32::max)
    }
    levels(message) > NESTING_MAX
}

/// Returns `message` as it is decoded outside a stream.
pub(super) fn written(message: &Message, dialect: Dialect) -> Message {
    let mut written = message.clone();
    if dialect == Dialect::V3_4 {
        // Only raft 3.6 and newer have these fields.
        written.vote = MemberId(0);
        written.responses.clear();
    }
    for response in &mut written.responses {
        *response = self::written(response, dialect);
    }
    let empty = written.snapshot.as_deref().is_some_and(Snapshot::is_empty);
    if written.message_type != MessageType::SNAP && empty {
        // An empty snapshot means no snapshot.
        written.snapshot = None;
    } else if written.message_type == MessageType::SNAP && dialect == Dialect::V3_4 {
        // 3.4 always writes a snapshot, and in a MsgSnap an empty one is valid.
        written.snapshot.get_or_insert_default();
    }
    written
}
