//! Encodes and decodes a length followed by a whole message. Both streams use this form.
//!
//! `progress.rs` waits for the bytes of a frame, and `raftpb` reads and writes the protobuf.

use super::CodecConfig;
use crate::buf::{
    Charge, POOLED_VEC_BYTES_MAX, PayloadSlicer, Reader, SHARE_BYTES_MIN, Span, WriteQueue,
};
use crate::error::{DecodeError, DecodeErrorKind, EncodeError, EncodeErrorKind};
use crate::raftpb::{
    CONF_STATE_IDS_MAX, DecodeFailure, ENTRYLESS_ROOM, MessageType, Outline, PayloadSource,
    ProtoReader, RaftMessage, SINGLE_ENTRY_ROOM, decode_message, encode_message, put_entryless,
    put_single_entry,
};
use bytes::Bytes;

/// The size of a length or count on the wire.
pub(crate) const LENGTH_BYTES: usize = 8;

/// Compares a length with its limit before casting it.
#[inline]
pub(crate) fn check_length(
    announced: u64,
    limit: u64,
    field: &'static str,
    offset: u64,
) -> Result<usize, DecodeError> {
    match usize::try_from(announced) {
        Ok(len) if announced <= limit => Ok(len),
        _ => Err(DecodeError::new(DecodeErrorKind::Limit { announced, limit }, field, offset)),
    }
}

/// Queues the length of `message` and the message. Queues nothing on an error.
pub(crate) fn encode<M: RaftMessage>(
    message: &M,
    config: &CodecConfig,
    queue: &mut WriteQueue,
) -> Result<(), EncodeError> {
    match write_entryless(message, config, queue) {
        Some(len) => commit(len, config, queue),
        None => encode_any(message, config, queue),
    }
}

/// Queues a length prefix and a message of `len` bytes. The caller has written both into the queue's free memory.
#[inline(always)]
fn commit(len: usize, config: &CodecConfig, queue: &mut WriteQueue) -> Result<(), EncodeError> {
    check_message(len, config)?;
    queue.commit_copied(LENGTH_BYTES, len);
    Ok(())
}

/// Writes a message without entries into the queue's free memory, and returns its length.
///
/// Returns `None` if the message needs the general encoder.
#[inline(always)]
fn write_entryless<M: RaftMessage>(
    message: &M,
    config: &CodecConfig,
    queue: &mut WriteQueue,
) -> Option<usize> {
    let head = message.head();
    let context = message.context();
    let context_len = context.map_or(0, Bytes::len);
    if !message.entries().is_empty() || context_len >= SHARE_BYTES_MIN || has_rare_fields(message) {
        return None;
    }
    let tail = queue.tail(LENGTH_BYTES + ENTRYLESS_ROOM + context_len);
    let (length, out) = tail.split_first_chunk_mut()?;
    let len = put_entryless(&head, context, config.dialect, out)?;
    *length = (len as u64).to_be_bytes();
    Some(len)
}

/// Does what [`write_entryless`] does, for a message with one entry whose payload is copied.
#[inline]
fn write_single_entry<M: RaftMessage>(
    message: &M,
    config: &CodecConfig,
    queue: &mut WriteQueue,
) -> Option<usize> {
    let [only] = message.entries() else { return None };
    let entry = M::entry(only);
    let data_len = entry.data.map_or(0, Bytes::len);
    if data_len >= queue.refer_bytes_min()
        || config.limits.entries_max == 0
        || message.context().is_some()
        || has_rare_fields(message)
        || !M::entry_extras(only).is_empty()
    {
        return None;
    }
    let tail = queue.tail(LENGTH_BYTES + SINGLE_ENTRY_ROOM + data_len);
    let (length, out) = tail.split_first_chunk_mut()?;
    let len = put_single_entry(&message.head(), &entry, config.dialect, out)?;
    *length = (len as u64).to_be_bytes();
    Some(len)
}

/// Returns whether `message` has a field that only the general encoder writes.
#[inline(always)]
fn has_rare_fields<M: RaftMessage>(message: &M) -> bool {
    let head = message.head();
    !message.responses().is_empty()
        || head.message_type == MessageType::SNAP
        || message.snapshot().is_some()
        || !message.extras().is_empty()
        || head.vote.0 != 0
}

// Inlining this function adds up to 14 instructions to the fast path of its caller.
#[inline(never)]
fn encode_any<M: RaftMessage>(
    message: &M,
    config: &CodecConfig,
    queue: &mut WriteQueue,
) -> Result<(), EncodeError> {
    if let Some(len) = write_single_entry(message, config, queue) {
        return commit(len, config, queue);
    }
    let mark = queue.mark();
    // The length is filled in once the message is written.
    let length = queue.put_later(LENGTH_BYTES);
    match encode_bare(message, config, queue) {
        Ok(len) => queue.fill(length, &(len as u64).to_be_bytes()),
        Err(error) => {
            queue.rollback(mark);
            return Err(error);
        }
    }
    Ok(())
}

/// Queues `message` without its length, and returns the length.
///
/// After an error, the caller must remove what was queued.
pub(crate) fn encode_bare<M: RaftMessage>(
    message: &M,
    config: &CodecConfig,
    queue: &mut WriteQueue,
) -> Result<usize, EncodeError> {
    check_entries(count_entries(message), config)?;
    let start = queue.len();
    encode_message(message, config.dialect, config.new_fields(), queue)?;
    let len = queue.len() - start;
    if len == 0 && config.is_strict() {
        return Err(EncodeError::new(EncodeErrorKind::Empty));
    }
    check_message(len, config)?;
    Ok(len)
}

