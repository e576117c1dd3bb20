//! The messages that all codecs encode and decode.

use std::hint::black_box;
use std::ops::Range;

use bytes::Bytes;
use raftwire::raftpb::plain::{ConfState, Entry, Message, Snapshot, SnapshotMetadata};

use crate::shape::{FIRST_INDEX, Shape, TERM};
use crate::wire::{self, StreamKind};

/// A pass repeats the same messages.
///
/// 1 MiB stays in a cache, like bytes that just came from a socket.
const PASS_BYTES: usize = 1 << 20;
const PASS_MESSAGES_MIN: usize = 4;
const PASS_MESSAGES_MAX: usize = 256;

/// What a busy writer finds in its queue.
const QUEUE_BYTES: usize = 256 << 10;
const QUEUE_MESSAGES_MAX: usize = 64;

/// The limits for counting allocations and copies.
const COUNTED_BYTES: usize = 64 << 20;
const COUNTED_MESSAGES_MAX: u64 = 100_000;

/// Sums of a pass, which are compared with what the load contains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    pub messages: u64,
    pub entries: u64,
    pub payload_bytes: u64,
}

impl Tally {
    pub fn of(messages: &[Message]) -> Self {
        let mut tally = Self::default();
        for message in messages {
            tally.add(message.entries.iter().map(|entry| entry.data().len()));
        }
        tally
    }

    /// Adds a message whose entries have so many bytes of data.
    #[inline]
    pub fn add(&mut self, entries: impl ExactSizeIterator<Item = usize>) {
        self.messages += 1;
        self.entries += entries.len() as u64;
        self.payload_bytes += entries.sum::<usize>() as u64;
    }

    /// Adds a borrowed entry. The compiler must compute each of its fields.
    #[inline]
    pub fn add_entry(&mut self, entry_type: i32, term: u64, index: u64, data: &[u8]) {
        black_box((entry_type, term, index, data));
        self.entries += 1;
        self.payload_bytes += data.len() as u64;
    }

    /// Counts one message. Call this after `add_entry` for each of its entries.
    #[inline]
    pub fn end_message(&mut self, index: u64, commit: u64) {
        black_box((index, commit));
        self.messages += 1;
    }
}

/// Messages, and the stream that they make.
#[derive(Debug)]
pub struct Load {
    /// The shape, or the name of the captured file.
    pub input: String,
    pub shape: Option<Shape>,
    pub kind: StreamKind,
    pub messages: Vec<Message>,
    /// The first messages synchronize both ends. They are never timed.
    pub lead: usize,
    pub stream: Bytes,
    pub lead_bytes: usize,
    /// What the messages after the lead contain.
    pub expected: Tally,
    queue_messages: usize,
}

impl Load {
    /// Creates AppEntries of one shape after a MsgApp that sets the state of the stream.
    pub fn steady(shape: Shape, seed: u64) -> Self {
        let payloads = shape.payloads(seed);
        Self::appends(shape, |_| payloads.clone())
    }

    /// Gives each message other data, so that a check notices a codec that mixes messages up.
    pub(crate) fn varied(shape: Shape) -> Self {
        Self::appends(shape, |at| shape.payloads(at as u64))
    }

    fn appends(shape: Shape, payloads: impl Fn(usize) -> Vec<Bytes>) -> Self {
        let Shape { entries, bytes } = shape;
        let pass_messages = (PASS_BYTES / (entries * (bytes + 24) + 17))
            .clamp(PASS_MESSAGES_MIN, PASS_MESSAGES_MAX);
        let mut messages = vec![msg_app(FIRST_INDEX - 1, Vec::new())];
        for at in 0..pass_messages {
            let index = FIRST_INDEX - 1 + (at * entries) as u64;
            let entries = payloads(at).into_iter().zip(index + 1..).map(|(data, index)| Entry {
                r#type: Some(0),
                term: Some(TERM),
                index: Some(index),
                data: Some(data),
            });
            messages.push(msg_app(index, entries.collect()));
        }
        let kind = StreamKind::Msgappv2;
        let stream = wire::encode_stream(kind, &messages);
        Self::new(shape.to_string(), Some(shape), kind, messages, 1, stream)
    }

