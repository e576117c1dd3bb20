//! A fast path for messages with exactly one entry, such as a proposal or the append of a single writer.
//!
//! Like `entryless.rs`, it encodes and decodes in one pass. It leaves all unusual messages to the general code, malformed ones too.

use super::decode::read_usual_entry;
use super::encode::{ENTRY_PREFIX_BYTES_MAX, SCALARS_ROOM, Scalars};
use super::entryless::{read_before_entries, read_behind_entries};
use super::varint::put_varint;
use super::{Dialect, EntryForm, EntryRef, Head, RawEntry};
use crate::buf::Reader;

/// The key of the field `Message.entries`.
const ENTRIES_KEY: u8 = 0x3a;

/// Reads the message that `input` holds, if it has one entry and no context.
///
/// Returns `None` if the message needs the general decoder.
#[inline]
pub(crate) fn read_single_entry(mut input: Reader<'_>) -> Option<(Head, RawEntry)> {
    let head = read_before_entries(&mut input)?;
    input.skip(&[ENTRIES_KEY]).then_some(())?;
    let length = usize::try_from(input.varint()?).ok()?;
    let entry = read_usual_entry(input.take(length)?)?;
    let message = read_behind_entries(input, head)?;
    message.context.is_none().then_some((message.head, entry))
}

/// The number of bytes that [`put_single_entry`] needs, in addition to the entry's data.
pub(crate) const SINGLE_ENTRY_ROOM: usize = 2 * SCALARS_ROOM + ENTRY_PREFIX_BYTES_MAX;

/// Writes a message with one entry and no context to the front of `out`, and returns its length.
///
/// `out` has room for [`SINGLE_ENTRY_ROOM`] bytes and the data.
#[inline(always)]
#[allow(clippy::indexing_slicing, reason = "it writes bytes of this member")]
pub(crate) fn put_single_entry(
    head: &Head,
    entry: &EntryRef<'_>,
    dialect: Dialect,
    out: &mut [u8],
) -> Option<usize> {
    let (blank, form) = (dialect == Dialect::RaftRs, EntryForm::of(dialect, head.message_type));
    let mut scalars = Scalars::new(out.first_chunk_mut()?, dialect, head, blank);
    scalars.put_before_entries(head);
    let mut at = scalars.take().len();
    out[at] = ENTRIES_KEY;
    at += 1 + put_varint(&mut out[at + 1..], form.len(entry) as u64);
    at += form.put_prefix(entry, &mut out[at..]);
    let data = entry.data.map_or(&[][..], |data| data);
    out[at..at + data.len()].copy_from_slice(data);
    at += data.len();
    let mut scalars = Scalars::new(out[at..].first_chunk_mut()?, dialect, head, blank);
    scalars.put_commit(head);
    scalars.put_no_snapshot();
    scalars.put_before_context(head);
    scalars.put_behind_context(head);
    Some(at + scalars.take().len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemberId;
    use crate::raftpb::{Entry, EntryType, Message, MessageType, RaftMessage, Wire};

    fn draw(random: &mut fastrand::Rng) -> Message {
        let message_type = MessageType(random.i32(-1..24));
        let entry_type = EntryType(random.i32(-1..4));
        let data = random.choice([None, Some(0), Some(1), Some(120), Some(300)]).flatten();
        let data = data.map(|len| vec![7; len].into());
        let reject = random.bool();
        let mut number = || random.u64(..).unbounded_shr(random.u32(..80));
        let entry = Entry { entry_type, term: number(), index: number(), data };
        Message {
            message_type,
            to: MemberId(number()),
            from: MemberId(number()),
            term: number(),
            log_term: number(),
            index: number(),
            entries: vec![entry].into(),
            commit: number(),
            reject,
            reject_hint: number(),
            ..Message::default()
        }
    }

    #[test]
    fn agrees_with_the_general_encoder_and_decoder() {
        let random = &mut fastrand::Rng::with_seed(1);
        for message in std::iter::repeat_with(|| draw(random)).take(5000) {
            for dialect in Dialect::ETCD.into_iter().chain([Dialect::RaftRs]) {
                let (expected, entry) = (message.encode(dialect), &message.entries[0]);
                let mut out =
                    vec![0xee; SINGLE_ENTRY_ROOM + entry.data.as_ref().map_or(0, |it| it.len())];
                let len =
                    put_single_entry(&message.head(), &Message::entry(entry), dialect, &mut out);
                assert_eq!(out[..len.unwrap()], expected, "{dialect:?} {message:?}");

                let Some((head, read)) = read_single_entry(Reader::new(&expected)) else {
                    assert_eq!((message.message_type, dialect), (MessageType::SNAP, Dialect::V3_4));
                    continue;
                };
                let data = read.data.map(|span| expected[span.start..span.end].to_vec().into());
                let read =
                    Entry { entry_type: read.entry_type, term: read.term, index: read.index, data };
                assert_eq!((head, &read), (message.head(), entry));
            }
        }
    }

    #[test]
    fn leaves_all_other_messages_to_the_general_decoder() {
        let is_read = |bytes: &[u8]| read_single_entry(Reader::new(bytes)).is_some();
        assert!(is_read(&[0x08, 2, 0x3a, 3, 0x22, 1, 7, 0x40, 1]));
        for other in [
            &[0x08, 2][..],
            &[0x08, 2, 0x3a, 0, 0x3a, 0],
            &[0x08, 2, 0x3a, 0, 0x62, 0],
            &[0x08, 2, 0x3a, 0, 0x10, 1],
            &[0x08, 2, 0x3a, 2, 0x28, 1],
            &[0x08, 2, 0x3a, 3, 0x22, 2, 7, 7],
            &[0x08, 2, 0x3a, 4, 0x22, 1, 7],
        ] {
            assert!(!is_read(other), "{other:x?}");
        }
    }
}
