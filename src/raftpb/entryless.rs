//! A fast path for messages without entries, such as answers, heartbeats and votes.
//!
//! Such a message holds only numbers and perhaps a context. Followers answer each append with one,
//! so these messages are as frequent as appends. They are encoded and decoded in one pass, in
//! place.
//!
//! The fast path reads fields in the order in which encoders write them, each at most once. The
//! general decoder in `decode.rs` reads all other messages from the start, malformed ones too.

use super::decode::{NO_SNAPSHOT, enum_number};
use super::encode::{SCALARS_ROOM, Scalars};
use super::varint::{VARINT_BYTES_MAX, put_varint};
use super::{Dialect, Head, MessageType};
use crate::MemberId;
use crate::buf::{Reader, Span};
use bytes::Bytes;

/// A message without entries, whose context is a position in the input.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntrylessMessage {
    pub(crate) head: Head,
    pub(crate) context: Option<Span>,
}

/// Reads the message that `input` holds.
///
/// Returns `None` if the message needs the general decoder.
#[inline]
pub(crate) fn read_entryless(mut input: Reader<'_>) -> Option<EntrylessMessage> {
    let head = read_before_entries(&mut input)?;
    read_behind_entries(input, head)
}

#[inline(always)]
pub(super) fn read_before_entries(input: &mut Reader<'_>) -> Option<Head> {
    Some(Head {
        message_type: MessageType(enum_number(input.varint_after(0x08)?)),
        to: MemberId(input.varint_after(0x10)?),
        from: MemberId(input.varint_after(0x18)?),
        term: input.varint_after(0x20)?,
        log_term: input.varint_after(0x28)?,
        index: input.varint_after(0x30)?,
        ..Head::default()
    })
}

/// Completes `head` from the rest of a message.
#[inline(always)]
pub(super) fn read_behind_entries(
    mut input: Reader<'_>,
    mut head: Head,
) -> Option<EntrylessMessage> {
    head.commit = input.varint_after(0x40)?;
    // Only a MsgSnap can have an empty snapshot. In all other messages it means no snapshot.
    if input.skip(&NO_SNAPSHOT) && head.message_type == MessageType::SNAP {
        return None;
    }
    head.reject = input.varint_after(0x50)? != 0;
    head.reject_hint = input.varint_after(0x58)?;
    let mut context = None;
    if input.skip(&[0x62]) {
        let length = input.u8().filter(|length| *length < 0x80)?;
        context = Some(input.take(length.into())?.span());
    }
    // The meaning of field 13 depends on the dialect. 3.6 writes it into each message, as 0.
    if input.varint_after(0x68)? != 0 {
        return None;
    }
    input.finish(EntrylessMessage { head, context })
}

/// The room that [`put_entryless`] needs, without the length of the context.
pub(crate) const ENTRYLESS_ROOM: usize = 2 * SCALARS_ROOM + 1 + VARINT_BYTES_MAX;

