//! Tests the memory of a `SendQueue`, and that a refused message leaves it unchanged.
//!
//! `tests/integration/transport/writer_*.rs` test the queue together with its writer.

use super::*;
use crate::codec::CodecConfig;
use crate::raftpb::{Entry, Message, MessageType};
use crate::transport::protocol::stream_codec::StreamCodec;
use bytes::Bytes;
use std::assert_matches;

const FORMAT: BatchFormat =
    BatchFormat { is_chunked: true, is_vectored: true, is_compressed: false };
const PLAIN: Sending = Sending::of(GroupId(0));

fn queue() -> SendQueue {
    SendQueue::new(false, QueueLimits::default())
}

fn encoder() -> Encoder {
    Encoder::stream(StreamCodec::MsgAppV2, CodecConfig::default())
}

fn append(entries: usize, entry_bytes: usize) -> Message {
    let data = Bytes::from(vec![7; entry_bytes]);
    let entry = |number: usize| Entry {
        term: 5,
        index: 11 + number as u64,
        data: Some(data.clone()),
        ..Entry::default()
    };
    Message {
        message_type: MessageType::APP,
        term: 5,
        index: 10,
        entries: (0..entries).map(entry).collect::<Vec<_>>().into(),
        ..Message::default()
    }
}

/// Takes all batches and returns them as written.
fn write_all(queue: &SendQueue, number: u64) {
    let mut written = None;
    while let Next::Write(taken) = queue.next(number, written.take(), Waker::noop()) {
        written = Some(taken);
    }
    queue.next(number, written, Waker::noop());
}

#[test]
fn frees_the_memory_of_a_huge_message() {
    let queue = queue();
    let number = queue.attach(FORMAT, encoder()).unwrap();
    for _ in 0..3 {
        for _ in 0..10 {
            queue.send(&append(4000, 900), MessageClass::Append, PLAIN).unwrap();
        }
        write_all(&queue, number);
        assert_eq!(queue.level(), QueueLevel::default());
    }
    assert!(queue.state().spare.iter().all(|batch| batch.is_small()));
}

#[test]
fn frees_unused_batches_of_an_idle_stream() {
    let queue = queue();
    let number = queue.attach(FORMAT, encoder()).unwrap();
    for _ in 0..40 {
        queue.send(&append(1, 1 << 20), MessageClass::Append, PLAIN).unwrap();
    }
    write_all(&queue, number);
    assert!(queue.state().spare.len() >= 40);
    for _ in 0..20 {
        let heartbeat = queue.heartbeat(number, None);
        queue.next(number, heartbeat, Waker::noop());
    }
    assert!(queue.state().spare.len() <= SPARE_IDLE + 1);
    queue.close(Close::AtOnce);
    assert!(queue.state().spare.len() <= SPARE_IDLE);
}

#[test]
fn a_refused_message_does_not_change_the_queue() {
    let mut queue = queue();
    queue.limits.bytes_max = 1000;
    queue.attach(FORMAT, encoder()).unwrap();
    queue.send(&append(1, 500), MessageClass::Append, PLAIN).unwrap();
    let level = queue.level();
    assert_eq!(queue.send(&append(1, 600), MessageClass::Append, PLAIN), Err(SendError::QueueFull));
    let vote = Message { message_type: MessageType::VOTE, ..Message::default() };
    let refused = queue.send(&vote, MessageClass::Election, PLAIN);
    assert_matches!(refused, Err(SendError::Encode(_)));
    assert_eq!(queue.level(), level);
}
