//! Encodes the stream of groups.
//!
//! It writes only the prefix that `mod.rs` draws. The encoders of etcd's streams write the rest.

use super::{APP_ENTRIES, LINK_HEARTBEAT, MESSAGE, inner_config, short};
use crate::GroupId;
use crate::buf::WriteQueue;
use crate::codec::config::Members;
use crate::codec::msgappv2::{self, State, has_only_entries};
use crate::codec::{CodecConfig, FrameKind, message};
use crate::error::EncodeError;
use crate::raftpb::{
    MessageType, RaftMessage, VARINT_BYTES_MAX, is_bare_link_heartbeat, put_varint,
};

/// Encodes the messages of many groups. No frame depends on an earlier one.
///
/// # Order of calls
///
/// Call [`encode`](Self::encode) for any number of messages, and then write the [`WriteQueue`] to the socket.
/// After an error, drop that message and go on.
#[derive(Clone, Debug)]
pub struct Encoder {
    appends: msgappv2::Encoder,
    messages: message::Encoder,
    has_short_frames: bool,
}

impl Encoder {
    /// Creates an encoder. It ignores the mode and the member ids of `config`.
    #[must_use]
    pub fn new(config: CodecConfig) -> Self {
        let config = inner_config(config);
        let appends = msgappv2::Encoder::new(config.clone());
        Self { appends, messages: message::Encoder::new(config), has_short_frames: false }
    }

    /// Chooses whether a message that has only numbers gets a short frame. A heartbeat then takes 9 bytes instead of 21.
    ///
    /// A decoder reads these frames from release 0.2.0 on. Their kind is [`FrameKind::Message`].
    #[must_use]
    pub fn with_short_frames(self, has_short_frames: bool) -> Self {
        Self { has_short_frames, ..self }
    }

    /// Queues a message of `group`, and returns the kind of its frame.
    ///
    /// # Errors
    ///
    /// The message is above a limit, has a field that the dialect lacks, or is a `MsgApp` whose
    /// entries do not follow its index and term. Then nothing is queued.
    #[inline]
    pub fn encode<M: RaftMessage>(
        &mut self,
        group: GroupId,
        message: &M,
        queue: &mut WriteQueue,
    ) -> Result<FrameKind, EncodeError> {
        if self.has_short_frames
            && !message.head().is_link_heartbeat()
            && let Some((kind, numbers)) = short::frame(group, message)
        {
            put_prefix(kind, numbers, queue);
            return Ok(FrameKind::Message);
        }
        self.encode_long(group, message, queue)
    }

    fn encode_long<M: RaftMessage>(
        &mut self,
        group: GroupId,
        message: &M,
        queue: &mut WriteQueue,
    ) -> Result<FrameKind, EncodeError> {
        let head = message.head();
        if is_bare_link_heartbeat(message) {
            queue.put_byte(LINK_HEARTBEAT);
            return Ok(FrameKind::LinkHeartbeat);
        }
        let mark = queue.mark();
        let is_compact = head.message_type == MessageType::APP
            && head.log_term == head.term
            && has_only_entries(message, &head);
        let encoded = if is_compact {
            let numbers = [group.0, head.from.0, head.to.0, head.term, head.index];
            put_prefix(APP_ENTRIES, numbers, queue);
            self.appends.begin(State { term: head.term, index: head.index }, Members::of(&head));
            self.appends.encode(message, queue)
        } else {
            put_prefix(MESSAGE, [group.0], queue);
            self.messages.encode(message, queue)
        };
        encoded.inspect_err(|_| queue.rollback(mark))
    }
}

#[inline]
fn put_prefix<const COUNT: usize>(kind: u8, numbers: [u64; COUNT], queue: &mut WriteQueue) {
    let tail = queue.tail(1 + COUNT * VARINT_BYTES_MAX);
    tail[0] = kind;
    let len = numbers.into_iter().fold(1, |at, number| at + put_varint(&mut tail[at..], number));
    queue.commit(len);
}
