//! Encodes and decodes both streams without a clock. `.ci/run platforms` runs it as WebAssembly, in Node.js.

use bytes::{Buf, BufMut, Bytes};
use raftwire::MemberId;
use raftwire::buf::{Pool, ReceiveBuffer, WriteQueue};
use raftwire::codec::{CodecConfig, message, msgappv2};
use raftwire::raftpb::{Entry, Message, MessageType};

/// An append whose numbers do not fit a `usize` of 32 bits.
fn append(payload_bytes: usize) -> Message {
    let (term, index) = (1 << 40, u64::MAX - 1);
    let data = Some(Bytes::from(vec![7; payload_bytes]));
    let entries = vec![Entry { term, index: index + 1, data, ..Entry::default() }].into();
    let (message_type, from, to) = (MessageType::APP, MemberId(1), MemberId(2));
    Message { message_type, from, to, term, log_term: term, index, entries, ..Message::default() }
}

macro_rules! check {
    ($stream:ident) => {
        let config = CodecConfig::new(MemberId(2), MemberId(1));
        let mut decoder = $stream::Decoder::<Message>::new(config);
        let mut encoder = $stream::Encoder::new(CodecConfig::default());
        let (mut queue, mut received) = (WriteQueue::new(), ReceiveBuffer::new(Pool::default()));
        for sent in [1, 5000, 3 << 20].map(append) {
            encoder.encode(&sent, &mut queue).unwrap();
            while queue.has_remaining() {
                let mut room =
                    received.space_without_wait(decoder.needed()).unwrap().room().unwrap();
                room.put((&mut queue).take(room.remaining_mut()));
                let decoded = decoder.decode(&mut received).unwrap().map(|frame| frame.message);
                assert!(decoded.as_ref() == (!queue.has_remaining()).then_some(&sent));
            }
        }
    };
}

fn main() {
    check!(message);
    check!(msgappv2);
}