/// Writes a message without entries to the front of `out`, and returns its length.
///
/// `out` has room for [`ENTRYLESS_ROOM`] bytes and the context. Returns `None` if the message needs
/// the general encoder.
#[inline(always)]
#[allow(clippy::indexing_slicing, reason = "it writes bytes of this member")]
pub(crate) fn put_entryless(
    head: &Head,
    context: Option<&Bytes>,
    dialect: Dialect,
    out: &mut [u8],
) -> Option<usize> {
    // In 3.7, an empty MsgHup has no bytes, but a MsgHup with any field also has fields that are 0.
    // The general encoder handles this. Members never send a MsgHup, so it need not be fast.
    if head.message_type == MessageType::HUP {
        return None;
    }
    let blank = dialect == Dialect::RaftRs;
    let mut scalars = Scalars::new(out.first_chunk_mut()?, dialect, head, blank);
    scalars.put_before_entries(head);
    scalars.put_commit(head);
    scalars.put_no_snapshot();
    scalars.put_before_context(head);
    let Some(context) = context else {
        scalars.put_behind_context(head);
        return Some(scalars.take().len());
    };
    let mut at = scalars.take().len();
    out[at] = 0x62;
    at += 1 + put_varint(&mut out[at + 1..], context.len() as u64);
    out[at..at + context.len()].copy_from_slice(context);
    at += context.len();
    let mut scalars = Scalars::new(out[at..].first_chunk_mut()?, dialect, head, blank);
    scalars.put_behind_context(head);
    Some(at + scalars.take().len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raftpb::{Entry, Message, RaftMessage, Wire};

    const NUMBERS: [u64; 9] = [0, 1, 127, 128, 1 << 20, 1 << 28, (1 << 56) - 1, 1 << 56, u64::MAX];

    /// Returns messages of every type, with every number in every field.
    fn messages() -> impl Iterator<Item = Message> {
        let contexts = [None, Some(Bytes::new()), Some(Bytes::from(vec![7; 200]))];
        let kinds = (0..24).chain([-1, 1 << 20]).flat_map(|kind| [(kind, false), (kind, true)]);
        kinds.flat_map(move |(kind, reject)| {
            let contexts = contexts.clone();
            NUMBERS.iter().enumerate().flat_map(move |(shift, _)| {
                let number = move |field: usize| NUMBERS[(field * shift + shift) % NUMBERS.len()];
                contexts.clone().map(|context| Message {
                    message_type: MessageType(kind),
                    to: MemberId(number(2)),
                    from: MemberId(number(3)),
                    term: number(4),
                    log_term: number(5),
                    index: number(6),
                    commit: number(8),
                    reject,
                    reject_hint: number(11),
                    context,
                    vote: MemberId(number(13)),
                    ..Message::default()
                })
            })
        })
    }

    #[test]
    fn agrees_with_the_general_encoder_and_decoder() {
        for message in messages() {
            for dialect in Dialect::ETCD.into_iter().chain([Dialect::RaftRs]) {
                let expected = message.encode(dialect);
                let mut out = vec![0xee; ENTRYLESS_ROOM + 200];
                let context = message.context.as_ref();
                match put_entryless(&message.head(), context, dialect, &mut out) {
                    Some(len) => assert_eq!(out[..len], expected, "{dialect:?} {message:?}"),
                    None => assert_eq!(message.message_type, MessageType::HUP),
                }

                let frame = [&[0xee; 3], &expected[..]].concat();
                let general = Message::decode(&expected.into()).unwrap();
                match read_entryless(Reader::at(&frame, 3).unwrap()) {
                    Some(message) => {
                        let context = message.context.map(|span| &frame[span.start..span.end]);
                        assert_eq!(message.head, general.head());
                        assert_eq!(context, general.context.as_deref());
                        assert!(general.snapshot.is_none());
                    }
                    None => {
                        let long = general.context.is_some_and(|context| context.len() > 127);
                        let snap = general.message_type == MessageType::SNAP;
                        let vote = general.vote != MemberId(0);
                        assert!(long || vote || (snap && dialect == Dialect::V3_4), "{message:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn leaves_all_other_messages_to_the_general_decoder() {
        let is_read = |bytes: &[u8]| read_entryless(Reader::new(bytes)).is_some();
        let right = [0x08, 4, 0x10, 1, 0x18, 2, 0x62, 1, 7];
        assert!(is_read(&right));
        for cut in [1, 3, 5, 7, 8] {
            assert!(!is_read(&right[..cut]), "{cut}");
        }
        for wrong in [
            &[0x10, 1, 0x08, 4][..],
            &[0x08, 4, 0x08, 4],
            &[0x08, 4, 0x88, 0],
            &[0x09, 4],
            &[0x08, 4, 0x72, 0],
            &[0x08, 4, 0x4a, 0],
            &[0x08, 4, 0x10, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 2],
            &[0x08, 4, 0x10, 0x80, 0x80],
            &[0x08, 4, 0x62, 2, 0],
            &[&[0x08, 4, 0x62, 0x80][..], &[1; 0x80]].concat(),
            &[0x08, 4, 0x62, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1],
        ] {
            assert!(!is_read(wrong), "{wrong:x?}");
        }
        assert!(is_read(&[0x08, 4, 0x68, 0]));
        assert!(!is_read(&[0x08, 4, 0x68, 1]), "field 13 has two meanings");
        let message = Message { entries: vec![Entry::default()].into(), ..Message::default() };
        for dialect in Dialect::ETCD {
            assert!(!is_read(&message.encode(dialect)));
        }
    }
}
