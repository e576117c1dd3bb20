//! Messages and streams for the benches, and the receiving end of a stream.

#![allow(dead_code, reason = "each bench uses a part of it")]

use bytes::{Buf, BufMut, Bytes};
use raftwire::MemberId;
use raftwire::buf::{Need, Pool, ReceiveBuffer, WriteQueue};
use raftwire::codec::{CodecConfig, Frame, FrameKind, message, msgappv2};
use raftwire::error::DecodeError;
use raftwire::raftpb::{Dialect, Entry, Message, MessageType};
use std::fmt;
use std::time::Instant;

/// The number and size of the entries in an AppEntries frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    pub(crate) entries: usize,
    pub(crate) bytes: usize,
}

impl Shape {
    pub(crate) const fn new(entries: usize, bytes: usize) -> Self {
        Self { entries, bytes }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "entries_{}_bytes_{}", self.entries, self.bytes)
    }
}

/// The shapes with which etcd's own codec was measured.
pub(crate) const GRID: [Shape; 7] = [
    Shape::new(1, 64),
    Shape::new(1, 1 << 10),
    Shape::new(1, 64 << 10),
    Shape::new(8, 1 << 10),
    Shape::new(64, 64),
    Shape::new(64, 1 << 10),
    Shape::new(64, 64 << 10),
];

/// The term and index of a cluster after some hours, so that their varints have realistic lengths.
const TERM: u64 = 5;
const FIRST_INDEX: u64 = 1_000_000;

/// The messages of one stream. The first `lead` messages set the state of the stream, and are not
/// measured.
#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) messages: Vec<Message>,
    pub(crate) lead: usize,
    pub(crate) stream: Vec<u8>,
    pub(crate) lead_bytes: usize,
}

impl Load {
    /// Returns `count` AppEntries of one shape, behind the MsgApp that sets the state.
    pub(crate) fn app_entries(shape: Shape, count: usize) -> Self {
        let payloads: Vec<Bytes> =
            (0..shape.entries).map(|entry| payload(entry as u64, shape.bytes)).collect();
        let mut index = FIRST_INDEX;
        let mut messages = vec![msg_app(index, Vec::new())];
        for _ in 0..count {
            let entries = payloads.iter().zip(index + 1..);
            let entries = entries.map(|(data, index)| Entry {
                term: TERM,
                index,
                data: Some(data.clone()),
                ..Entry::default()
            });
            messages.push(msg_app(index, entries.collect()));
            index += shape.entries as u64;
        }
        let mut encoder = msgappv2::Encoder::new(CodecConfig::default());
        let mut kinds = Vec::new();
        let load = Self::encoded(messages, 1, |message, queue| {
            kinds.push(encoder.encode(message, queue).expect("a valid message"));
        });
        assert_eq!(kinds[0], FrameKind::MsgApp);
        assert!(kinds[1..].iter().all(|kind| *kind == FrameKind::AppEntries));
        load
    }

    /// Returns `count` copies of `message` on the message stream.
    pub(crate) fn repeated(message: &Message, count: usize, dialect: Dialect) -> Self {
        let mut config = CodecConfig::default();
        config.dialect = dialect;
        let mut encoder = message::Encoder::new(config);
        Self::encoded(vec![message.clone(); count], 0, |message, queue| {
            encoder.encode(message, queue).expect("a valid message");
        })
    }

    fn encoded(
        messages: Vec<Message>,
        lead: usize,
        mut encode: impl FnMut(&Message, &mut WriteQueue),
    ) -> Self {
        let mut queue = WriteQueue::new();
        let mut stream = Vec::new();
        let mut lead_bytes = 0;
        for (position, message) in messages.iter().enumerate() {
            encode(message, &mut queue);
            if position < lead {
                lead_bytes += queue.len();
            }
            stream.put(&mut queue);
        }
        Self { messages, lead, stream, lead_bytes }
    }

    pub(crate) fn lead(&self) -> &[Message] {
        &self.messages[..self.lead]
    }

    pub(crate) fn measured(&self) -> &[Message] {
        &self.messages[self.lead..]
    }

    /// Returns the mean size of a measured message on the stream.
    pub(crate) fn bytes_per_message(&self) -> u64 {
        ((self.stream.len() - self.lead_bytes) / self.measured().len()) as u64
    }
}

fn msg_app(index: u64, entries: Vec<Entry>) -> Message {
    Message {
        message_type: MessageType::APP,
        from: MemberId(1),
        to: MemberId(2),
        term: TERM,
        log_term: TERM,
        index,
        commit: index,
        entries: entries.into(),
        ..Message::default()
    }
}