    /// Reads a captured stream. A short one is repeated.
    pub fn captured(input: String, kind: StreamKind, mut stream: Bytes) -> Result<Self, String> {
        let mut messages = wire::decode_stream(kind, &stream)?;
        if messages.is_empty() {
            return Err("it contains no message".to_owned());
        }
        // A pass of a microsecond would measure the clock. A stream can be repeated unless it
        // begins with an AppEntries frame, which depends on the message before it.
        let can_repeat = kind == StreamKind::Message || stream[0] != wire::APP_ENTRIES;
        let times = (PASS_BYTES / stream.len()).min(PASS_MESSAGES_MAX / messages.len());
        if can_repeat && times > 1 {
            stream = stream.repeat(times).into();
            messages = vec![messages; times].concat();
        }
        Ok(Self::new(input, None, kind, messages, 0, stream))
    }

    fn new(
        input: String,
        shape: Option<Shape>,
        kind: StreamKind,
        messages: Vec<Message>,
        lead: usize,
        stream: Bytes,
    ) -> Self {
        let lead_bytes = wire::encode_stream(kind, &messages[..lead]).len();
        let expected = Tally::of(&messages[lead..]);
        let message_bytes = ((stream.len() - lead_bytes) / (messages.len() - lead)).max(1);
        let queue_messages = (QUEUE_BYTES / message_bytes).clamp(1, QUEUE_MESSAGES_MAX);
        Self { input, shape, kind, messages, lead, stream, lead_bytes, expected, queue_messages }
    }

    /// Returns the messages after the lead in groups that are flushed together.
    pub fn batches(&self) -> impl Iterator<Item = Range<usize>> + use<> {
        let (end, step) = (self.messages.len(), self.queue_messages);
        (self.lead..end).step_by(step).map(move |start| start..end.min(start + step))
    }

    /// Returns the number of messages for which allocations and copies are counted.
    pub fn counted_messages(&self, followers: usize) -> u64 {
        let pass_bytes = (self.stream.len() - self.lead_bytes).max(1);
        let passes = (COUNTED_BYTES / pass_bytes / followers).max(1) as u64;
        (passes * self.expected.messages).min(COUNTED_MESSAGES_MAX)
    }

    /// Returns the mean length of a timed message on the wire.
    pub fn bytes_per_message(&self) -> f64 {
        (self.stream.len() - self.lead_bytes) as f64 / self.expected.messages as f64
    }
}

/// Creates a MsgApp with every field that etcd 3.4 and 3.5 write.
fn msg_app(index: u64, entries: Vec<Entry>) -> Message {
    let snapshot = Snapshot {
        metadata: Some(SnapshotMetadata {
            conf_state: Some(ConfState { auto_leave: Some(false), ..ConfState::default() }),
            index: Some(0),
            term: Some(0),
        }),
        ..Snapshot::default()
    };
    Message {
        r#type: Some(wire::MSG_APP),
        to: Some(2),
        from: Some(1),
        term: Some(TERM),
        log_term: Some(TERM),
        index: Some(index),
        entries,
        commit: Some(index),
        snapshot: Some(snapshot),
        reject: Some(false),
        reject_hint: Some(0),
        ..Message::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seed_determines_the_stream() {
        let [one, same, other] =
            [1, 1, 2].map(|seed| Load::steady(Shape::new(8, 100), seed).stream);
        assert!(one == same && one != other && one.len() == other.len());
    }

    #[test]
    fn a_pass_contains_a_few_messages_of_any_shape() {
        for (shape, messages) in [("1x64", 256), ("64x1KiB", 15), ("64x64KiB", 4)] {
            let load = Load::steady(shape.parse().unwrap(), 1);
            assert_eq!(load.expected.messages, messages, "{shape}");
            assert_eq!(load.batches().map(|batch| batch.len() as u64).sum::<u64>(), messages);
        }
    }

    #[test]
    fn a_message_has_the_length_of_etcds() {
        // 1 kind, 8 count, 8 length, 2 + 2 + 4 + 2 + 64 entry, 8 commit.
        assert_eq!(Load::steady(Shape::new(1, 64), 1).bytes_per_message(), 99.0);
    }
}
