//! Writes and reads short frames. A short frame has a message that consists of numbers only, such as a heartbeat.
//!
//! `mod.rs` shows the layout.

use super::SHORT;
use crate::buf::Reader;
use crate::codec::CodecConfig;
use crate::codec::whole_message::check_kept;
use crate::error::{DecodeError, DecodeErrorKind};
use crate::raftpb::{Head, MessageType, Outline, Parts, RaftMessage};
use crate::{GroupId, MemberId};

/// The names of the varints, for errors.
pub(super) const FIELDS: [&str; 7] = ["group", "from", "to", "term", "logTerm", "index", "commit"];

/// Whether a frame with this first byte is a short one. A `MsgSnap` never gets a short frame, because it must carry a snapshot.
#[inline]
pub(super) fn is_short(kind: u8) -> bool {
    kind.checked_sub(SHORT).is_some_and(|number| MessageType(number.into()) != MessageType::SNAP)
}

/// Returns the first byte and the varints of a message's short frame. Returns `None` if the frame would lose a field.
#[inline]
pub(super) fn frame<M: RaftMessage>(group: GroupId, message: &M) -> Option<(u8, [u64; 7])> {
    let Head { message_type, to, from, term, log_term, index, commit, reject, reject_hint, vote } =
        message.head();
    let kind = u8::try_from(message_type.0).ok()?.checked_add(SHORT).filter(|it| is_short(*it))?;
    let fits = message.entries().is_empty()
        && !reject
        && reject_hint | vote.0 == 0
        && message.context().is_none()
        && message.snapshot().is_none()
        && message.responses().is_empty()
        && message.extras().is_empty();
    fits.then_some((kind, [group.0, from.0, to.0, term, log_term, index, commit]))
}

/// Reads a short frame. Returns `None` if the next frame is of another kind, incomplete or malformed.
#[inline(always)]
pub(super) fn read(input: &mut Reader<'_>) -> Option<(GroupId, Head)> {
    let kind = input.u8().filter(|kind| is_short(*kind))?;
    let group = GroupId(input.varint()?);
    let head = Head {
        message_type: MessageType((kind - SHORT).into()),
        from: MemberId(input.varint()?),
        to: MemberId(input.varint()?),
        term: input.varint()?,
        log_term: input.varint()?,
        index: input.varint()?,
        commit: input.varint()?,
        ..Head::default()
    };
    Some((group, head))
}

/// Builds the message of the short frame at `offset`. Fails if the receiver's message type cannot hold it.
#[inline(always)]
pub(super) fn message<M: RaftMessage>(
    head: Head,
    config: &CodecConfig,
    offset: u64,
) -> Result<M, DecodeError> {
    if !M::knows_message_type(head.message_type) {
        let kind = DecodeErrorKind::MessageType(head.message_type);
        return Err(DecodeError::new(kind, "frame.kind", offset));
    }
    let message = Parts::plain(head, Vec::new(), None);
    check_kept(&message, &Outline { head, entry_count: 0, context_len: 0 }, config, offset)?;
    Ok(message)
}