/// Returns a leader's heartbeat, with the context of a linearizable read.
pub(crate) fn heartbeat() -> Message {
    Message {
        message_type: MessageType::HEARTBEAT,
        from: MemberId(1),
        to: MemberId(2),
        term: TERM,
        commit: FIRST_INDEX,
        context: Some(payload(1, 8)),
        ..Message::default()
    }
}

/// Returns a follower's answer to an AppEntries.
pub(crate) fn app_resp() -> Message {
    Message {
        message_type: MessageType::APP_RESP,
        from: MemberId(2),
        to: MemberId(1),
        term: TERM,
        index: FIRST_INDEX,
        ..Message::default()
    }
}

/// Returns [`app_resp`] between members with random 64-bit ids, as in etcd.
pub(crate) fn app_resp_long_ids() -> Message {
    Message {
        from: MemberId(0x8e9e_05c5_2164_694d),
        to: MemberId(0x91bc_3c39_8fb3_c146),
        ..app_resp()
    }
}

/// Returns a follower's answer to a heartbeat without a context.
pub(crate) fn heartbeat_resp() -> Message {
    Message {
        message_type: MessageType::HEARTBEAT_RESP,
        from: MemberId(2),
        to: MemberId(1),
        term: TERM,
        ..Message::default()
    }
}

/// Returns pseudo-random bytes (splitmix64) that are the same in every run.
pub(crate) fn payload(seed: u64, bytes: usize) -> Bytes {
    let mut state = seed;
    let words = std::iter::repeat_with(|| {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = state;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (word ^ (word >> 31)).to_le_bytes()
    });
    words.flatten().take(bytes).collect()
}

type Decoded = Result<Option<Frame<Message>>, DecodeError>;

/// The decoder of either stream.
pub(crate) trait Decode {
    fn needed(&self) -> Need;

    fn decode(&mut self, received: &mut ReceiveBuffer) -> Decoded;
}

macro_rules! impl_decode {
    ($($stream:ident),*) => { $(
        impl Decode for $stream::Decoder<Message> {
            #[inline]
            fn needed(&self) -> Need {
                self.needed()
            }

            #[inline]
            fn decode(&mut self, received: &mut ReceiveBuffer) -> Decoded {
                self.decode(received)
            }
        }
    )* };
}

impl_decode!(msgappv2, message);

/// The receiving end of a stream.
#[derive(Debug)]
pub(crate) struct Receiver<D> {
    pub(crate) decoder: D,
    pub(crate) received: ReceiveBuffer,
    /// Does not advance, because there is always enough memory.
    now: Instant,
}

impl<D: Decode> Receiver<D> {
    pub(crate) fn new(make: impl FnOnce(CodecConfig) -> D, pool: Pool) -> Self {
        #[allow(clippy::disallowed_methods, reason = "a bench may ask the clock")]
        let now = Instant::now();
        Self {
            decoder: make(CodecConfig::new(MemberId(2), MemberId(1))),
            received: ReceiveBuffer::new(pool),
            now,
        }
    }

    /// Copies as many bytes into the block as fit, like a read from a socket.
    #[inline]
    pub(crate) fn fill(&mut self, from: &mut &[u8]) {
        let space = self.received.space(self.decoder.needed(), self.now);
        let mut room = space.ok().and_then(|space| space.room());
        let room = room.as_mut().expect("the pool's budget is not reached");
        let count = room.remaining_mut().min(from.len());
        room.put_slice(&from[..count]);
        from.advance(count);
    }

    #[inline]
    pub(crate) fn next(&mut self) -> Result<Option<Frame<Message>>, DecodeError> {
        self.decoder.decode(&mut self.received)
    }

    /// Decodes all received frames.
    #[inline]
    pub(crate) fn drain(&mut self, mut take: impl FnMut(Frame<Message>)) {
        while let Some(frame) = self.next().expect("a valid stream") {
            take(frame);
        }
    }
}

/// Checks that the stream of the load decodes to its messages.
pub(crate) fn check<D: Decode>(load: &Load, make: impl FnOnce(CodecConfig) -> D) {
    let mut receiver = Receiver::new(make, Pool::default());
    let mut decoded = Vec::new();
    let mut rest = &load.stream[..];
    while !rest.is_empty() {
        receiver.fill(&mut rest);
        receiver.drain(|frame| decoded.push(frame.message));
    }
    assert_eq!(decoded.len(), load.messages.len());
    assert!(decoded == load.messages, "decoded messages differ");
}