fn check_message(len: usize, config: &CodecConfig) -> Result<(), EncodeError> {
    let (bytes, limit) = (len as u64, config.limits.message_bytes_max);
    if bytes > limit {
        return Err(EncodeError::new(EncodeErrorKind::Limit { bytes, limit }));
    }
    Ok(())
}

/// Counts the entries of `message` and of its responses.
fn count_entries<M: RaftMessage>(message: &M) -> u64 {
    message.entries().len() as u64 + message.responses().iter().map(count_entries).sum::<u64>()
}

pub(crate) fn check_entries(count: u64, config: &CodecConfig) -> Result<(), EncodeError> {
    let limit = config.limits.entries_max;
    if count > limit {
        return Err(EncodeError::new(EncodeErrorKind::Entries { count, limit }));
    }
    Ok(())
}

/// Decodes the message after the first `prefix` bytes of `frame`.
///
/// `frame` starts at byte `offset` of the stream.
pub(crate) fn decode<M: RaftMessage>(
    frame: &Bytes,
    prefix: usize,
    offset: u64,
    config: &CodecConfig,
    slicer: &mut PayloadSlicer,
) -> Result<M, DecodeFailure> {
    let reader = ProtoReader::new(Reader::over(frame, Span { start: prefix, end: frame.len() }));
    let before = (slicer.shared_bytes, slicer.copied_bytes);
    let mut payloads = FramePayloads {
        frame,
        slicer,
        list_bytes: 0,
        charged_bytes: 0,
        entries: 0,
        ids_left: CONF_STATE_IDS_MAX,
        config,
    };
    decode_message(reader, config.dialect, &mut payloads).map_err(|failure| match failure {
        DecodeFailure::Invalid(error) => error.shifted(offset).into(),
        DecodeFailure::NoMemory { .. } => {
            // The whole frame is decoded again later. The payloads sliced so far are dropped.
            (slicer.shared_bytes, slicer.copied_bytes) = before;
            drop(slicer.charge(None));
            failure
        }
    })
}

/// Checks that a `message` that was not decoded by [`decode`] has kept its `outline`, unless it may drop fields.
///
/// `offset` is that of the message in the stream.
#[inline]
pub(super) fn check_kept<M: RaftMessage>(
    message: &M,
    outline: &Outline,
    config: &CodecConfig,
    offset: u64,
) -> Result<(), DecodeError> {
    if M::KEEPS_ETCD_FIELDS || config.may_drop_fields {
        return Ok(());
    }
    match outline.lost_by(message) {
        Some(field) => Err(DecodeError::new(DecodeErrorKind::NoField, field, offset)),
        None => Ok(()),
    }
}

/// Slices the payloads of one frame, and enforces the limits of its message.
struct FramePayloads<'a> {
    frame: &'a Bytes,
    slicer: &'a mut PayloadSlicer,
    /// The memory of all lists so far, and how much of it is charged to the budget.
    list_bytes: usize,
    charged_bytes: usize,
    entries: u64,
    ids_left: usize,
    config: &'a CodecConfig,
}

impl PayloadSource for FramePayloads<'_> {
    fn is_strict(&self) -> bool {
        self.config.is_strict()
    }

    fn may_drop_fields(&self) -> bool {
        self.config.may_drop_fields
    }

    fn payload(&mut self, span: Span) -> Bytes {
        self.slicer.payload(self.frame, span)
    }

    fn charge_message(&mut self, list: Option<Charge>) -> Option<Charge> {
        self.slicer.charge(list)
    }

    fn ids_left(&mut self) -> &mut usize {
        &mut self.ids_left
    }

    fn charge_list(
        &mut self,
        count: usize,
        bytes: usize,
        at: usize,
    ) -> Result<Option<Charge>, DecodeFailure> {
        self.entries += count as u64;
        check_length(self.entries, self.config.limits.entries_max, "Message.entries", at as u64)?;
        self.list_bytes += bytes;
        if self.list_bytes <= POOLED_VEC_BYTES_MAX {
            return Ok(None);
        }
        // From here on, the small lists before this one are charged as well.
        let Some(charge) = Charge::new(&self.slicer.pool, self.list_bytes - self.charged_bytes)
        else {
            // All lists of the message are allocated again when the frame is decoded again.
            return Err(DecodeFailure::NoMemory { list_bytes: self.list_bytes });
        };
        self.charged_bytes = self.list_bytes;
        Ok(Some(charge))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raftpb::Message;

    #[test]
    fn a_heartbeat_takes_the_fast_path_unless_its_context_is_shared() {
        for (len, is_fast) in [(SHARE_BYTES_MIN - 1, true), (SHARE_BYTES_MIN, false)] {
            let (message_type, context) = (MessageType::HEARTBEAT, Some(vec![7; len].into()));
            let message = Message { message_type, context, ..Message::default() };
            let mut queue = WriteQueue::new();
            let written = write_entryless(&message, &CodecConfig::default(), &mut queue);
            assert_eq!(written.is_some(), is_fast);
            #[cfg(feature = "net")]
            assert!(queue.memory() <= 16 * SHARE_BYTES_MIN);
        }
    }
}
